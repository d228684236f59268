//! Dials Consul's server port, in plaintext or with TLS.
use std::fmt;

use futures_util::future::BoxFuture;
use proconsul_mux::{
    Route,
    driver::dial::{Cause, DialError, Step, Via, dial},
    internal::{InWords, row_of},
};
use proconsul_tls::{Outgoing, Tls};

use crate::{DIAL_TIMEOUT, Dialler, Io};

/// How to dial Consul's server port: in plaintext, with TLS after one plaintext byte that announces it, or with TLS from the start and the
/// protocol chosen by ALPN.
///
/// The certificates are read at every connection, so that reloaded files are used from the next one on.
#[derive(Clone)]
#[non_exhaustive]
pub enum Transport {
    /// Plaintext. The connection's first byte selects the protocol.
    Plain,
    /// TLS that starts after the plaintext type byte 3, as Consul's own agents use it.
    ///
    /// The TLS settings say what is verified. With `verify_server_hostname`, the certificate must belong to a server of this datacenter.
    TypeByte {
        /// CAs, and a client certificate if the servers demand one.
        tls: Tls,
        /// The servers' datacenter.
        datacenter: String,
    },
    /// TLS from the first byte, with ALPN selecting the protocol. Servers require a client certificate for this.
    Alpn {
        /// CAs, and a client certificate.
        tls: Tls,
        /// The servers' datacenter.
        datacenter: String,
    },
    /// Dials every connection in one fixed way, in plaintext or with one ready-made TLS configuration, whichever protocol the connection
    /// will carry.
    Via(Via),
}

impl Transport {
    /// Returns a transport that starts TLS after type byte 3, with these certificates.
    pub fn type_byte(tls: Tls, datacenter: impl Into<String>) -> Self {
        Self::TypeByte { tls, datacenter: datacenter.into() }
    }

    /// Returns a transport that uses TLS from the first byte and selects the protocol by ALPN, with these certificates.
    pub fn alpn(tls: Tls, datacenter: impl Into<String>) -> Self {
        Self::Alpn { tls, datacenter: datacenter.into() }
    }

    fn via(&self, route: Route) -> Result<Via, Cause> {
        let unusable = |error| Cause::Io(std::io::Error::other(error));
        let asked = match self {
            Self::Plain => return Ok(Via::Plain),
            Self::Via(via) => return Ok(via.clone()),
            Self::TypeByte { tls, datacenter } => tls.outgoing(Outgoing::TypeByte { dc: datacenter }),
            // The insecure route is for a client that is requesting its first certificate. ALPN requires a client certificate, so this
            // route can be reached only by its type byte, 7.
            Self::Alpn { tls, datacenter } if route == Route::RpcInsecure => {
                tls.outgoing(Outgoing::TypeByte { dc: datacenter })
            }
            Self::Alpn { tls, datacenter } => {
                let name = row_of(route).and_then(|row| row.alpn).ok_or(Cause::NoWay("ALPN name"))?;
                tls.outgoing(Outgoing::Alpn { name, dc: datacenter, node: "*" })
            }
        };
        let dial = asked.map_err(unusable)?.ok_or(Cause::NoWay("TLS here: verify_outgoing is off in the settings"))?;
        Ok(match self {
            Self::Alpn { .. } if route != Route::RpcInsecure => Via::Native(dial),
            _ => Via::TypeByte(dial),
        })
    }
}

impl Dialler for Transport {
    fn dial<'a>(&'a self, server: &'a str, route: Route) -> BoxFuture<'a, Result<Box<dyn Io>, DialError>> {
        Box::pin(async move {
            let failed = |cause| DialError { server: server.to_owned(), step: Step::Handshake, cause };
            let via = self.via(route).map_err(failed)?;
            // This timeout is only a backstop. The caller applies a shorter timeout.
            let dialled = dial(server, route, &via, DIAL_TIMEOUT * 6).await?;
            Ok(Box::new(InWords(dialled)) as Box<dyn Io>)
        })
    }
}

impl fmt::Debug for Transport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Plain => "Plain",
            Self::TypeByte { .. } => "TypeByte",
            Self::Alpn { .. } => "Alpn",
            Self::Via(_) => "Via",
        })
    }
}
