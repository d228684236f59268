//! Assembles a server from the protocol, service and state crates. No other library depends on all these crates.
//!
//! Start at [`Server::start`]. The command line, configuration files, method handlers and the detection of a connection's protocol are in
//! other crates.
#![doc = include_str!("../README.md")]
mod admin; // admin listeners and their data source
mod advertise; // advertised addresses
mod agent_network; // gossip and TLS, as auto-config reports them to agents
mod agent_tokens; // the server's own ACL tokens, set while it runs
mod client; // gossip, tokens and listeners of a client agent, made of a server's parts
mod cluster; // data on disk, replicated by Raft
mod config; // configuration of a server
mod forwarding; // forwarding to the leader and to other datacenters
mod founding; // first catalog entries of a new cluster
mod gossip; // gossip pools and their configuration
mod grpc_ports; // gRPC ports
mod grpc_routes; // gRPC connections
#[doc(hidden)]
pub mod internal; // for the other crates of this workspace
mod leader_tasks; // work that only the leader does
mod local; // access for the agent and the listeners of the same process
mod mesh_tls; // keeps TLS up to date with the mesh's CA
mod methods; // net/rpc methods behind their middleware layers
pub mod migrate; // converts a data directory between Consul and proconsul
mod peer_network; // connections to peered clusters
mod rpc_port; // serves the connections of the server port
mod secure; // TLS settings, certificate files, generated certificate
mod server; // start and stop
mod server_log; // the log of a server, in memory or replicated
mod setup; // optional parts of a server
mod side_effects; // records that a write changes indirectly, for the audit log
mod snapshots; // type byte 5: save and restore of snapshots
mod sole_log; // in-memory log of a single server
mod start_error; // errors of a server's start
mod stream_resets; // recently reset streams
mod supervisor; // supervision of long-lived tasks
mod token_usage; // the use of tokens, merged over the servers and saved
mod tombstones; // reaping of tombstones
mod virtual_ips; // proxies whose destination has lost its virtual IP

pub use advertise::Advertise;
pub use cluster::{Bootstrap, ClusterConfig, MixedRole};
pub use config::{AdminAt, Config, ListenAt, NodeId, PortAt};
pub use gossip::grace::RESTART_GRACE_MAX;
pub use gossip::{
    EncryptionKey, GATEWAY_IDLE_MAX, GATEWAY_MEMBERS_MAX, GATEWAY_PACKET_BYTES_MAX, GATEWAY_PACKETS_MAX, GossipConfig,
    MeshGateways, Network, PoolConfig, RECONNECT_TIMEOUT_DEFAULT, RECONNECT_TIMEOUT_MIN, RETRY_INTERVAL_DEFAULT,
    RetryJoin, SERF_LAN_PORT_DEFAULT, SERF_WAN_PORT_DEFAULT,
};
pub use grpc_ports::GRPC_HANDSHAKE_TIMEOUT;
pub use proconsul_admin::{Address as AdminAddress, BindError, Recorded, Token as AdminToken, view::MethodView};
pub use proconsul_dns::{Domains, Settings as DnsSettings, Soa};
pub use proconsul_layers::{LimitMode, RequestRates};
pub use proconsul_services::{
    Features,
    acl::{AclSettings, AclTokens, DownPolicy},
    auto_config::{AutoConfigSettings, InvalidSettings as InvalidAutoConfig},
    blocking::QueryTimes,
    connect::ConnectSettings,
};
pub use server::{Server, StopReason};
pub use setup::Setup;
pub use snapshots::{DRAIN_TIME_MAX, RESTORES_OPEN_MAX, SAVES_OPEN_MAX, SNAPSHOT_IDLE_MAX};
pub use start_error::StartError;

/// Version of Consul that this server is compatible with and reports as its own. Clients choose their requests by it.
pub const CONSUL_VERSION: &str = "1.21.4";

/// Returns whether a Consul version, or a gossip tag `build`, is of a later release series than [`CONSUL_VERSION`].
pub fn is_newer_consul(build: &str) -> bool {
    let series = |text| proconsul_gossip::consul::build_version(text).map(|version| (version.0, version.1));
    series(build) > series(CONSUL_VERSION)
}
