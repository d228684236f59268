//! Defines `Connection`, the byte stream that an application gets from a `Port` or a `Dialler` once the protocol is selected and any TLS
//! handshake is done.
use std::{
    fmt,
    future::pending,
    io,
    net::SocketAddr,
    pin::Pin,
    task::{Context, Poll},
};

use proconsul_types::Stop;
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    sync::watch,
};
#[cfg(feature = "tls")]
use tokio_rustls::rustls::pki_types::CertificateDer;
#[cfg(feature = "tonic")]
use tonic::transport::server::{Connected, TcpConnectInfo};

use super::flusher::{self, Flusher, Handle, TaskRole};
use crate::driver::{Stream, dial::Dialled};

/// A connection of a route, after its type byte and its TLS handshake. It comes from an [`Incoming`](super::Incoming)
/// or a [`Dialler`](crate::Dialler).
///
/// It behaves like a socket, even over TLS: writes need no flush, and dropping it closes the connection gracefully. After the drop, a
/// background task sends any remaining bytes for up to a minute. If the runtime is about to shut down, call `shutdown` first so that
/// those bytes are not lost.
pub struct Connection {
    io: Handle,
    peer: SocketAddr,
    local: Option<SocketAddr>,
    is_tls: bool,
    #[cfg(feature = "tls")]
    certificates: Vec<CertificateDer<'static>>,
    stop: Option<watch::Receiver<Stop>>,
}

impl Connection {
    pub(super) fn accepted(mut io: Stream, peer: SocketAddr, stop: watch::Receiver<Stop>) -> (Self, Flusher) {
        io.outlives_shutdown = true;
        let (local, is_tls) = (io.local_address(), io.is_tls());
        #[cfg(feature = "tls")]
        let certificates = io.peer_certificates().to_vec();
        let (io, flusher) = flusher::split(io, is_tls);
        let connection = Self {
            io,
            peer,
            local,
            is_tls,
            #[cfg(feature = "tls")]
            certificates,
            stop: Some(stop),
        };
        (connection, flusher)
    }

    pub(in crate::driver) fn dialled(io: Dialled, local: Option<SocketAddr>, is_tls: bool) -> Self {
        let peer = io.peer();
        #[cfg(feature = "tls")]
        let certificates = io.server_certificates().to_vec();
        let (io, flusher) = flusher::split(io, is_tls);
        tokio::spawn(flusher.run());
        Self {
            io,
            peer,
            local,
            is_tls,
            #[cfg(feature = "tls")]
            certificates,
            stop: None,
        }
    }

    /// Returns the remote address, or `0.0.0.0:0` if there is none, as on a Unix socket.
    pub fn peer_addr(&self) -> SocketAddr {
        self.peer
    }

    /// Returns the local address of a connection from a `TcpListener` or a `Dialler`.
    pub fn local_addr(&self) -> Option<SocketAddr> {
        self.local
    }

    /// Returns true if the connection is encrypted.
    pub fn is_tls(&self) -> bool {
        self.is_tls
    }

    /// Returns the certificate chain that the handshake has verified, the leaf first. It is empty if the peer sent none.
    #[cfg(feature = "tls")]
    pub fn peer_certificates(&self) -> &[CertificateDer<'static>] {
        &self.certificates
    }

    /// Returns a future that is ready when the port begins to stop. On a client's connection, it is never ready.
    pub fn stopping(&self) -> impl Future<Output = ()> + Send + use<> {
        let stop = self.stop.clone();
        async move {
            match stop {
                Some(stop) => super::reached(stop, Stop::Drain).await,
                None => pending().await,
            }
        }
    }
}

/// Makes `remote_addr`, `local_addr` and `peer_certs` available on tonic's requests, as tonic's built-in listener does.
#[cfg(feature = "tonic")]
impl Connected for Connection {
    #[cfg(feature = "tls")]
    type ConnectInfo = tonic::transport::server::TlsConnectInfo<TcpConnectInfo>;
    #[cfg(not(feature = "tls"))]
    type ConnectInfo = TcpConnectInfo;

    fn connect_info(&self) -> Self::ConnectInfo {
        let remote_addr = Some(self.peer).filter(|peer| !peer.ip().is_unspecified());
        let info = TcpConnectInfo { local_addr: self.local, remote_addr };
        #[cfg(feature = "tls")]
        return crate::driver::peer_certs::tls_connect_info(info, &self.certificates);
        #[cfg(not(feature = "tls"))]
        info
    }
}

impl AsyncRead for Connection {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        self.io.poll(TaskRole::Reader, cx, |io, cx| io.poll_read(cx, into))
    }
}

impl AsyncWrite for Connection {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.io.poll(TaskRole::Writer, cx, |io, cx| io.poll_write(cx, bytes))
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.io.poll(TaskRole::Writer, cx, |io, cx| io.poll_write_vectored(cx, parts))
    }

    /// Returns true only for a plaintext TCP connection.
    fn is_write_vectored(&self) -> bool {
        self.local.is_some() && !self.is_tls
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.io.poll(TaskRole::Writer, cx, |io, cx| io.poll_flush(cx))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.io.poll(TaskRole::Writer, cx, |io, cx| io.poll_shutdown(cx))
    }
}

impl fmt::Debug for Connection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Connection").field("peer", &self.peer).field("is_tls", &self.is_tls).finish_non_exhaustive()
    }
}
