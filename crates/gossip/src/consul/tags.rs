//! Tags by which a server describes itself.
use crate::Tags;

/// Facts that a server's tags tell.
#[derive(Clone, Debug, Default)]
pub struct ServerTags {
    /// Datacenter.
    pub datacenter: String,
    /// Id of the node, a UUID.
    pub node_id: String,
    /// Version of Consul that the server is compatible with, as `1.21.4`.
    pub build: String,
    /// Server port.
    pub port: u16,
    /// gRPC port; `None`: off.
    pub grpc_port: Option<u16>,
    /// gRPC port with TLS; `None`: off.
    pub grpc_tls_port: Option<u16>,
    /// Port of the pool between datacenters, in the datacenter's own pool.
    pub wan_join_port: Option<u16>,
    /// Founds a cluster alone.
    pub bootstrap: bool,
    /// Number of servers that found a cluster together; 0: not told.
    pub bootstrap_expect: u32,
    /// Never votes.
    pub read_replica: bool,
    /// Has a CA for the server port.
    pub use_tls: bool,
    /// Enforces ACLs.
    pub acls: bool,
}

impl ServerTags {
    /// The tags.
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
        // Federation states and service intentions as config entries.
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
