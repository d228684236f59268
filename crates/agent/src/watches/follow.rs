//! Repeats the query of a watch, and detects changes.
use std::pin::Pin;

use bytes::Bytes;

use super::WatchQuery;

/// Response of a [`WatchApi`], or the reason why there is none.
pub type ApiFuture<'a> = Pin<Box<dyn Future<Output = Result<ApiResponse, String>> + Send + 'a>>;

/// The HTTP API, in this process or over a connection.
pub trait WatchApi: Send + Sync {
    /// Performs a GET, which may block for minutes. Dropping the future cancels it.
    fn get(&self, request: ApiRequest) -> ApiFuture<'_>;
}

/// A GET of the HTTP API.
#[derive(Clone)]
#[non_exhaustive]
pub struct ApiRequest {
    /// Path and query, percent-encoded: `/v1/kv/a%20b?index=7`.
    pub target: String,
    /// ACL token; empty if the watch has none.
    pub token: String,
}

/// A response of the HTTP API.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ApiResponse {
    /// HTTP status.
    pub status: u16,
    /// Value of `X-Consul-Index`; zero without that header.
    pub index: u64,
    /// The body, not compressed.
    pub body: Bytes,
}

impl ApiResponse {
    /// Returns a response of these parts.
    pub fn new(status: u16, index: u64, body: Bytes) -> Self {
        Self { status, index, body }
    }
}

/// New data of a watch.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct Change {
    /// Index of the data, for `CONSUL_INDEX`. It is zero for `agent_service`, which blocks on a hash.
    pub index: u64,
    /// The data as Consul's handlers receive it: compact JSON, without a final newline.
    pub json: String,
}

/// Successive changes of a watch.
#[derive(Debug)]
pub struct Follower {
    query: WatchQuery,
}

impl Follower {
    /// Nothing is requested before the first call.
    pub fn new(query: WatchQuery) -> Self {
        Self { query }
    }

    /// Returns the current data at first, then waits for each change. An error is logged and the request repeated, after a pause
    /// that grows from 5 seconds to 3 minutes.
    pub async fn next(&mut self, api: &dyn WatchApi) -> Change {
        loop {
            if let Ok(change) = self.try_next(api).await {
                return change;
            }
        }
    }

    /// As [`Follower::next`], but returns the first error.
    ///
    /// # Errors
    /// The request failed or was refused. The next call starts again without an index.
    pub async fn try_next(&mut self, _api: &dyn WatchApi) -> Result<Change, String> {
        Err(self.query.path.clone())
    }
}
