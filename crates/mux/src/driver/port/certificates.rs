//! The TLS configuration of a [`Port`](super::Port): fixed, or one that follows reloads.
use std::sync::Arc;

use proconsul_tls::{Incoming, Tls};
use tokio_rustls::rustls::ServerConfig;

use super::{RouteTable, table::HTTP_NAMES};
use crate::driver::tls::servable;

/// What [`Port::tls`](super::Port::tls) takes: a [`ServerConfig`], also in an `Arc`, or a [`Tls`].
///
/// With a `Tls`, each handshake uses the current certificates and policy of `internal_rpc`, whose `verify_incoming` decides whether
/// clients need certificates. An explicit reload also closes the open connections that the new settings would reject.
///
/// ```no_run
/// use proconsul_mux::{Port, tls::{Policy, Settings, Tls, watch}};
///
/// # fn example(listener: tokio::net::TcpListener) -> Result<(), Box<dyn std::error::Error>> {
/// let internal_rpc = Policy { cert_file: Some("chain.pem".into()), key_file: Some("key.pem".into()), ..Policy::default() };
/// let tls = Tls::load(Settings { internal_rpc, ..Settings::default() })?;
/// tokio::spawn(watch::watch(tls.clone(), watch::EVERY));
/// let port = Port::new(listener).tls(tls);
/// # Ok(()) }
/// ```
#[derive(Clone, Debug)]
pub struct PortTls(TlsSource);

#[derive(Clone, Debug)]
enum TlsSource {
    Fixed(Arc<ServerConfig>),
    Reloadable(Tls),
}

impl From<ServerConfig> for PortTls {
    fn from(config: ServerConfig) -> Self {
        Self(TlsSource::Fixed(Arc::new(servable(config))))
    }
}

impl From<Arc<ServerConfig>> for PortTls {
    fn from(config: Arc<ServerConfig>) -> Self {
        Arc::unwrap_or_clone(config).into()
    }
}

impl From<Tls> for PortTls {
    fn from(tls: Tls) -> Self {
        Self(TlsSource::Reloadable(tls))
    }
}

impl PortTls {
    pub(super) fn reloadable(&self) -> Option<Tls> {
        if let TlsSource::Reloadable(tls) = &self.0 { Some(tls.clone()) } else { None }
    }

    /// Returns the rustls configuration for a handshake, with the ALPN names of `routes` added. Returns `None` if the server has no
    /// certificate.
    pub(super) fn config(&self, routes: &RouteTable) -> Option<Arc<ServerConfig>> {
        let mut config = match &self.0 {
            TlsSource::Fixed(config) => Arc::clone(config),
            TlsSource::Reloadable(tls) => tls.incoming(Incoming::TypeByte)?,
        };
        let names = &mut Arc::make_mut(&mut config).alpn_protocols;
        // Replace the configuration's ALPN names for HTTP. The protocols registered on this port (`routes`) decide which HTTP versions are
        // offered, and in which order.
        names.retain(|name| !HTTP_NAMES.iter().any(|http| http.as_bytes() == name));
        names.extend(routes.alpn_names().map(Vec::from));
        Some(config)
    }
}
