//! Gossip membership that is wire-compatible with HashiCorp's memberlist 0.5 and Serf 0.10, so that Go members and Rust
//! members can share a pool.
//!
//! Start at [`Pool`] for a member on real sockets, at [`Serf`] for one without I/O, at [`Memberlist`] for membership alone. [`consul`] has
//! the tags and rules of Consul's pools.
#![cfg_attr(feature = "tokio", doc = include_str!("../README.md"))]

mod broadcasts; // queue of messages to gossip
mod config; // configuration of memberlist
pub mod consul; // tags and rules of Consul's pools
mod coordinate; // network coordinates
mod delegate; // interface to the layer above memberlist
#[cfg(feature = "tokio")]
mod driver; // sockets and clocks
#[doc(hidden)]
pub mod internal; // for the other crates of this workspace
mod interner; // node records that several members in one process share
mod keyring; // keys and encryption
mod lzw; // compression
mod memberlist; // membership and failure detection
mod message; // memberlist's messages
mod moment; // compact times
mod node; // members, as memberlist knows them
mod packet; // packets
mod ping; // pinging a member from outside its pool
mod release; // shrinking queues after a burst
mod serf; // tags, events, queries, leaves
mod shared_node; // members in a compact form
mod stream; // messages on streams
mod suspicion; // suspicion timeouts and local health (Lifeguard)
mod table; // members by name
mod timers; // timers of a state machine
mod trouble; // refusals and failed probes
mod why; // explanations of why a member is unhealthy

pub use config::Config;
pub use coordinate::Coordinate;
pub use delegate::{Change, Delegate};
#[cfg(feature = "tokio")]
pub use driver::*;
pub use interner::Interner;
pub(crate) use keyring::SealVersion;
pub use keyring::{KEYS_MAX, Key, KeyError, Keyring};
pub use memberlist::{Counts, Identity, Memberlist, RELAYS_MAX, StreamId, StreamReply, TRANSMITS_MAX, Transmit};
pub use node::{META_BYTES_MAX, NAME_BYTES_MAX, Node, State, Versions};
pub use packet::PACKET_EXPANDED_BYTES_MAX;
pub use ping::{PROBED_MEMBERS_MAX, Probe, Reply};
pub use serf::*;
pub use shared_node::SharedNode;
pub use stream::{Assembler, STREAM_BYTES_MAX, STREAM_EXPANDED_BYTES_MAX};
pub use trouble::{FailedProbe, Refusal, TROUBLES_MAX, TcpProbe, Trouble};
