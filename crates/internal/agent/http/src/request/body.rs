//! Reads the body of a request within its limits.
use std::{future::poll_fn, io, mem, time::Duration};

use bytes::Bytes;
use http::StatusCode;
use proconsul_budget::{LARGE_REQUEST_BYTES, run_on_pool};
use proconsul_msgpack::Shaped;
use serde::de::DeserializeOwned;
use tokio::time::{Instant, timeout_at};

use super::Request;
use crate::{
    clients::{BufferReservation, count_rejection},
    connection::IncomingBody,
    error::{Error, Result},
    json::{self, Mode},
    response::ByteStream,
    settings::limit,
};

/// Largest body of a route that has no specific limit.
const BODY_BYTES_MAX: u64 = 16 << 20;

/// Largest body that is read only to keep its HTTP/1 connection open. It is Go's limit.
const DISCARDED_BYTES_MAX: u64 = 256 << 10;

/// Longest time that a client may send nothing of a body.
const PAUSE_MAX: Duration = Duration::from_secs(30);

/// Lowest average rate of a body, after a first [`PAUSE_MAX`].
const BYTES_PER_SECOND_MIN: u64 = 1024;

/// How far the body of a request has been read.
pub(super) enum BodyState {
    Unread(IncomingBody),
    /// It was read to its end. Its bytes are charged to the client until the request ends.
    Finished {
        _reservation: Option<BufferReservation>,
    },
    /// It was read in part, or handed on.
    Taken,
}

impl BodyState {
    pub(super) fn new(body: Option<IncomingBody>) -> Self {
        body.filter(|body| !body.is_finished()).map_or(Self::Finished { _reservation: None }, Self::Unread)
    }
}

impl Request {
    /// The length that the request declares for its body; `None` if the body is chunked. Ask before the body is read.
    pub(crate) fn content_length(&self) -> Option<u64> {
        match &*self.body.lock() {
            BodyState::Unread(body) => body.remaining(),
            _ => Some(0),
        }
    }

    /// Reads the whole body. A second call returns no bytes.
    pub(crate) async fn body(&self) -> Result<Bytes> {
        let too_large = || format!("Request body too large, max size: {BODY_BYTES_MAX} bytes");
        self.body_within(BODY_BYTES_MAX).await?.ok_or_else(|| Error::new(StatusCode::PAYLOAD_TOO_LARGE, too_large()))
    }

    /// Reads the whole body and parses it. A large body is parsed on the pool, so that it holds up no other connection.
    pub(crate) async fn parse_body<T: Send + 'static>(
        &self,
        parse: impl FnOnce(&[u8]) -> T + Send + 'static,
    ) -> Result<T> {
        let body = self.body().await?;
        if body.len() < LARGE_REQUEST_BYTES {
            return Ok(parse(&body));
        }
        Ok(Box::pin(run_on_pool(move || parse(&body))).await)
    }

    /// Reads and decodes the body as most routes do: strictly, and with status 400 and `Request decode failed: …` for a fault.
    pub(crate) async fn decode<T: Shaped + DeserializeOwned + Send + 'static>(&self) -> Result<T> {
        let decoded = self.parse_body(|body| json::decode(body, Mode::Strict)).await?;
        decoded.map_err(|error| Error::bad_request(format!("Request decode failed: {error}")))
    }

    /// Reads the whole body; `None` if it has more than `bytes_max` bytes.
    pub(crate) async fn body_within(&self, bytes_max: u64) -> Result<Option<Bytes>> {
        if self.content_length().is_some_and(|length| length > bytes_max) {
            return Ok(None);
        }
        match self.take_body() {
            // Boxed, so that the future of a handler stays small.
            Some(reader) => Box::pin(self.collect(reader, bytes_max)).await,
            None => Ok(Some(Bytes::new())),
        }
    }

    async fn collect(&self, mut reader: BodyReader, bytes_max: u64) -> Result<Option<Bytes>> {
        let mut reservation = BufferReservation::new(&self.connection);
        let mut bytes = Vec::new();
        while let Some(chunk) = reader.next_chunk().await.map_err(read_error)? {
            if reader.received_bytes > bytes_max {
                return Ok(None);
            }
            if !reservation.grow_to(bytes.len() + chunk.len()) {
                let text = "Too many large requests are in flight, try again later";
                return Err(Error::new(StatusCode::TOO_MANY_REQUESTS, text));
            }
            bytes.extend_from_slice(&chunk);
        }
        *self.body.lock() = BodyState::Finished { _reservation: Some(reservation) };
        Ok(Some(bytes.into()))
    }

    /// Takes the body as a stream of any length. It fails if the client is too slow or cuts the body off.
    pub(crate) fn body_stream(&self) -> ByteStream {
        Box::pin(futures_util::stream::try_unfold(self.take_body(), |reader| async move {
            let Some(mut reader) = reader else { return Ok(None) };
            Ok(reader.next_chunk().await?.map(|chunk| (chunk, Some(reader))))
        }))
    }

    /// Reads what the handler has left of a small body. Returns false if the end of the body was not reached, so that no further
    /// HTTP/1 request can be read from the connection.
    pub(crate) async fn discard_body(&self) -> bool {
        let is_unread = match *self.body.lock() {
            BodyState::Finished { .. } => return true,
            BodyState::Unread(_) => true,
            BodyState::Taken => false,
        };
        // A client that expects `100 Continue` has not sent its body, and is not asked for it now.
        is_unread
            && self.header("expect").is_none()
            && matches!(self.body_within(DISCARDED_BYTES_MAX).await, Ok(Some(_)))
    }

    fn take_body(&self) -> Option<BodyReader> {
        let state = &mut *self.body.lock();
        match mem::replace(state, BodyState::Taken) {
            BodyState::Unread(body) => {
                let deadline = limit(self.settings().read_timeout).map(|time_max| Instant::now() + time_max);
                Some(BodyReader { body, deadline, received_bytes: 0, waited: Duration::ZERO })
            }
            other => {
                *state = other;
                None
            }
        }
    }
}

/// Reads the chunks of a body within the time limits. Only the time spent waiting for the client counts.
struct BodyReader {
    body: IncomingBody,
    /// The end of `http_config.read_timeout`.
    deadline: Option<Instant>,
    received_bytes: u64,
    waited: Duration,
}

impl BodyReader {
    async fn next_chunk(&mut self) -> io::Result<Option<Bytes>> {
        let earned = PAUSE_MAX + Duration::from_secs(self.received_bytes / BYTES_PER_SECOND_MIN);
        let started = Instant::now();
        let paced = started + earned.saturating_sub(self.waited).min(PAUSE_MAX);
        let deadline = self.deadline.map_or(paced, |deadline| deadline.min(paced));
        let Ok(chunk) = timeout_at(deadline, poll_fn(|cx| self.body.poll_chunk(cx))).await else {
            count_rejection("body_time");
            return Err(io::Error::new(io::ErrorKind::TimedOut, "The request body arrived too slowly"));
        };
        self.waited += started.elapsed();
        Ok(chunk?.inspect(|chunk| self.received_bytes += chunk.len() as u64))
    }
}

fn read_error(error: io::Error) -> Error {
    let status =
        if error.kind() == io::ErrorKind::TimedOut { StatusCode::REQUEST_TIMEOUT } else { StatusCode::BAD_REQUEST };
    Error::new(status, error.to_string())
}
