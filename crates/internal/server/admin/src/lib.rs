//! The admin listener. Start at [`Admin::bind`].
//!
//! The listener gets its data from a [`Source`], and [`client`] sends it requests. Other crates track the connections, define the methods
//! and store the metrics.
//!
#![doc = include_str!("../README.md")]

mod access; // ACLs: the permission of each request
mod answer; // responses to requests
mod audit; // records changes in the audit log
mod bind; // unix sockets with restricted access, and loopback ports
mod events; // event stream: one snapshot a second, shared by all subscribers
mod guard; // access checks: host, origin and token
mod members; // members of the gossip pools in a snapshot
mod page; // the live page, in one self-contained file
mod request; // endpoints by path, and bounds of a request's body
mod serve; // connections, from accept to stop
mod socket_path; // paths that are too long for a socket address
mod source; // traits that supply the listener's data
#[cfg(test)]
mod test_source; // source for the tests of snapshots
mod token; // token for changes over TCP
mod write_timeout; // time limit for peers that do not read

pub mod client; // client of an admin listener
pub mod view; // types of the JSON responses

pub use access::{Authorizer, Permission};
pub use bind::{Address, Admin, BindError, Listen, OwnSocket, bind_unix};
pub use events::snapshot;
pub use events::{CONNS_SHOWN_MAX, LATEST_SHOWN_MAX, NAMES_SHOWN_MAX, SNAPSHOT_INTERVAL, SUBSCRIBERS_MAX};
pub use guard::TOKEN_HEADER;
pub use members::MEMBERS_SHOWN_MAX;
pub use page::Page;
pub use request::{BODY_BYTES_MAX, BODY_TIME_MAX, GOSSIP_BODY_BYTES_MAX};
pub use serve::{
    ANSWER_TIME_MAX, CONNECTIONS_MAX, DRAIN_TIME_MAX, EXPLAIN_TIME_MAX, GOSSIP_TIME_MAX, HEADER_BYTES_MAX,
    HEADER_TIME_MAX, HEADERS_MAX, PROXY_REPORTS_MAX,
};
pub use source::{Proxies, Recorded, Source};
pub use token::Token;
pub use write_timeout::WRITE_TIME_MAX;
