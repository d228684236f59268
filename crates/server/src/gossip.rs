//! Gossip of a server: its pools, and what the leader makes of their members.
mod admin; // requests to the pools through the admin listener
mod config; // configuration of the pools
pub(crate) mod discover; // addresses from a command
mod federation; // gossip to other datacenters through mesh gateways
mod flood; // servers of this datacenter into the pool of all
pub(crate) mod gateway; // gossip that comes through mesh gateways
pub(crate) mod grace; // planned restarts
mod join; // joins at the start
mod keyring_file; // gossip keys on disk
mod leader; // members as catalog entries
mod locator; // mesh gateways that lead to other datacenters
mod metrics; // metrics of the pools
pub(crate) mod point; // network coordinates, converted
mod pools; // start of the pools
mod routing; // members as servers that calls are forwarded to
mod rumours; // failures that a member may still refute
mod services; // gossip as methods need it

pub(crate) use admin::{AskedPools, leave_and_stop};
pub use config::{
    EncryptionKey, GossipConfig, MeshGateways, Network, PoolConfig, RECONNECT_TIMEOUT_DEFAULT, RECONNECT_TIMEOUT_MIN,
    RETRY_INTERVAL_DEFAULT, RetryJoin, SERF_LAN_PORT_DEFAULT, SERF_WAN_PORT_DEFAULT,
};
pub use federation::{GATEWAY_MEMBERS_MAX, GATEWAY_PACKETS_MAX};
pub use gateway::{GATEWAY_IDLE_MAX, GATEWAY_PACKET_BYTES_MAX};
pub(crate) use leader::{COORDINATE_INTERVAL, CatalogOrigin, Leader};
pub(crate) use point::point;
pub(crate) use pools::{Own, Pools, Profile};
pub(crate) use services::PoolServices;
pub use {config::without_secrets, pools::check_keyrings};
