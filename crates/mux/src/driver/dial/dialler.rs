//! Dials a route of a [`Port`](crate::Port).
use std::{fmt::Display, time::Duration};

#[cfg(feature = "tls")]
use {
    super::HandshakePlan,
    proconsul_tls::Dial,
    std::sync::Arc,
    tokio_rustls::rustls::{ClientConfig, pki_types::ServerName},
};

use super::{Cause, DialError, Io, Plan, SERVICE_DIAL_TIMEOUT, follow};
use crate::{Connection, Match};

/// Connects to a route of a [`Port`](crate::Port), or of a server such as Consul or Nomad.
///
/// ```no_run
/// use proconsul_mux::{Dialler, Match, rustls::ClientConfig};
///
/// # async fn example(config: ClientConfig) -> Result<(), Box<dyn std::error::Error>> {
/// let in_clear = Dialler::new(Match::Byte(1)).connect("localhost:7000").await?;
/// let dialler = Dialler::new(Match::Alpn("acme/echo")).tls(config, "localhost".try_into()?);
/// let over_tls = dialler.connect("localhost:7000").await?;
/// # Ok(()) }
/// ```
#[derive(Clone, Debug)]
#[must_use]
pub struct Dialler {
    route: Match,
    timeout: Duration,
    #[cfg(feature = "tls")]
    tls: Option<Dial>,
    #[cfg(feature = "tls")]
    tls_byte: Option<u8>,
}

impl Dialler {
    /// Creates a dialler for one of the protocols on a shared port. `route` says how to select it, such as by a first byte or an ALPN name.
    /// It connects in plaintext unless you also call `tls`.
    pub fn new(route: Match) -> Self {
        Self {
            route,
            timeout: SERVICE_DIAL_TIMEOUT,
            #[cfg(feature = "tls")]
            tls: None,
            #[cfg(feature = "tls")]
            tls_byte: None,
        }
    }

    /// Uses TLS, and expects a certificate for `server_name`. The route's ALPN name replaces the names in `config`. A type
    /// byte is written inside TLS.
    #[cfg(feature = "tls")]
    pub fn tls(self, config: impl Into<Arc<ClientConfig>>, server_name: ServerName<'static>) -> Self {
        let mut config = config.into();
        Arc::make_mut(&mut config).alpn_protocols = self.route.alpn().into_iter().map(Vec::from).collect();
        Self { tls: Some(Dial { config, name: server_name }), ..self }
    }

    /// Writes this type byte before the handshake of [`tls`](Self::tls): 3 for Consul, and 4 for Nomad.
    /// Without `tls`, the dial fails.
    #[cfg(feature = "tls")]
    pub fn tls_after_byte(self, byte: u8) -> Self {
        Self { tls_byte: Some(byte), ..self }
    }

    /// Sets the total timeout for resolving the name, connecting, and the TLS handshake. The default is 20 s.
    pub fn timeout(self, timeout: Duration) -> Self {
        Self { timeout, ..self }
    }

    /// Connects to `server`, which is a socket address or `host:port`. If the name has several addresses, they are tried with Happy
    /// Eyeballs, as [`dial`](super::dial) describes.
    ///
    /// # Errors
    /// The step that has failed, with its cause. If the server refuses the type byte, or with TLS 1.3 the client's
    /// certificate, only the first read shows that.
    pub async fn connect(&self, server: impl Display) -> Result<Connection, DialError> {
        let server = server.to_string();
        let mut dialled = follow(|| self.plan(), None, &server, self.timeout).await?;
        let (local, is_tls) = match &mut dialled.io {
            Io::Plain(tcp) => (tcp.local_addr(), false),
            #[cfg(feature = "tls")]
            Io::Tls(io) => (io.socket_mut().local_addr(), true),
        };
        Ok(Connection::dialled(dialled, local.ok(), is_tls))
    }

    fn plan(&self) -> Result<Plan, Cause> {
        const NEEDS_TLS: &str = "way without TLS: call `Dialler::tls`";
        let byte = if let Match::Byte(byte) = self.route { Some(byte) } else { None };
        let is_named = matches!(self.route, Match::Alpn(_));
        #[cfg(feature = "tls")]
        match (&self.tls, self.tls_byte) {
            (None, None) => {}
            (None, Some(_)) => return Err(Cause::NoWay(NEEDS_TLS)),
            (Some(_), Some(_)) if is_named => return Err(Cause::NoWay("type byte, which `tls_after_byte` needs")),
            (Some(_), _) if !self.route.is_valid() => return Err(Cause::NoWay("ALPN name of 1 to 255 bytes")),
            (Some(dial), first) => {
                return Ok(Plan {
                    first,
                    handshake: Some(HandshakePlan { dial: dial.clone(), inner: byte, is_named }),
                });
            }
        }
        if is_named {
            return Err(Cause::NoWay(NEEDS_TLS));
        }
        Ok(Plan {
            first: byte,
            #[cfg(feature = "tls")]
            handshake: None,
        })
    }
}
