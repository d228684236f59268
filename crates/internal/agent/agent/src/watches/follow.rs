//! Repeats the query of a watch, and detects changes.
use std::{pin::Pin, time::Duration};

use bytes::Bytes;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use proconsul_structs::GoDuration;
use serde_json::Value;
use tokio::time::{Instant, sleep, sleep_until};
use url::form_urlencoded;

use super::{WatchQuery, WatchType, payload};
use crate::events::index_of_id;

/// Pause after the first failure. It grows with the square of the failures in a row.
const RETRY_PAUSE: Duration = Duration::from_secs(5);

const RETRY_PAUSE_MAX: Duration = Duration::from_secs(180);

/// Least duration of a request that brings no new index, in case the API does not block.
const UNCHANGED_REQUEST_MIN: Duration = Duration::from_millis(250);

const ESCAPED_IN_PATH: &AsciiSet = &NON_ALPHANUMERIC.remove(b'/').remove(b'-').remove(b'_').remove(b'.');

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

/// Position of a blocking query.
#[derive(Debug, PartialEq, Eq)]
enum Cursor {
    Index(u64),
    Hash(String),
}

/// Successive changes of a watch.
pub struct Follower {
    query: WatchQuery,
    /// Position of the last response, and the last data that was returned.
    last: Option<(Cursor, String)>,
}

impl Follower {
    /// Nothing is requested before the first call.
    pub fn new(query: WatchQuery) -> Self {
        Self { query, last: None }
    }

    /// Returns the current data at first, then waits for each change. An error is logged and the request repeated, after a pause
    /// that grows from 5 seconds to 3 minutes.
    pub async fn next(&mut self, api: &dyn WatchApi) -> Change {
        let mut failures = 0u32;
        loop {
            let error = match self.try_next(api).await {
                Ok(change) => return change,
                Err(error) => error,
            };
            failures = failures.saturating_add(1);
            let pause = RETRY_PAUSE.saturating_mul(failures.saturating_pow(2)).min(RETRY_PAUSE_MAX);
            tracing::error!(r#type = self.query.kind.as_str(), ?error, retry = %GoDuration::from(pause), "watch failed");
            sleep(pause).await;
        }
    }

    /// As [`Follower::next`], but returns the first error.
    ///
    /// # Errors
    /// The request failed or was refused. The next call starts again without an index.
    pub async fn try_next(&mut self, api: &dyn WatchApi) -> Result<Change, String> {
        loop {
            let earliest_repeat = Instant::now() + UNCHANGED_REQUEST_MIN;
            let response = api.get(self.request()).await;
            let (cursor, mut data) =
                response.and_then(|response| self.read(&response)).inspect_err(|_| self.last = None)?;
            if self.last.as_ref().is_some_and(|(last, _)| *last == cursor) {
                sleep_until(earliest_repeat).await;
                continue;
            }
            if let (WatchType::Event, Some((Cursor::Index(last), _))) = (self.query.kind, &self.last) {
                drop_delivered_events(&mut data, *last);
            }
            let index = if let Cursor::Index(index) = cursor { index } else { 0 };
            let json = payload::encode(self.query.kind, data);
            let previous = self.last.replace((cursor, json.clone()));
            if previous.is_none_or(|(_, previous)| previous != json) {
                return Ok(Change { index, json });
            }
        }
    }

    fn request(&self) -> ApiRequest {
        let mut query = form_urlencoded::Serializer::new(String::new());
        query.extend_pairs(&self.query.parameters);
        match &self.last {
            Some((Cursor::Index(index), _)) => query.append_pair("index", &index.max(&1).to_string()),
            Some((Cursor::Hash(hash), _)) => query.append_pair("hash", hash),
            None => &mut query,
        };
        let query = query.finish();
        let separator = if query.is_empty() { "" } else { "?" };
        let target = format!("{}{separator}{query}", utf8_percent_encode(&self.query.path, ESCAPED_IN_PATH));
        ApiRequest { target, token: self.query.token.clone() }
    }

    fn read(&self, response: &ApiResponse) -> Result<(Cursor, Value), String> {
        let data = match (response.status, self.query.kind) {
            (200, _) => {
                serde_json::from_slice(&response.body).map_err(|error| format!("the response is not JSON: {error}"))?
            }
            (404, WatchType::Key | WatchType::KeyPrefix) => Value::Null,
            (status, _) => {
                let text = String::from_utf8_lossy(&response.body);
                return Err(format!("Unexpected response code: {status} ({:.1024})", text.trim()));
            }
        };
        let cursor = match self.query.kind {
            WatchType::AgentService => {
                Cursor::Hash(data.get("ContentHash").and_then(Value::as_str).unwrap_or_default().into())
            }
            _ => Cursor::Index(response.index),
        };
        Ok((cursor, data))
    }
}

/// The last data may be a private key.
impl std::fmt::Debug for Follower {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Follower").field("query", &self.query).finish_non_exhaustive()
    }
}

/// Removes the events up to the event whose ID gave the index `last`.
fn drop_delivered_events(events: &mut Value, last: u64) {
    let Some(events) = events.as_array_mut() else { return };
    let index = |event: &Value| index_of_id(event.get("ID")?.as_str()?.as_bytes());
    if let Some(position) = events.iter().position(|event| index(event) == Some(last)) {
        events.drain(..=position);
    }
}
