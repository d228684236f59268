//! Defines the traits through which the application gives Raft its connections to other servers.
use std::io;

use futures_util::future::BoxFuture;
use tokio::io::{AsyncRead, AsyncWrite};

/// Byte stream between two servers, after its type byte and TLS handshake.
pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin + 'static {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin + 'static> Stream for T {}

/// Opens connections to other servers.
pub trait Connect: Send + Sync + 'static {
    /// Opens a stream to the server with `id`, which the configuration lists with `address`.
    ///
    /// # Errors
    /// The server was not reached. Raft dials again later, whatever the error.
    fn connect<'a>(&'a self, id: &'a str, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Stream>>>;
}
