//! Repeats a blocking query.
use proconsul_structs::{HasQueryMeta, HasQueryOptions, Method};

use crate::{Backend, CallError, Callable, Origin};

/// Successive replies of a blocking query. See [`Backend::watch`].
pub struct Watch<'a, B: ?Sized, M: Method> {
    backend: &'a B,
    origin: Origin,
    /// Its `MinQueryIndex` is the index of the last reply.
    request: M::Request,
}

impl<'a, B, M> Watch<'a, B, M>
where
    B: Backend + ?Sized,
    M: Callable<Request: HasQueryOptions, Reply: HasQueryMeta>,
{
    pub(crate) fn new(backend: &'a B, origin: Origin, request: M::Request) -> Self {
        Self { backend, origin, request }
    }

    /// Returns the next reply: the current state at first, then the state after each change. If nothing changes within the request's
    /// `MaxQueryTime`, the same state is returned again with the same index. After a snapshot restore the index may go back.
    ///
    /// Dropping the future loses no change.
    ///
    /// # Errors
    /// As [`Backend::call`]. The watch can be used again; pause before you do.
    pub async fn next(&mut self) -> Result<M::Reply, CallError> {
        let reply = self.backend.call::<M>(self.origin, self.request.clone()).await?;
        // A query with index zero would not block.
        self.request.options_mut().min_query_index = reply.meta().index.max(1);
        Ok(reply)
    }
}
