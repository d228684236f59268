//! The protocol of Consul's cluster peering, as state machines that do no I/O.
//!
//! Start at [`Session`], one end of a replication stream. An [`Exporter`] turns tables into the resources that it sends; an [`Importer`]
//! turns those that it receives into log entries. `proconsul-grpc` runs the streams and tasks, and appends to the log.
//!
//! Source: Consul 1.21.4, `peerstream.proto` and the behaviour of its servers.
pub mod addresses; // addresses that peers dial
pub mod entry; // log entries about peerings
mod export; // builds the resources that a peer lacks
mod import; // converts a peer's resources to log entries
mod pace; // a peer's rate limit, and the backoff between dials
mod progress; // state of a peering's stream
mod resource; // types of resources
mod session; // one end of a stream
#[cfg(test)]
mod tests;
mod token; // peering tokens

pub use export::Exporter;
pub use import::{Import, Importer, Refusal, removal};
pub use pace::{Budget, redial_pause};
pub use progress::{Moment, Progress, Report};
pub use resource::{Key, Kind, MESSAGE_BYTES_MAX, Resource};
pub use session::{Ending, Receipt, Received, Session};
pub use token::{Token, TokenError, TokenRemote};
