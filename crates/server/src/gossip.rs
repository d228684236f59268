//! A server's gossip pools, and the leader's registration of their members in the catalog.
mod admin; // requests to the pools through the admin listener
mod config; // configuration of the pools
pub(crate) mod discover; // addresses from a command
mod federation; // gossip to other datacenters through mesh gateways
mod flood; // joins this datacenter's servers to the WAN pool
pub(crate) mod gateway; // receives gossip through mesh gateways
pub(crate) mod grace; // planned restarts
mod join; // `retry_join`
mod keyring_file; // gossip keys on disk
mod leader; // registers members in the catalog
mod locator; // mesh gateways that lead to other datacenters
mod metrics; // metrics of the pools
pub(crate) mod point; // converts network coordinates
mod pools; // start of the pools
mod routing; // supplies the router with servers from gossip
mod rumours; // failures that a member may still refute
mod services; // user events and keyring operations for the handlers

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
