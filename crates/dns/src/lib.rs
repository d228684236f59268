#![doc = include_str!("../README.md")]
mod addresses; // addresses and weights of nodes and services
mod catalog; // trait and types of catalog lookups
mod edns; // options of a message
mod length; // length of a message before it is written
mod name; // domain names as text
mod read; // parser of requests
mod record; // messages and records
mod respond; // answers to requests
mod settings; // settings, under the names of Consul's configuration
mod shuffle; // random order from a seed
mod target; // parser of names in Consul's domain
mod text; // error texts for messages that cannot be read
mod trim; // truncation of answers that are too long for their transport
mod write; // encoder of messages

pub use catalog::{Catalog, LookupError, NodeLookup, QueryLookup, ServiceLookup};
pub use read::{Question, Request};
pub use record::record_type;
pub use respond::{Moment, Transport, respond};
pub use settings::{Domains, ServiceTtl, Settings, Soa};
pub use target::{Place, Target, parse};
pub use text::Unreadable;
