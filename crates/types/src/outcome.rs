//! Lets middleware learn when an RPC's response is complete. For a blocking query or a stream, that may be long after the handler has
//! returned.

/// A handler's response, which may still be in progress. A layer uses this trait to learn when the call really ends.
///
/// A handler can return before its call is complete: a net/rpc blocking query may be parked for minutes, and a gRPC
/// response may be a stream.
pub trait Outcome {
    /// Returns true if the response is already complete and successful.
    fn is_done(&self) -> bool;

    /// Calls `finish` when the response is complete, or at once if it already is. Its argument is true for a success.
    /// If the caller disconnects first, `finish` is dropped without being called.
    fn when_done<F: FnOnce(bool) + Send + 'static>(self, finish: F) -> Self;
}
