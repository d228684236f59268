//! Reads the body of a request within its limits.
use bytes::Bytes;
use http::StatusCode;
use http_body_util::{BodyExt, Limited};
use proconsul_msgpack::Shaped;
use serde::de::DeserializeOwned;

use super::Request;
use crate::{
    error::{Error, Result},
    json::{self, Mode},
};

/// Largest body of a route that has no limit of its own.
const BODY_BYTES_MAX: u64 = 16 << 20;

impl Request {
    /// The length that the request declares for its body; `None` if the body is chunked. Ask before the body is read.
    pub(crate) fn content_length(&self) -> Option<u64> {
        self.body.lock().as_ref().map_or(Some(0), |body| http_body::Body::size_hint(body).exact())
    }

    /// Reads the whole body. A second call returns no bytes.
    pub(crate) async fn body(&self) -> Result<Bytes> {
        let too_large = || format!("Request body too large, max size: {BODY_BYTES_MAX} bytes");
        self.body_within(BODY_BYTES_MAX).await?.ok_or_else(|| Error::new(StatusCode::PAYLOAD_TOO_LARGE, too_large()))
    }

    /// Reads and decodes the body as most routes do: strictly, and with status 400 and `Request decode failed: …` for a fault.
    pub(crate) async fn decode<T: Shaped + DeserializeOwned>(&self) -> Result<T> {
        let decoded = json::decode(&self.body().await?, Mode::Strict);
        decoded.map_err(|error| Error::bad_request(format!("Request decode failed: {error}")))
    }

    /// Reads the whole body; `None` if it has more than `bytes_max` bytes.
    pub(crate) async fn body_within(&self, bytes_max: u64) -> Result<Option<Bytes>> {
        let Some(body) = self.body.lock().take() else { return Ok(Some(Bytes::new())) };
        Ok(Limited::new(body, bytes_max as usize).collect().await.ok().map(|body| body.to_bytes()))
    }
}
