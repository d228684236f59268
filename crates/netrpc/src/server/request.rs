//! Defines `Request`, the received call that a server passes to its tower layers and handlers.
use std::{
    any::Any,
    fmt,
    net::SocketAddr,
    time::{Duration, Instant},
};

use bytes::Bytes;
use serde::{Serialize, de::DeserializeOwned};

use super::extensions::Extensions;
use crate::{Call, Fault, encoded};

/// A call that a server has received. Clones share the body.
#[derive(Clone)]
pub struct Request {
    method: Box<str>,
    body: Bytes,
    peer: SocketAddr,
    deadline: Option<Instant>,
    extensions: Extensions,
}

impl Request {
    /// Creates a request from `127.0.0.1:0`, for a test of a handler or a layer.
    ///
    /// ```
    /// struct User(&'static str);
    ///
    /// let mut request = proconsul_netrpc::Request::new("Jobs.Run", &"backup")?;
    /// request.insert_extension(User("alice"));
    /// assert_eq!(request.decode::<String>()?, "backup");
    /// assert_eq!(request.extension::<User>().unwrap().0, "alice");
    /// # Ok::<(), proconsul_netrpc::Fault>(())
    /// ```
    ///
    /// # Errors
    /// The argument cannot be encoded.
    pub fn new(method: &str, argument: &(impl Serialize + ?Sized)) -> Result<Self, Fault> {
        let (peer, extensions) = (([127, 0, 0, 1], 0).into(), Extensions::default());
        Ok(Self { method: method.into(), body: encoded(argument)?, peer, deadline: None, extensions })
    }

    /// Replaces the address that [`peer`](Self::peer) returns.
    #[must_use]
    pub fn with_peer(self, peer: SocketAddr) -> Self {
        Self { peer, ..self }
    }

    pub(super) fn of(call: Call<'_>, name: &[u8], extensions: Extensions) -> Self {
        Self {
            method: String::from_utf8_lossy(name).into(),
            body: call.body_to_keep(),
            // For a forwarded call, `info.peer` is an unverified address from the request header. Use the connection's real address
            // instead.
            peer: call.forwarder().unwrap_or(call.info.peer),
            deadline: call.info.deadline,
            extensions,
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

    /// Returns the latest value of this type that the [connection](super::Server::with_extension) or a layer has attached.
    pub fn extension<T: Any>(&self) -> Option<&T> {
        self.extensions.get()
    }

    /// Attaches a value for later layers and the handler, such as the user that a layer has authenticated.
    pub fn insert_extension<T: Any + Send + Sync>(&mut self, value: T) {
        self.extensions.insert(value);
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
