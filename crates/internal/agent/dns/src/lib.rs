#![doc = include_str!("../README.md")]
mod accept; // rejects invalid messages before they are answered
mod addresses; // addresses and weights of nodes and services
mod catalog; // trait and types of catalog lookups
#[cfg(feature = "tokio")]
pub mod driver; // lookups through a backend, recursors, and the ports
mod edns; // EDNS options
mod length; // length of a message before it is written
mod listener_settings; // addresses, recursors and consistency
mod name; // domain names as text
mod read; // parser of requests
mod record; // messages and records
mod recursion; // messages to and from recursors
mod respond; // answers to requests
mod settings; // settings, under the names of Consul's configuration
mod target; // parser of names in Consul's domain
mod text; // error texts for messages that cannot be read
mod trim; // truncation of answers that are too long for their transport
mod write; // encoder of messages

pub use accept::{Accepted, accept};
pub use catalog::{Catalog, LookupError, NodeLookup, QueryLookup, ServiceLookup};
pub use edns::{Edns, Subnet};
pub use listener_settings::{ListenerSettings, RecursorStrategy, recursor_address};
pub use read::{Question, Request};
pub use record::record_type;
pub use recursion::{ExternalRecord, RecursorReply};
pub use respond::{Moment, Response, Transport, respond, respond_or_recurse};
pub use settings::{Domains, ServiceTtl, Settings, Soa};
pub use target::{Place, Target, parse};
pub use text::Unreadable;
