//! The connection type that the handler of a custom protocol receives.
use std::{
    fmt,
    future::Future,
    io,
    net::SocketAddr,
    pin::Pin,
    task::{Context, Poll},
};

use proconsul_mux::driver::Stream;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::context::Caller;

/// A connection of a [custom protocol](crate::ServerBuilder::protocol). The server has already read its type byte and completed any TLS
/// handshake.
pub struct OwnConnection {
    pub(super) io: Stream,
    pub(super) caller: Caller,
}

impl OwnConnection {
    /// Returns the remote address.
    pub fn address(&self) -> SocketAddr {
        self.caller.address()
    }

    /// Returns the client certificate that the TLS handshake has verified, or `None` if the client has presented no certificate.
    #[cfg(feature = "tls")]
    pub fn certificate(&self) -> Option<&proconsul_tls::PeerCertificate> {
        self.caller.certificate()
    }

    /// Waits until the server begins to stop. The connection's handler is cancelled when the grace period ends.
    pub fn stopping(&self) -> impl Future<Output = ()> + Send + use<> {
        self.caller.stopping()
    }

    /// Returns the name of the client's service, as [`Context::calling_service`](crate::Context::calling_service) does.
    pub fn calling_service(&self) -> Option<&str> {
        self.caller.guard()?.service()
    }

    /// Fails if one of the server's authorization policies (`Guard`s) denies this connection.
    ///
    /// Every read and write checks this. A denial also cancels the handler, but that is not enough, because the handler may have moved the
    /// connection to another task.
    fn authorize(&self) -> io::Result<()> {
        let decision = self.caller.guard().map_or(Ok(()), |guard| guard.check(None));
        decision.map_err(|denied| io::Error::new(io::ErrorKind::PermissionDenied, denied))
    }
}

impl AsyncRead for OwnConnection {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        self.authorize()?;
        Pin::new(&mut self.io).poll_read(cx, into)
    }
}

impl AsyncWrite for OwnConnection {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.authorize()?;
        Pin::new(&mut self.io).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(cx)
    }
}

impl fmt::Debug for OwnConnection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("OwnConnection").field("address", &self.address()).finish_non_exhaustive()
    }
}
