//! Choice of a proxy by `HTTPS_PROXY`, `HTTP_PROXY` and `NO_PROXY`, as Go's `net/http` makes it. Go does not read `ALL_PROXY`.
use std::net::IpAddr;

#[cfg(feature = "proxies")]
use url::Url;

/// Returns the name and the value of a variable such as `HTTPS_PROXY`, or else of its form in lower case. An empty one counts as missing.
pub fn variable(environment: impl Fn(&str) -> Option<String>, name: &str) -> Option<(String, String)> {
    let read = |name: String| environment(&name).filter(|value| !value.is_empty()).map(|value| (name, value));
    [name.to_owned(), name.to_lowercase()].into_iter().find_map(read)
}

/// The servers that are reached without a proxy: this machine, and the entries of `NO_PROXY`.
pub struct NoProxy {
    /// In lower case.
    entries: Vec<String>,
}

impl NoProxy {
    /// Reads `NO_PROXY`.
    pub fn read(environment: impl Fn(&str) -> Option<String>) -> Self {
        let list = variable(environment, "NO_PROXY").unwrap_or_default().1.to_lowercase();
        Self { entries: list.split(',').map(str::trim).filter(|it| !it.is_empty()).map(str::to_owned).collect() }
    }

    /// Returns true if a server is reached directly. `host` is a name, or an IP address with or without brackets.
    pub fn covers(&self, host: &str, port: u16) -> bool {
        let ip = host.trim_matches(['[', ']']).parse().ok().map(|ip: IpAddr| ip.to_canonical());
        let name = if ip.is_some() { String::new() } else { host.to_lowercase() };
        let is_own = name == "localhost" || ip.is_some_and(|ip| ip.is_loopback());
        is_own || self.entries.iter().any(|entry| covers(entry, &name, ip, &port.to_string()))
    }
}

/// Proxy settings of the environment.
#[cfg(feature = "proxies")]
pub struct Proxies {
    http: Option<Url>,
    https: Option<Url>,
    no_proxy: NoProxy,
}

#[cfg(feature = "proxies")]
impl Proxies {
    /// Reads the settings.
    pub fn read(environment: impl Fn(&str) -> Option<String>) -> Self {
        let proxy = |name| {
            let (_, text) = variable(&environment, name)?;
            Url::parse(&text).ok().filter(Url::has_host).or_else(|| Url::parse(&format!("http://{text}")).ok())
        };
        Self { http: proxy("HTTP_PROXY"), https: proxy("HTTPS_PROXY"), no_proxy: NoProxy::read(&environment) }
    }

    /// Returns the proxy for a URL; `None`: it is called directly.
    pub fn for_url(&self, url: &Url) -> Option<&Url> {
        let proxy = if url.scheme() == "https" { &self.https } else { &self.http };
        let (host, port) = url.host_str().zip(url.port_or_known_default())?;
        proxy.as_ref().filter(|_| !self.no_proxy.covers(host, port))
    }
}

/// Returns whether an entry of `NO_PROXY` covers a host, which has a `name` or an `ip`. An entry is `*`, a network, or an address or a
/// domain with an optional port. A domain covers its subdomains, and covers itself unless it begins with `.` or `*.`.
fn covers(entry: &str, name: &str, ip: Option<IpAddr>, port: &str) -> bool {
    if entry == "*" {
        return true;
    }
    if let Some((network, bits)) = entry.split_once('/') {
        return matches!((network.parse(), bits.parse(), ip), (Ok(network), Ok(bits), Some(ip)) if is_within(ip, network, bits));
    }
    let has_port = entry.parse::<IpAddr>().is_err();
    let (host, wanted_port) = entry.rsplit_once(':').filter(|_| has_port).unwrap_or((entry, ""));
    let covers_host = match host.trim_matches(['[', ']']).parse::<IpAddr>() {
        Ok(address) => ip == Some(address.to_canonical()),
        Err(_) if host.is_empty() || name.is_empty() => false,
        Err(_) => match host.strip_prefix("*.").or_else(|| host.strip_prefix('.')) {
            Some(parent) => name.ends_with(&format!(".{parent}")),
            None => name == host || name.ends_with(&format!(".{host}")),
        },
    };
    covers_host && (wanted_port.is_empty() || wanted_port == port)
}

fn is_within(ip: IpAddr, network: IpAddr, bits: u32) -> bool {
    match (ip, network) {
        (IpAddr::V4(ip), IpAddr::V4(network)) => (ip.to_bits() ^ network.to_bits()).leading_zeros() >= bits,
        (IpAddr::V6(ip), IpAddr::V6(network)) => (ip.to_bits() ^ network.to_bits()).leading_zeros() >= bits,
        _ => false,
    }
}

#[cfg(test)]
#[cfg(feature = "proxies")]
mod tests {
    use super::*;

    fn proxy(variables: &[(&str, &str)], url: &str) -> Option<String> {
        let variable = |name: &str| variables.iter().find(|it| it.0 == name).map(|it| it.1.to_owned());
        Proxies::read(variable).for_url(&url.parse().unwrap()).map(Url::to_string)
    }

    #[test]
    fn each_scheme_has_its_variable_and_all_proxy_is_none() {
        let url = "https://issuer.example/";
        assert_eq!(
            proxy(&[("ALL_PROXY", "http://p"), ("all_proxy", "http://p"), ("HTTP_PROXY", "http://p")], url),
            None
        );
        assert_eq!(proxy(&[("HTTPS_PROXY", ""), ("https_proxy", "p:3128")], url).unwrap(), "http://p:3128/");
        assert_eq!(
            proxy(&[("HTTP_PROXY", "http://p"), ("http_proxy", "q")], "http://a.example/").unwrap(),
            "http://p/"
        );
    }

    #[test]
    fn no_proxy_has_domains_addresses_networks_and_ports() {
        for (no_proxy, direct, by_proxy) in [
            ("", "localhost 127.0.0.2 [::1]", "a.example"),
            ("*", "a.example 192.0.2.1", ""),
            ("x, A.Example", "a.example b.a.example", "ba.example"),
            (".a.example", "b.a.example", "a.example"),
            ("*.a.example", "b.a.example", "a.example"),
            ("a.example:6443", "a.example:6443", "a.example"),
            ("192.0.2.1:443,[2001:db8::1]:443", "192.0.2.1 [2001:db8::1]", "192.0.2.1:6443 192.0.2.2"),
            (
                "192.0.2.0/25,2001:db8::/32,2001:db9::1",
                "192.0.2.127 [2001:db8::9] [2001:db9::1]",
                "192.0.2.128 a.example",
            ),
            (":443,2.1,/", "", "a.example 192.0.2.1"),
        ] {
            let uses = |host: &str| {
                proxy(&[("HTTPS_PROXY", "p"), ("NO_PROXY", no_proxy)], &format!("https://{host}/")).is_some()
            };
            assert!(!direct.split_whitespace().any(uses) && by_proxy.split_whitespace().all(uses), "{no_proxy}");
        }
    }
}
