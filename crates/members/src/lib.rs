#![doc = include_str!("../README.md")]
mod coordinate; // network coordinates
#[doc(hidden)]
pub mod internal; // for the other crates of this workspace
mod member; // members with their tags and states
mod server; // a server's metadata, parsed from its gossip tags

pub use coordinate::Coordinate;
pub use member::{Member, MemberChange, Status, Tags, Versions};
pub use server::{BuildVersion, ServerMeta, build_version, client_datacenter, wan_name};
