//! Builds the DNS names that Consul servers have in their certificates, such as `server.dc1.consul`.
//!
//! Source: `Configurator.ServerSNI` of Consul 1.21.

/// The default DNS domain of the names in servers' certificates, as in `server.dc1.consul`.
pub const DOMAIN: &str = "consul";

/// Returns `server.<dc>.<domain>`: the name that every server's certificate carries. A trailing dot of `domain` is left out.
pub fn server_name(dc: &str, domain: &str) -> String {
    format!("server.{dc}.{}", plain(domain))
}

/// Returns `<node>.server.<dc>.<domain>`: the name of one server, required on ALPN routes. Without a node, or for the node `*`,
/// it is the name of every server.
pub fn node_server_name(node: &str, dc: &str, domain: &str) -> String {
    match node {
        "" | "*" => server_name(dc, domain),
        node => format!("{node}.{}", server_name(dc, domain)),
    }
}

/// Returns a domain without its trailing dot; the default for an empty one.
pub(crate) fn plain(domain: &str) -> &str {
    match domain.strip_suffix('.').unwrap_or(domain) {
        "" => DOMAIN,
        domain => domain,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_those_of_consul() {
        assert_eq!(server_name("dc1", "consul"), "server.dc1.consul");
        assert_eq!(server_name("dc1", "consul."), "server.dc1.consul");
        assert_eq!(server_name("dc1", ""), "server.dc1.consul");
        assert_eq!(node_server_name("n1", "dc1", "example.org."), "n1.server.dc1.example.org");
        assert_eq!(node_server_name("*", "dc1", "consul"), "server.dc1.consul");
        assert_eq!(node_server_name("", "dc1", "consul"), "server.dc1.consul");
    }
}
