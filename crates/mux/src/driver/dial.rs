//! Client side of the port: dials a route on a proconsul or Consul server.
mod dialler; // dials a route of a `Port`
mod happy_eyeballs; // connects to a name's addresses concurrently (RFC 8305)
#[cfg(feature = "tls")]
pub(crate) mod reloads; // fails a connection that reloaded TLS settings would refuse
pub(crate) mod tcp; // makes the TCP connection
pub(crate) mod user_timeout; // controls `TCP_USER_TIMEOUT` on an open connection

use std::{
    fmt, io,
    net::{IpAddr, SocketAddr},
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

#[cfg(feature = "tls")]
use proconsul_tls::{
    Dial,
    internal::{io_in_words, tls_error},
};
use tokio::{
    io::{AsyncRead, AsyncWrite, AsyncWriteExt, ReadBuf},
    net::{TcpStream, lookup_host},
    time::timeout,
};
#[cfg(feature = "tls")]
use tokio_rustls::rustls::{CommonState, Error as TlsError, pki_types::CertificateDer};

pub use self::dialler::Dialler;
use self::{tcp::connect_from, user_timeout::SecondDescriptor};
#[cfg(feature = "tls")]
use super::{tls, tls_stream::ClientTlsStream};
#[cfg(feature = "tls")]
use crate::routes::{TLS_BYTE, row_of};
use crate::{Route, preamble};

/// Default timeout for an application's client to connect and finish its handshake. It equals gRPC's minimum connect timeout.
pub const SERVICE_DIAL_TIMEOUT: Duration = Duration::from_secs(20);

/// How a client selects a route on the server port, and whether it uses TLS.
#[derive(Clone, Debug)]
pub enum Via {
    /// Send the route's type byte on a plaintext connection.
    Plain,
    /// Send type byte 3, perform a TLS handshake, and then send the route's type byte inside TLS.
    ///
    /// For [`Route::RpcInsecure`], the first byte is 7, and no type byte follows the handshake.
    #[cfg(feature = "tls")]
    TypeByte(Dial),
    /// Start with a TLS handshake, and select the route by ALPN. The TLS configuration must offer the route's ALPN name.
    #[cfg(feature = "tls")]
    Native(Dial),
}

/// An outgoing connection on which the route has been selected.
///
/// Over TLS, a write may leave bytes in a buffer if the socket is full. Those bytes are sent only during a later read, write or
/// `flush`. So call `flush` before you wait for anything else, and `shutdown` before you drop the connection. A
/// [`Connection`](crate::Connection) needs neither call.
#[derive(Debug)]
pub struct Dialled {
    io: Io,
    peer: SocketAddr,
    second_descriptor: Option<Arc<SecondDescriptor>>,
    #[cfg(feature = "tls")]
    reload_check: Option<Box<reloads::ReloadCheck>>,
}

#[derive(Debug)]
enum Io {
    Plain(TcpStream),
    #[cfg(feature = "tls")]
    Tls(Box<ClientTlsStream<TcpStream>>),
}

/// A failed dial: server, step and cause.
#[derive(Debug, thiserror::Error)]
#[error("{} {server} failed{}", activity(*step, cause), advice(*step, cause))]
pub struct DialError {
    /// The server's address or name, as the caller passed it.
    pub server: String,
    /// Step that failed.
    pub step: Step,
    /// Cause of the failure.
    #[source]
    pub cause: Cause,
}

/// Steps of a dial, in order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Step {
    /// Resolving the name to an address.
    Resolve,
    /// Connecting.
    Connect,
    /// Writing the type byte at the start of the connection.
    Preamble,
    /// The TLS handshake.
    Handshake,
    /// Writing the route's type byte after the TLS handshake.
    InnerByte,
}

/// Cause of a failed dial.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Cause {
    /// An error of the network, or of TLS in a handshake: see `DialError::tls`.
    #[cfg_attr(feature = "tls", error("{}", io_in_words(.0)))]
    #[cfg_attr(not(feature = "tls"), error("{0}"))]
    Io(io::Error),
    /// The dial took longer than its limit.
    #[error("not done within {0:?}")]
    TimedOut(Duration),
    /// The name has no address.
    #[error("the name has no address")]
    NoAddress,
    /// The handshake succeeded without an agreed ALPN name.
    #[error("the server agreed on no ALPN name")]
    NoAlpn,
    /// The dial's options cannot select the requested protocol on the server's port, for example ALPN for a protocol without an ALPN name.
    /// The text names what is missing. Nothing was sent.
    #[error("the route has no {0}")]
    NoWay(&'static str),
}

impl From<io::Error> for Cause {
    fn from(error: io::Error) -> Self {
        Self::Io(error)
    }
}

