//! Dials a custom protocol of another server, with the certificates that the program has already.
use std::{fmt, io, sync::Arc};

use proconsul_mux::{
    Posture,
    internal::{InWords, TLS_BYTE, configure_tcp, connect_from, connect_tls, is_unserved},
};
use proconsul_router::internal::SERVICE_DIAL_TIMEOUT;
use proconsul_tls::{in_words, internal::tls_error, watch};
use tokio::{
    io::{AsyncRead, AsyncWrite, AsyncWriteExt},
    time::timeout,
};

use super::target::Target;
use crate::{BuildError, Certificates, OwnProtocol, certificates::ClientTls, task::OwnedTask};

/// Opens TLS connections to a [custom protocol](crate::ServerBuilder::protocol) of other servers, such as Raft. Requires the feature `tls`.
///
/// It verifies each server as a [`Client`](crate::Client) with the same certificates does, and it reloads their files when they change. It
/// does not verify an open connection again. Its clones share the certificates.
///
/// ```
/// # #[tokio::main] async fn main() -> proconsul_rpc::Result<()> {
/// use proconsul_rpc::{OwnDialler, OwnProtocol, Server, TestCa};
/// use tokio::io::{AsyncReadExt, AsyncWriteExt};
///
/// const HELLO: OwnProtocol = OwnProtocol::TypeByte(42);
/// let certificates = TestCa::new()?.server()?;
/// let builder = Server::builder().tls(certificates.clone()).peer_protocol(HELLO, async |mut connection| {
///     connection.write_u8(7).await?;
///     connection.shutdown().await
/// });
/// let server = builder.bind("127.0.0.1:0").await?;
///
/// let mut connection = OwnDialler::new(HELLO, certificates)?.connect(server.address()).await?;
/// assert_eq!(connection.read_u8().await?, 7);
/// # Ok(()) }
/// ```
#[derive(Clone)]
pub struct OwnDialler {
    protocol: OwnProtocol,
    tls: Arc<ClientTls>,
    _reloading: Option<Arc<OwnedTask<()>>>,
}

impl OwnDialler {
    /// Loads the certificates for dials of `protocol`.
    ///
    /// # Errors
    /// Fails if the certificates cannot be read, or have no CA by which to verify a server. Also fails if no server with TLS could serve
    /// `protocol`.
    ///
    /// # Panics
    /// Panics outside a tokio runtime if the certificates are files, because a task reloads them.
    pub fn new(protocol: OwnProtocol, certificates: Certificates) -> Result<Self, BuildError> {
        if !is_unserved(protocol, Posture { native_tls: true, ..Posture::default() }, |_| false) {
            return Err(BuildError::ReservedProtocol(protocol));
        }
        let tls = Arc::new(certificates.for_client()?);
        let with_files = tls.reloadable().filter(|tls| !tls.files().is_empty());
        let reloading = with_files.map(|tls| Arc::new(OwnedTask(tokio::spawn(watch::watch(tls, watch::EVERY)))));
        Ok(Self { protocol, tls, _reloading: reloading })
    }

    /// Connects to `server`, which is a socket address or `host:port`. The returned stream has completed the TLS handshake and selected the
    /// protocol. Like any TLS stream, it may hold written bytes until you flush it.
    ///
    /// # Errors
    /// Fails if the server cannot be reached within 20 s, or if its certificate is not accepted. If the server does not admit this side's
    /// certificate, or does not serve the protocol, that may show only when the first read finds the connection closed.
    pub async fn connect<S: fmt::Display>(
        &self,
        server: S,
    ) -> io::Result<impl AsyncRead + AsyncWrite + Send + Unpin + use<S> + 'static> {
        let server = server.to_string();
        let dialled = timeout(SERVICE_DIAL_TIMEOUT, self.dial(&server)).await;
        dialled.unwrap_or_else(|elapsed| Err(elapsed.into())).map_err(|error| {
            let cause = tls_error(&error).map_or_else(|| error.to_string(), in_words);
            io::Error::new(error.kind(), format!("cannot connect to {server}: {cause}"))
        })
    }

    async fn dial(&self, server: &str) -> io::Result<impl AsyncRead + AsyncWrite + Send + Unpin + use<>> {
        let host = Target::parse(server)?.host();
        let mut tcp = connect_from(None, server).await?;
        configure_tcp(&tcp)?;
        // As on Consul's port, one type byte announces TLS, and the protocol's own byte follows inside it.
        let (before_tls, alpn, inside_tls) = match self.protocol {
            OwnProtocol::Alpn(name) => (None, Some(name), None),
            OwnProtocol::TypeByte(byte) => (Some(TLS_BYTE), None, Some(byte)),
            _ => return Err(io::ErrorKind::Unsupported.into()),
        };
        let dial = self.tls.dial(host, tcp.peer_addr()?, false, alpn.as_slice())?;
        tcp.write_all(before_tls.as_slice()).await?;
        let mut stream = InWords(connect_tls(dial, tcp).await?.0);
        stream.write_all(inside_tls.as_slice()).await?;
        stream.flush().await?;
        Ok(stream)
    }
}

impl fmt::Debug for OwnDialler {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("OwnDialler").field("protocol", &self.protocol).finish_non_exhaustive()
    }
}
