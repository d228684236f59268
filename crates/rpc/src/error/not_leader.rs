//! The error with which a handler refuses a call that only the leader can serve.
use std::{error::Error, fmt};

use proconsul_router::internal::NOT_LEADER;

use crate::{BoxError, method::Is};

/// The error with which a handler refuses a call, because its server is not the leader of a replicated service.
///
/// **It declares that the handler has done nothing.** So the client sends the call to its other servers, even if the method is not
/// repeatable, and waits for an election if all of them refuse. It sends later calls of the method straight to the server that has accepted
/// this one. [A replicated service](crate::guide::replicated) is a whole example, and [the guide to calls](crate::guide::calls#leaders)
/// has the rules.
///
/// ```
/// use proconsul_rpc::{NotLeader, Result};
///
/// async fn put(is_leader: bool) -> Result<()> {
///     if !is_leader {
///         return Err(NotLeader.into());
///     }
///     Ok(())
/// }
/// ```
///
/// A typed error refuses the call if it wraps `NotLeader` as its [source](Error::source), or transparently. `NotLeader` is never sent as a
/// value, so serde must skip its variant:
///
/// ```
/// #[derive(Debug, serde::Serialize, serde::Deserialize, thiserror::Error)]
/// enum QueueError {
///     #[error("the queue is full")]
///     Full,
///     #[error(transparent)]
///     #[serde(skip)]
///     NotLeader(#[from] proconsul_rpc::NotLeader),
/// }
/// ```
///
/// With the feature `grpc`, `NotLeader` converts to tonic's `Status`, so `?` and `into` work in a gRPC handler too. So does
/// `Status::from_error`, but a status that you rebuild from a code and a message is an ordinary failure. A server's layer may
/// also return it, in place of calling the handler.
///
/// Only this type refuses a call. If a handler returns the error of a call that another server has refused, its own caller gets an
/// ordinary failure. So does the caller of a stream that has begun.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct NotLeader;

/// A marker that [`NotLeader`] returns as its `Error::source`, so that the server can recognize it inside a user's error.
///
/// An `#[error(transparent)]` wrapper hides `NotLeader` itself from the source chain, but still exposes this marker.
#[derive(Debug, thiserror::Error)]
#[error("the handler has done nothing")]
struct NothingDone;

impl fmt::Display for NotLeader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(NOT_LEADER)
    }
}

impl Error for NotLeader {
    fn source(&self) -> Option<&(dyn Error + 'static)> {
        Some(&NothingDone)
    }
}

/// The status is `UNAVAILABLE`, which clients of other libraries may retry.
#[cfg(feature = "grpc")]
impl From<NotLeader> for tonic::Status {
    fn from(error: NotLeader) -> Self {
        let mut status = Self::unavailable(NOT_LEADER);
        status.set_source(std::sync::Arc::new(error));
        status
    }
}

/// Returns true if `error` is [`NotLeader`], or wraps it directly. An error that has it deeper among its sources may report work that
/// was partly done.
pub(crate) fn is_not_leader(error: &(dyn Error + 'static)) -> bool {
    // A tonic `Status` is just a container whose source is the handler's error, so test that source instead.
    #[cfg(feature = "grpc")]
    if error.is::<tonic::Status>() {
        return error.source().is_some_and(is_not_leader);
    }
    error.source().is_some_and(|source| source.is::<NotLeader>() || source.is::<NothingDone>())
}

impl<E: Error + 'static> Is<E> {
    /// A function that tests whether a typed error wraps [`NotLeader`]. [`Is`] selects it for types that implement `Error`.
    pub const NOT_LEADER: fn(&E) -> bool = |error| is_not_leader(error);
}

/// Supplies `Is::<E>::NOT_LEADER` for a handler's error type that does not implement [`Error`], and so cannot wrap [`NotLeader`]. For other
/// types, the compiler prefers the inherent constant of that name.
pub trait NotError<E> {
    /// Tests whether an error wraps [`NotLeader`]. It always returns false, because `E` does not implement `Error` and so has no source.
    const NOT_LEADER: fn(&E) -> bool = |_| false;
}

impl<E> NotError<E> for Is<E> {}

/// Returns a function that converts a handler's typed error: an error that wraps [`NotLeader`] becomes a refusal of the call, and any other
/// error goes to `convert`.
pub fn or_not_leader<E>(is_not_leader: fn(&E) -> bool, convert: fn(E) -> BoxError) -> impl FnOnce(E) -> BoxError {
    move |error| if is_not_leader(&error) { NotLeader.into() } else { convert(error) }
}
