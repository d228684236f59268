//! A call as handlers and layers see it.
use std::{
    fmt,
    net::SocketAddr,
    time::{Duration, Instant},
};

use bytes::Bytes;
use serde::de::DeserializeOwned;

use crate::{Call, Fault};

/// A call that a server has received. Clones share the body.
#[derive(Clone)]
pub struct Request {
    method: Box<str>,
    body: Bytes,
    peer: SocketAddr,
    deadline: Option<Instant>,
}

impl Request {
    pub(super) fn of(call: Call<'_>, name: &[u8]) -> Self {
        Self {
            method: String::from_utf8_lossy(name).into(),
            body: call.body_to_keep(),
            // `info.peer` can be what the header claims.
            peer: call.forwarder().unwrap_or(call.info.peer),
            deadline: call.info.deadline,
        }
    }

    /// Returns the method's name, as in `KVS.Get`.
    pub fn method(&self) -> &str {
        &self.method
    }

    /// Returns the encoded argument, which is one msgpack value.
    pub fn body(&self) -> &Bytes {
        &self.body
    }

    /// Decodes the argument. A structure may leave out the fields that it does not need.
    ///
    /// # Errors
    /// The argument has another type. Go's decoder gives the same error text.
    pub fn decode<T: DeserializeOwned>(&self) -> Result<T, Fault> {
        crate::decode(&self.body).map_err(|fault| Fault::answer(fault.text))
    }

    /// Returns the remote address of the call's connection.
    pub fn peer(&self) -> SocketAddr {
        self.peer
    }

    /// Returns how much longer the caller will wait, if it has sent a timeout. Go's clients send none.
    pub fn timeout(&self) -> Option<Duration> {
        self.deadline.map(|deadline| deadline.saturating_duration_since(super::now()))
    }
}

/// Leaves out the body, which may hold a token.
impl fmt::Debug for Request {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Request").field("method", &self.method).field("peer", &self.peer).finish_non_exhaustive()
    }
}