#[cfg(feature = "tls")]
impl DialError {
    /// Returns the TLS error, if TLS was the cause.
    pub fn tls(&self) -> Option<&TlsError> {
        match &self.cause {
            Cause::Io(error) => tls_error(error),
            _ => None,
        }
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Resolve => "resolving the address of",
            Self::Connect => "connecting to",
            Self::Preamble => "writing the first byte to",
            Self::Handshake => "the TLS handshake with",
            Self::InnerByte => "writing the byte inside TLS to",
        })
    }
}

/// Returns the words with which the error message names the failed step. Options that cannot select the protocol are detected before name
/// resolution starts, so that failure is reported as "dialling".
fn activity(step: Step, cause: &Cause) -> String {
    if matches!((step, cause), (Step::Resolve, Cause::NoWay(_))) { "dialling".into() } else { step.to_string() }
}

/// Returns a hint for the operator, which is appended to a dial's error message if the cause alone is not clear.
fn advice(step: Step, cause: &Cause) -> &'static str {
    match (step, cause) {
        (Step::Connect, Cause::Io(error)) if error.kind() == io::ErrorKind::ConnectionRefused => {
            " (is a server running there, and is this its server port?)"
        }
        (Step::Handshake, Cause::Io(error)) if error.kind() == io::ErrorKind::UnexpectedEof => {
            " (the server closed: has it TLS, and does it know the route?)"
        }
        _ => "",
    }
}

/// Connects to `server` (`host:port`) and chooses `route`, all within `limit`. `TCP_NODELAY` is set before the first
/// byte.
///
/// If a name has several addresses, the next one is dialled after a failure or after 250 ms without a result, and the
/// first connection wins (RFC 8305).
///
/// With TLS 1.3, a server checks the client's certificate after the client's side of the handshake is done. If the server refuses
/// it, the first read fails with the alert.
///
/// # Errors
/// [`DialError`].
pub async fn dial(server: &str, route: Route, via: &Via, limit: Duration) -> Result<Dialled, DialError> {
    dial_from(None, server, route, via, limit).await
}

/// Like [`dial`], but binds the socket to the local address `source`.
///
/// The operating system chooses the local address instead if `source` is `None` or unspecified, if it belongs to another IP version
/// than the server's address, or if it is a loopback address and the server's address is not.
///
/// # Errors
/// [`DialError`].
pub async fn dial_from(
    source: Option<IpAddr>,
    server: &str,
    route: Route,
    via: &Via,
    limit: Duration,
) -> Result<Dialled, DialError> {
    follow(|| plan(route, via), source, server, limit).await
}

async fn follow(
    plan: impl FnOnce() -> Result<Plan, Cause>,
    source: Option<IpAddr>,
    server: &str,
    limit: Duration,
) -> Result<Dialled, DialError> {
    let mut step = Step::Resolve;
    let connects = connect(source, server, plan, &mut step);
    let cause = match timeout(limit, connects).await {
        Ok(Ok(dialled)) => return Ok(dialled),
        Ok(Err(cause)) => cause,
        Err(_) => Cause::TimedOut(limit),
    };
    Err(DialError { server: server.to_owned(), step, cause })
}

/// What a dial does after the TCP connection is established.
struct Plan {
    /// The type byte to send first, before any TLS handshake.
    first: Option<u8>,
    #[cfg(feature = "tls")]
    handshake: Option<HandshakePlan>,
}

#[cfg(feature = "tls")]
struct HandshakePlan {
    dial: Dial,
    /// The type byte to send after the handshake.
    inner: Option<u8>,
    /// The dial fails unless the handshake negotiates an ALPN name.
    is_named: bool,
}

fn plan(route: Route, via: &Via) -> Result<Plan, Cause> {
    let byte = preamble(route);
    let insecure = route == Route::RpcInsecure;
    let need = |byte: Option<u8>| byte.ok_or(Cause::NoWay("type byte"));
    #[cfg(feature = "tls")]
    let in_tls = |first, dial: &Dial, inner, is_named| Plan {
        first,
        handshake: Some(HandshakePlan { dial: dial.clone(), inner, is_named }),
    };
    Ok(match via {
        Via::Plain if insecure => return Err(Cause::NoWay("way without TLS")),
        Via::Plain => Plan {
            first: Some(need(byte)?),
            #[cfg(feature = "tls")]
            handshake: None,
        },
        #[cfg(feature = "tls")]
        Via::TypeByte(dial) if insecure => in_tls(byte, dial, None, false),
        #[cfg(feature = "tls")]
        Via::TypeByte(dial) => in_tls(Some(TLS_BYTE), dial, Some(need(byte)?), false),
        #[cfg(feature = "tls")]
        Via::Native(_) if row_of(route).is_none_or(|row| row.alpn.is_none()) => return Err(Cause::NoWay("ALPN name")),
        #[cfg(feature = "tls")]
        Via::Native(dial) => in_tls(None, dial, None, true),
    })
}

