//! Opens connections to servers, with or without TLS, over TCP, a Unix socket, an HTTP proxy or a user-supplied connector (a *tunnel*).
//!
//! A net/rpc connection begins with Consul's *type byte*, a single byte that tells the server which protocol follows. A gRPC connection
//! begins like any other gRPC client's connection, so that any gRPC server can be called.
mod consul_port; // plaintext gRPC on the server port of HashiCorp's Consul
#[cfg(feature = "http-proxy")]
pub(super) mod proxy; // tunnels through an HTTP proxy
#[cfg(feature = "tls")]
mod verified; // periodically verifies the servers of open TLS connections again

use std::{
    io,
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use futures_util::future::BoxFuture;
#[cfg(feature = "tls")]
use proconsul_mux::internal::DialledExt as _;
use proconsul_mux::{
    Route,
    driver::dial::{Cause, DialError, Step, Via, dial_from},
    internal::{connect_from, is_peer_alert},
    preamble,
};
use proconsul_router::{Io, Peer, internal::SERVICE_DIAL_TIMEOUT};
use tokio::{io::AsyncWriteExt, net::ToSocketAddrs, time::timeout};
#[cfg(feature = "tls")]
use {
    proconsul_mux::internal::{H2, InWords, TLS_BYTE, connect_tls, row_of},
    tokio_rustls::rustls,
};

use self::consul_port::{ConsulFallback, FailedProbes};
use super::target::{Scheme, Target};

/// The `io::ErrorKind` that marks a handshake error in which the client has rejected the server's certificate.
const WRONG_CERTIFICATE: io::ErrorKind = io::ErrorKind::InvalidInput;

/// A user-supplied connector. It opens a byte stream to a server, and must not write anything to that stream.
pub(super) type Tunnel =
    Box<dyn Fn(Target<'_>, SocketAddr, Route) -> BoxFuture<'static, io::Result<Box<dyn Io>>> + Send + Sync>;

/// A callback that returns the connect timeout for a particular address, or `None` to use the client's general connect timeout.
pub(super) type TimeoutOf = Box<dyn Fn(SocketAddr) -> Option<Duration> + Send + Sync>;

/// Makes the connections of a client.
pub(super) struct Dialler {
    /// If set, this connector opens the connections instead of TCP.
    pub(super) tunnel: Option<Tunnel>,
    #[cfg(feature = "http-proxy")]
    pub(super) proxy: Option<proxy::Proxy>,
    #[cfg(feature = "tls")]
    pub(super) tls: Option<crate::certificates::ClientTls>,
    #[cfg(feature = "tls")]
    verified: verified::VerifiedServers,
    pub(super) source: Option<IpAddr>,
    pub(super) timeout: Duration,
    pub(super) timeout_of: Option<TimeoutOf>,
    /// Sets the options of a gRPC connection's socket.
    pub(super) configure_tcp: fn(&tokio::net::TcpStream) -> io::Result<()>,
    failed_probes: FailedProbes,
}

impl Default for Dialler {
    fn default() -> Self {
        Self {
            tunnel: None,
            #[cfg(feature = "http-proxy")]
            proxy: None,
            #[cfg(feature = "tls")]
            tls: None,
            #[cfg(feature = "tls")]
            verified: Default::default(),
            source: None,
            timeout: SERVICE_DIAL_TIMEOUT,
            timeout_of: None,
            configure_tcp: |tcp| proconsul_mux::internal::configure_tcp(tcp),
            failed_probes: FailedProbes::default(),
        }
    }
}

impl Dialler {
    pub(super) fn has_tls(&self) -> bool {
        #[cfg(feature = "tls")]
        return self.tls.is_some();
        #[cfg(not(feature = "tls"))]
        false
    }

    /// Returns true if the client itself must resolve the name of `server`, and false if a user-supplied connector or a proxy resolves it.
    #[cfg_attr(not(feature = "http-proxy"), expect(unused_variables, reason = "only a proxy has exceptions"))]
    pub(super) fn looks_up(&self, server: &str) -> bool {
        #[cfg(feature = "http-proxy")]
        if let (Some(proxy), Ok(target)) = (&self.proxy, Target::parse(server)) {
            return matches!(proxy.of(target), Ok(None));
        }
        self.tunnel.is_none()
    }

    /// Returns the address of the proxy through which this server is reached.
    #[cfg(feature = "http-proxy")]
    pub(super) fn proxy_of(&self, server: &Peer) -> Option<String> {
        let proxy = self.proxy.as_ref()?.of(Target::of_name(&server.name).ok()?).ok()??;
        Some(proxy::address_of(&proxy))
    }

    pub(super) async fn open(self: &Arc<Self>, to: &Peer, route: Route) -> Result<Box<dyn Io>, DialError> {
        let mut step = Step::Connect;
        let limit =
            self.timeout_of.as_ref().and_then(|of| of(to.address)).map_or(self.timeout, |it| it.min(self.timeout));
        let opened = timeout(limit, self.connect(to, route, &mut step)).await;
        let opened = opened.unwrap_or(Err(Cause::TimedOut(limit)));
        #[cfg(feature = "tls")]
        let opened = opened.map_err(|cause| if step == Step::Handshake { with_remedy(cause, route) } else { cause });
        opened.map_err(|cause| DialError { server: to.name.to_string(), step, cause })
    }

    async fn connect(self: &Arc<Self>, to: &Peer, route: Route, step: &mut Step) -> Result<Box<dyn Io>, Cause> {
        let target = Target::of_name(&to.name)?;
        let is_grpc = route == Route::InternalGrpc;
        let tunnel = self.open_tunnel(target, to.address, route).await?;
        let is_direct = tunnel.is_none();
        let mut io = match (tunnel, target.scheme) {
            (Some(tunnel), _) => tunnel,
            (None, Scheme::Unix) => connect_unix(target.place).await?,
            _ if is_grpc => Box::new(self.connect_tcp(to.address).await?),
            _ => return self.netrpc_over_tcp(to, target, route, step).await,
        };
        #[cfg(feature = "tls")]
        if let Some(tls) = &self.tls {
            *step = Step::Handshake;
            // Consul's server port does not accept `h2`, and selects gRPC by a Consul-specific ALPN name. Offer both names, unless the
            // target has a scheme such as `https://`.
            let consuls_name = row_of(route).and_then(|row| row.alpn).filter(|_| target.scheme == Scheme::None);
            let alpn: Vec<_> = [H2].into_iter().chain(consuls_name).filter(|_| is_grpc).collect();
            let dial = tls.dial(target.host(), to.address, target.scheme == Scheme::Https, &alpn)?;
            io.write_all((!is_grpc).then_some(TLS_BYTE).as_slice()).await?;
            let name = dial.name.clone();
            let (encrypted, handshake) = connect_tls(dial, io).await?;
            self.verified.add(to, name, handshake);
            io = Box::new(InWords(encrypted));
        }
        if !is_grpc {
            *step = Step::Preamble;
            io.write_all(preamble(route).as_slice()).await?;
        } else if target.scheme == Scheme::None && !self.has_tls() && is_direct {
            // The server might be HashiCorp's Consul, which needs a type byte before plaintext gRPC. The wrapper detects that case, and
            // reconnects with the type byte.
            io = Box::new(ConsulFallback::new(io, Arc::clone(self), to.address));
        }
        Ok(io)
    }

    /// Opens a stream to a server through the HTTP proxy or the user-supplied connector. Returns `None` if neither applies, so that the
    /// caller connects directly.
    async fn open_tunnel(
        &self,
        target: Target<'_>,
        address: SocketAddr,
        route: Route,
    ) -> io::Result<Option<Box<dyn Io>>> {
        #[cfg(feature = "http-proxy")]
        if let Some(proxy) = self.proxy.as_ref().map(|proxy| proxy.of(target)).transpose()?.flatten() {
            // If the proxy resolves the server's name, `address` is only a placeholder with an unspecified IP address, so send the name.
            let server = if address.ip().is_unspecified() { target.host_and_port() } else { address.to_string() };
            return Box::pin(self.through_proxy(&proxy, &server)).await.map(Some);
        }
        match &self.tunnel {
            Some(tunnel) => tunnel(target, address, route).await.map(Some),
            None => Ok(None),
        }
    }

    async fn connect_tcp(&self, address: impl ToSocketAddrs) -> io::Result<tokio::net::TcpStream> {
        let tcp = connect_from(self.source, address).await?;
        (self.configure_tcp)(&tcp)?;
        Ok(tcp)
    }

    /// Opens a net/rpc connection over TCP, with the same dial routine that Consul agents and servers use in this workspace.
    #[cfg_attr(not(feature = "tls"), expect(unused_variables, reason = "only TLS needs the target"))]
    async fn netrpc_over_tcp(
        &self,
        to: &Peer,
        target: Target<'_>,
        route: Route,
        step: &mut Step,
    ) -> Result<Box<dyn Io>, Cause> {
        let address = to.address.to_string();
        let failed = |error: DialError| {
            *step = error.step;
            error.cause
        };
        #[cfg(feature = "tls")]
        if let Some(tls) = &self.tls {
            let dial = tls.dial(target.host(), to.address, target.scheme == Scheme::Https, &[])?;
            let (name, via) = (dial.name.clone(), Via::TypeByte(dial));
            let dialled = dial_from(self.source, &address, route, &via, self.timeout).await.map_err(failed)?;
            self.verified.add(to, name, dialled.verified_server());
            return Ok(Box::new(InWords(dialled)));
        }
        Ok(Box::new(dial_from(self.source, &address, route, &Via::Plain, self.timeout).await.map_err(failed)?))
    }
}

async fn connect_unix(path: &str) -> io::Result<Box<dyn Io>> {
    #[cfg(unix)]
    return Ok(Box::new(tokio::net::UnixStream::connect(path).await?));
    #[cfg(not(unix))]
    Err(io::Error::other(format!("this platform has no Unix sockets such as {path}")))
}

/// Returns true if a dial has failed because one side does not accept the other's certificate.
pub(super) fn is_wrong_certificate(step: Step, error: &io::Error) -> bool {
    #[cfg(feature = "tls")]
    if let Some(rustls::Error::InvalidCertificate(_)) = proconsul_tls::internal::tls_error(error) {
        return true;
    }
    // A TLS alert counts only after the handshake. During the handshake, an alert may instead come from a server that did not understand
    // net/rpc's type byte.
    if step == Step::Handshake { error.kind() == WRONG_CERTIFICATE } else { is_peer_alert(error) }
}

/// Appends advice to the error of a failed TLS handshake, such as which builder method or setting is likely to fix it.
#[cfg(feature = "tls")]
fn with_remedy(cause: Cause, route: Route) -> Cause {
    use rustls::{
        CertificateError::{NotValidForName, NotValidForNameContext, UnknownIssuer},
        Error,
    };
    let Cause::Io(error) = &cause else { return cause };
    let tls_error = proconsul_tls::internal::tls_error(error);
    let remedy = match tls_error {
        Some(Error::InvalidCertificate(NotValidForName | NotValidForNameContext { .. })) => {
            "if this is the right server, pass one of its names to `Certificates::domain_name`"
        }
        Some(Error::InvalidCertificate(UnknownIssuer)) => {
            "pass the server's CA to `Certificates::ca_file` or `from_files`"
        }
        // The connection failed without a TLS error. Both a server at its connection limit and a plaintext server that rejects the first
        // byte simply close the connection.
        None => {
            "the server may have no room for another connection: check its `connections_max` and `connections_per_client`; \
             if the server has no TLS, use neither `tls` nor https://"
        }
        Some(Error::InvalidMessage(_)) => "if the server has no TLS, use neither `tls` nor https://",
        Some(_) => return cause,
    };
    // A net/rpc client sends a type byte before the TLS handshake. A listener that is built directly on `proconsul-mux` must be configured
    // to expect that byte.
    let of_port = "; a `Port` of proconsul-mux needs `tls_after_byte(3)`";
    let of_port = if tls_error.is_none() && route != Route::InternalGrpc { of_port } else { "" };
    let is_certificate = matches!(tls_error, Some(Error::InvalidCertificate(_)));
    let kind = if is_certificate { WRONG_CERTIFICATE } else { io::ErrorKind::Other };
    io::Error::new(kind, format!("{cause} ({remedy}{of_port})")).into()
}
