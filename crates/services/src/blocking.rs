//! Blocking queries.
//!
//! A query with an index that is not in the past is **parked as data**: its method, the bytes of its request, its watches, its
//! deadline, and the address of its answer. It holds neither a task nor a buffer. Identical queries share one entry of the
//! [`Lot`], which is evaluated once and encoded once when a watch fires. Start at [`Query`] and [`Lot`].
mod cache; // cache of encoded answers
mod guard; // guard of a parked query
mod lot; // parked queries
mod method; // handler of a query
mod times; // wait times

pub use cache::{KEPT_ANSWER_BYTES_MIN, KEPT_ANSWERS_MAX, KEPT_BYTES_MAX};
pub use lot::{Counts, Lot, PARKED_LARGE_BYTES_MAX, PARKED_MAX, WaitingElsewhere};
pub(crate) use method::fingerprint_of;
#[doc(hidden)]
pub use method::query;
pub use method::{Found, Query};
pub use times::{DEFAULT_QUERY_TIME, JITTER_FRACTION, MAX_QUERY_TIME, QueryTimes};

#[cfg(test)]
mod tests;
pub(crate) use method::complete;