async fn connect(
    source: Option<IpAddr>,
    server: &str,
    plan: impl FnOnce() -> Result<Plan, Cause>,
    step: &mut Step,
) -> Result<Dialled, Cause> {
    let plan = plan()?;
    let addresses: Vec<SocketAddr> = lookup_host(server).await?.collect();
    *step = Step::Connect;
    if addresses.is_empty() {
        return Err(Cause::NoAddress);
    }
    let mut tcp = connect_from(source, addresses.as_slice()).await?;
    let peer = tcp.peer_addr()?;
    if let Some(byte) = plan.first {
        *step = Step::Preamble;
        tcp.write_all(&[byte]).await?;
    }
    #[cfg(feature = "tls")]
    if let Some(handshake) = plan.handshake {
        return Ok(Dialled::new(handshake.perform(tcp, step).await?, peer));
    }
    Ok(Dialled::new(Io::Plain(tcp), peer))
}

#[cfg(feature = "tls")]
impl HandshakePlan {
    async fn perform(self, tcp: TcpStream, step: &mut Step) -> Result<Io, Cause> {
        *step = Step::Handshake;
        let mut io = ClientTlsStream::connect(self.dial, tcp).await?;
        if self.is_named && io.state().alpn_protocol().is_none() {
            return Err(Cause::NoAlpn);
        }
        if let Some(byte) = self.inner {
            *step = Step::InnerByte;
            io.write_all(&[byte]).await?;
            io.flush().await?;
        }
        Ok(Io::Tls(io))
    }
}

impl Dialled {
    fn new(io: Io, peer: SocketAddr) -> Self {
        Self {
            io,
            peer,
            second_descriptor: None,
            #[cfg(feature = "tls")]
            reload_check: None,
        }
    }

    /// Returns the server address to which the connection was established.
    pub fn peer(&self) -> SocketAddr {
        self.peer
    }
}

#[cfg(feature = "tls")]
impl Dialled {
    /// Returns the TLS version, `1.2` or `1.3`; `None` without TLS.
    pub fn tls_version(&self) -> Option<&'static str> {
        self.session().map(tls::version)
    }

    /// Returns the agreed ALPN name.
    pub fn alpn(&self) -> Option<&[u8]> {
        self.session().and_then(CommonState::alpn_protocol)
    }

    /// Returns the server's certificate chain, the leaf first; empty without TLS.
    pub fn server_certificates(&self) -> &[CertificateDer<'static>] {
        self.session().and_then(CommonState::peer_certificates).unwrap_or_default()
    }

    fn session(&self) -> Option<&CommonState> {
        match &self.io {
            Io::Plain(_) => None,
            Io::Tls(io) => Some(io.state()),
        }
    }
}

impl AsyncRead for Dialled {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        #[cfg(feature = "tls")]
        self.reload_check.as_mut().map_or(Ok(()), |reloads| reloads.check_and_register(cx))?;
        match &mut self.io {
            Io::Plain(io) => Pin::new(io).poll_read(cx, buf),
            #[cfg(feature = "tls")]
            Io::Tls(io) => Pin::new(io).poll_read(cx, buf),
        }
    }
}

impl AsyncWrite for Dialled {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        #[cfg(feature = "tls")]
        self.reload_check.as_mut().map_or(Ok(()), |reloads| reloads.check())?;
        match &mut self.io {
            Io::Plain(io) => Pin::new(io).poll_write(cx, buf),
            #[cfg(feature = "tls")]
            Io::Tls(io) => Pin::new(io).poll_write(cx, buf),
        }
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        #[cfg(feature = "tls")]
        self.reload_check.as_mut().map_or(Ok(()), |reloads| reloads.check())?;
        match &mut self.io {
            Io::Plain(io) => Pin::new(io).poll_write_vectored(cx, parts),
            #[cfg(feature = "tls")]
            Io::Tls(io) => Pin::new(io).poll_write_vectored(cx, parts),
        }
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &mut self.io {
            Io::Plain(io) => Pin::new(io).poll_flush(cx),
            #[cfg(feature = "tls")]
            Io::Tls(io) => Pin::new(io).poll_flush(cx),
        }
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &mut self.io {
            Io::Plain(io) => Pin::new(io).poll_shutdown(cx),
            #[cfg(feature = "tls")]
            Io::Tls(io) => Pin::new(io).poll_shutdown(cx),
        }
    }
}
