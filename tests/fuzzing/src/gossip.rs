//! Gossip: packets, streams, announced tags and snapshots of a pool's members.
//!
//! After any input the member under test is alive in its own view, keeps its bounds, and lets another member join.
mod machine; // a member without I/O, and what must hold for it
mod packets; // packets that arrive one after another
mod seal; // compression, checksums and encryption, as members do it
mod seeds; // the corpora: what members send each other
mod snapshot; // the file of members to rejoin
mod streams; // messages on streams
mod tags; // metadata that a member announces

pub use packets::gossip_packets;
pub use seeds::{Seed, gossip_seeds};
pub use snapshot::gossip_snapshot;
pub use streams::gossip_stream;
pub use tags::gossip_tags;
