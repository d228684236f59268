//! Defines the tags that Consul's servers and clients advertise in gossip, and the rules for who may join Consul's LAN and WAN pools.
//!
//! Source: Consul 1.21.4, `agent/consul` and `agent/metadata`.
mod rules; // rules for admission to a pool
mod tags; // tags of a server

pub use proconsul_members::{BuildVersion, ServerMeta, build_version, client_datacenter, wan_name};

pub use self::{
    rules::{LanRules, RECONNECT_TIMEOUT_TAG, WanRules},
    tags::ServerTags,
};

/// Prefix of the names of user events that `consul event` fires.
pub const USER_EVENT_PREFIX: &str = "consul:event:";

/// Name of the event by which a new leader announces itself; its payload is the leader's name.
pub const NEW_LEADER_EVENT: &str = "consul:new-leader";
