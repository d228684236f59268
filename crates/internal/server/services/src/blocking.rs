//! Blocking queries.
//!
//! A client that sends the index of the reply it already has waits until the reply changes. Such a query is **parked as data** in
//! [`ParkedQueries`]: its method, the bytes of its request, the parts of the state store that it watches, its deadline, and the connection
//! that gets the reply. It holds neither a task nor a buffer, and identical queries share one entry.
//!
//! For example, 1,000 agents call `KVS.Get` for the key `a` with `MinQueryIndex` 7. The first call is evaluated, finds index 7, and creates
//! an entry that watches `a`. The other 999 have the same bytes, so they join that entry without reading the state store. A write to `b`
//! matches no watch and wakes nothing. A write to `a` at index 9 marks the entry. A worker then evaluates it once on the newest snapshot,
//! encodes the reply once, and sends the same bytes to all 1,000 connections.
//!
//! Agents with different tokens have different entries. For lists, these entries still share one evaluation if the tokens' permissions
//! agree on every item (`shared`).
//!
//! A method takes part by implementing [`Query`].
mod cache; // cache of encoded replies
mod guard; // guard of a parked query
mod method; // the trait `Query`, and its handler
mod parked; // parked queries
mod shared; // evaluations that queries with different tokens share
mod times; // wait times

pub use cache::KEPT_BYTES_MAX;
pub(crate) use method::fingerprint_of;
pub use method::query;
pub use method::{Found, Query};
pub use parked::{Counts, PARKED_MAX, ParkedQueries, WaitingElsewhere};
pub use times::{DEFAULT_QUERY_TIME, MAX_QUERY_TIME, QueryTimes};

#[cfg(test)]
mod tests;
pub(crate) use method::complete;
