//! A client's requests and replies, in their encoded form.
use std::{fmt, sync::Arc, time::Duration};

use bytes::Bytes;
use serde::{Serialize, de::DeserializeOwned};

use super::CallError;
use crate::{Cause, key_of};

/// A call for [`Client::send`](super::Client::send) and for tower's layers. Cloning it is cheap.
///
/// ```
/// use std::time::Duration;
///
/// # async fn example(client: proconsul_router::Client) -> Result<(), proconsul_router::CallError> {
/// let request = proconsul_router::Request::read("Cache.Get", "user/7")?.key("user/7").timeout(Duration::from_secs(1));
/// let name: String = client.send(request).await?.decode()?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct Request {
    pub(super) method: &'static str,
    pub(super) body: Bytes,
    pub(super) is_read: bool,
    pub(super) timeout: Option<Duration>,
    pub(super) key: Option<u64>,
}

impl Request {
    /// Encodes an idempotent call: a read, or a write with an idempotency key. Such a call may be retried and hedged.
    ///
    /// # Errors
    /// The argument cannot be encoded.
    pub fn read(method: &'static str, argument: &(impl Serialize + ?Sized)) -> Result<Self, CallError> {
        Self::new(method, argument, true)
    }

    /// Encodes a call that must not run twice.
    ///
    /// # Errors
    /// The argument cannot be encoded.
    pub fn write(method: &'static str, argument: &(impl Serialize + ?Sized)) -> Result<Self, CallError> {
        Self::new(method, argument, false)
    }

    pub(super) fn new(
        method: &'static str,
        argument: &(impl Serialize + ?Sized),
        is_read: bool,
    ) -> Result<Self, CallError> {
        let body = proconsul_msgpack::to_vec(&argument)
            .map_err(|error| CallError::of_codec(method, Cause::Encode(Arc::new(error))))?;
        Ok(Self { method, body: body.into(), is_read, timeout: None, key: None })
    }

    /// Replaces the client's timeout for this call; zero means no limit. Each attempt of a blocking query gets the whole time.
    #[must_use]
    pub fn timeout(self, timeout: Duration) -> Self {
        Self { timeout: Some(timeout), ..self }
    }

    /// Sends all calls with this key to the same server. A key moves if its server is removed or unhealthy, and may move when a server is added.
    #[must_use]
    pub fn key(self, key: impl AsRef<[u8]>) -> Self {
        Self { key: Some(key_of(key.as_ref())), ..self }
    }

    /// Returns the method, such as `KVS.Get`.
    pub fn method(&self) -> &'static str {
        self.method
    }

    /// Returns true if the call may run twice.
    pub fn is_read(&self) -> bool {
        self.is_read
    }
}

/// The reply to a [`Request`].
#[derive(Clone)]
pub struct Reply {
    pub(super) method: &'static str,
    pub(super) body: Bytes,
}

impl Reply {
    /// Decodes the reply. Fields that `R` lacks are skipped.
    ///
    /// # Errors
    /// The reply cannot be decoded as `R`.
    pub fn decode<R: DeserializeOwned>(&self) -> Result<R, CallError> {
        proconsul_msgpack::from_bytes(&self.body)
            .map_err(|error| CallError::of_codec(self.method, Cause::Decode(Arc::new(error))))
    }

    /// Returns the reply undecoded, as the bytes of one msgpack value.
    pub fn into_bytes(self) -> Bytes {
        self.body
    }
}

// Prints only the size of the body, because a body may contain an ACL token.
impl fmt::Debug for Request {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Request").field("method", &self.method).field("bytes", &self.body.len()).finish_non_exhaustive()
    }
}

impl fmt::Debug for Reply {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Reply").field("method", &self.method).field("bytes", &self.body.len()).finish()
    }
}
