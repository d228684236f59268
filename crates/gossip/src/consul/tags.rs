//! Builds the gossip tags with which a Consul server advertises its datacenter, ports and features to other members.
use crate::Tags;

/// The information in a server's tags.
#[derive(Clone, Debug, Default)]
pub struct ServerTags {
    /// Datacenter.
    pub datacenter: String,
    /// Id of the node, a UUID.
    pub node_id: String,
    /// Version of Consul that the server is compatible with, as `1.21.4`.
    pub build: String,
    /// The server's RPC port.
    pub port: u16,
    /// The plaintext gRPC port, or `None` if it is disabled.
    pub grpc_port: Option<u16>,
    /// The gRPC port with TLS, or `None` if it is disabled.
    pub grpc_tls_port: Option<u16>,
    /// The server's WAN gossip port, which it advertises in the LAN pool.
    pub wan_join_port: Option<u16>,
    /// The server bootstraps a cluster by itself.
    pub bootstrap: bool,
    /// Number of servers that bootstrap a cluster together, or 0 if that is not set.
    pub bootstrap_expect: u32,
    /// True if the server is a read replica, which never votes in Raft.
    pub read_replica: bool,
    /// True if the server has a CA configured for TLS on its RPC port.
    pub use_tls: bool,
    /// Enforces ACLs.
    pub acls: bool,
}

impl ServerTags {
    /// Returns this information as gossip tags, with the names and formats that Consul uses.
    pub fn tags(&self) -> Tags {
        let mut tags = Tags::new();
        let mut set = |name: &str, value: &str| drop(tags.insert(name.to_owned(), value.to_owned()));
        set("role", "consul");
        set("dc", &self.datacenter);
        set("segment", "");
        set("id", &self.node_id);
        set("vsn", "2");
        set("vsn_min", "2");
        set("vsn_max", "3");
        set("raft_vsn", "3");
        set("build", &self.build);
        set("port", &self.port.to_string());
        set("acls", if self.acls { "1" } else { "0" });
        // Consul's feature flags for federation states, and for service intentions as config entries.
        set("ft_fs", "1");
        set("ft_si", "1");
        let ports = [
            ("grpc_port", self.grpc_port),
            ("grpc_tls_port", self.grpc_tls_port),
            ("wan_join_port", self.wan_join_port),
        ];
        for (name, port) in ports {
            if let Some(port) = port {
                set(name, &port.to_string());
            }
        }
        if self.bootstrap_expect > 0 {
            set("expect", &self.bootstrap_expect.to_string());
        }
        for (name, is_set) in [
            ("bootstrap", self.bootstrap),
            ("nonvoter", self.read_replica),
            ("read_replica", self.read_replica),
            ("use_tls", self.use_tls),
        ] {
            if is_set {
                set(name, "1");
            }
        }
        tags
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::consul::{BuildVersion, ServerMeta, build_version, rules::tests::member};

    fn server() -> ServerTags {
        ServerTags {
            datacenter: "dc1".into(),
            node_id: "7".into(),
            build: "1.21.4:abc".into(),
            port: 8300,
            grpc_port: Some(8502),
            wan_join_port: Some(8302),
            bootstrap: true,
            ..ServerTags::default()
        }
    }

    #[test]
    fn a_server_reads_its_own_tags() {
        let meta = ServerMeta::of(&member("a.dc1", server().tags())).unwrap();
        assert_eq!(meta.to_string(), "a.dc1 (Addr: tcp/127.0.0.1:8300) (DC: dc1)");
        assert_eq!(
            (&*meta.short_name, meta.build, meta.grpc_port, meta.wan_join_port),
            ("a", BuildVersion(1, 21, 4), 8502, 8302)
        );
        assert!(meta.bootstrap && !meta.read_replica);
        assert_eq!(meta.features, BTreeMap::from([("fs".into(), 1), ("si".into(), 1)]));
    }

    #[test]
    fn invalid_tags_make_no_server() {
        for (name, value) in [
            ("role", "node"),
            ("port", "x"),
            ("vsn", ""),
            ("expect", "x"),
            ("raft_vsn", "x"),
            ("wan_join_port", "x"),
            ("ft_fs", "x"),
            ("grpc_port", "x"),
            ("build", "none"),
        ] {
            let mut tags = server().tags();
            tags.insert(name.into(), value.into());
            assert_eq!(ServerMeta::of(&member("a", tags)), None, "{name} {value}");
        }
    }

    #[test]
    fn a_version_is_found_in_a_build() {
        for (build, version) in [
            ("1.21.4", Some(BuildVersion(1, 21, 4))),
            ("v10.0.3-dev:59b8", Some(BuildVersion(10, 0, 3))),
            ("1.2", None),
            ("a1.2.b3.4.5", Some(BuildVersion(3, 4, 5))),
            ("", None),
        ] {
            assert_eq!(build_version(build), version, "{build}");
        }
    }
}
