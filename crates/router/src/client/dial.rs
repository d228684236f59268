//! Opens an RPC client's connections to its servers, with the protocol-selecting first byte and the TLS settings that were set on the
//! client's builder.
#[cfg(feature = "tls")]
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
#[cfg(feature = "tls")]
use proconsul_mux::rustls::{ClientConfig, pki_types::ServerName};
use proconsul_mux::{
    Match, Route,
    driver::dial::{Cause, DialError, Step},
    preamble,
};

use crate::{Dialler, Io};

/// The byte that starts TLS on Consul's server port.
#[cfg(feature = "tls")]
const CONSUL_TLS_BYTE: u8 = 3;

/// Dials a port on which the first byte of a connection selects the protocol. Any byte that the user has not set defaults to Consul's
/// value.
#[derive(Default)]
pub(super) struct PortDialler {
    pub(super) type_byte: Option<u8>,
    pub(super) tls_start: Option<TlsStart>,
    #[cfg(feature = "tls")]
    pub(super) tls: Option<(Arc<ClientConfig>, ServerName<'static>)>,
}

/// Whether the TLS handshake is the first thing on a connection, or follows one plaintext byte that tells a multi-protocol port to expect
/// TLS.
#[derive(Clone, Copy)]
#[cfg_attr(not(feature = "tls"), expect(dead_code, reason = "only the settings of TLS choose it"))]
pub(super) enum TlsStart {
    First,
    AfterByte(u8),
}

impl PortDialler {
    #[cfg(feature = "tls")]
    pub(super) fn has_tls(&self) -> bool {
        self.tls.is_some()
    }

    #[cfg(not(feature = "tls"))]
    pub(super) fn has_tls(&self) -> bool {
        false
    }
}

impl Dialler for PortDialler {
    fn dial<'a>(&'a self, server: &'a str, route: Route) -> BoxFuture<'a, Result<Box<dyn Io>, DialError>> {
        Box::pin(async move {
            let byte = match route {
                Route::RpcMulti => self.type_byte.or(preamble(route)),
                // The insecure route needs a special TLS handshake, which only `Transport` implements. So this dialler rejects the route.
                Route::RpcInsecure => None,
                _ => preamble(route),
            };
            let no_way =
                || DialError { server: server.to_owned(), step: Step::Preamble, cause: Cause::NoWay("type byte") };
            // No timeout is needed here, because `ConnectByName` applies the dial timeout.
            let dialler = proconsul_mux::Dialler::new(Match::Byte(byte.ok_or_else(no_way)?)).timeout(Duration::MAX);
            #[cfg(feature = "tls")]
            let dialler = match self.tls.clone() {
                Some((config, name)) => match self.tls_start.unwrap_or(TlsStart::AfterByte(CONSUL_TLS_BYTE)) {
                    TlsStart::First => dialler.tls(config, name),
                    TlsStart::AfterByte(byte) => dialler.tls(config, name).tls_after_byte(byte),
                },
                None => dialler,
            };
            Ok(Box::new(dialler.connect(server).await?) as Box<dyn Io>)
        })
    }
}
