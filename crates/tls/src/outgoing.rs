//! Builds the rustls client configurations for outgoing connections to servers.
use std::sync::Arc;

use rustls::{
    ClientConfig,
    client::Resumption,
    crypto::CryptoProvider,
    sign::{CertifiedKey, SingleCertAndKey},
};
use rustls_pki_types::ServerName;

use crate::{
    MinVersion,
    error::{DialError, Fault},
    error_text::in_words,
    internal::names,
    pool::Pool,
    provider,
    verify::ServerVerifier,
};

/// Target of a dial.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outgoing<'a> {
    /// A server of a datacenter. The TLS handshake follows the type byte 3, which selects TLS on Consul's server port.
    TypeByte {
        /// The datacenter of the server to dial.
        dc: &'a str,
    },
    /// A specific server, dialled with TLS from the first byte. The ALPN name selects the protocol on its server port.
    Alpn {
        /// The ALPN protocol name.
        name: &'a str,
        /// The server's datacenter.
        dc: &'a str,
        /// The server's node, or `*` for any server of the datacenter.
        node: &'a str,
    },
}

/// Configuration and server name for a dial.
#[derive(Clone, Debug)]
pub struct Dial {
    /// Verifies the peer as the settings require, and has this side's certificate if there is one.
    pub config: Arc<ClientConfig>,
    /// Server name to pass to rustls. It is sent and checked only if the settings require it.
    pub name: ServerName<'static>,
}

/// Creates a client configuration that encrypts, but does not verify the server.
///
/// It is for the first request of a client agent with `auto_encrypt` and no CA. That agent learns the CAs from the
/// reply.
///
/// # Errors
/// The crypto provider does not support the protocol versions.
pub fn unverified_dial(min: MinVersion, server: std::net::IpAddr) -> Result<Dial, rustls::Error> {
    let config = ClientConfig::builder_with_provider(Arc::clone(provider()))
        .with_protocol_versions(provider::versions(min))?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(ServerVerifier::AcceptAny))
        .with_no_client_auth();
    Ok(Dial { config: Arc::new(config), name: ServerName::IpAddress(server.into()) })
}

/// The rustls client configurations that were built from one version of the settings and files.
#[derive(Debug)]
pub(crate) struct Dials {
    pub(crate) provider: Arc<CryptoProvider>,
    /// The client configuration for connections that select TLS by sending the byte 3 before the handshake. Set if `verify_outgoing` is on.
    type_byte: Option<Arc<ClientConfig>>,
    /// The template for connections that start with TLS and select their protocol by ALPN. Its ALPN list is empty, and is filled in on a
    /// copy. Set if there are CAs and a certificate.
    alpn: Option<Arc<ClientConfig>>,
    /// A copy of `alpn` for each protocol name that the server port offers.
    by_name: Vec<(&'static str, Arc<ClientConfig>)>,
}

/// The certificate, CAs and TLS settings from which the rustls client configurations, [`Dials`], are built.
pub(crate) struct Parts<'a> {
    pub(crate) provider: &'a Arc<CryptoProvider>,
    pub(crate) min: MinVersion,
    pub(crate) certificate: Option<&'a Arc<CertifiedKey>>,
    pub(crate) pool: Option<&'a Pool>,
    pub(crate) verify_outgoing: bool,
    pub(crate) verify_server_hostname: bool,
    pub(crate) capable: bool,
    pub(crate) alpn: &'a [&'static str],
}

impl Dials {
    pub(crate) fn new(parts: &Parts<'_>) -> Result<Self, Fault> {
        let type_byte = match parts.pool {
            Some(pool) if parts.verify_outgoing => Some(Arc::new(config(parts, pool, parts.verify_server_hostname)?)),
            _ => None,
        };
        let alpn = match parts.pool {
            Some(pool) if parts.capable => Some(Arc::new(config(parts, pool, true)?)),
            _ => None,
        };
        let by_name = match &alpn {
            Some(config) => parts.alpn.iter().map(|name| (*name, named(config, name))).collect(),
            None => Vec::new(),
        };
        Ok(Self { provider: Arc::clone(parts.provider), type_byte, alpn, by_name })
    }

    /// Returns the configuration to dial `to`, or `None` for a dial without TLS.
    pub(crate) fn to(&self, to: Outgoing<'_>, domain: &str) -> Result<Option<Dial>, DialError> {
        match to {
            Outgoing::TypeByte { dc } => {
                let Some(config) = &self.type_byte else { return Ok(None) };
                Ok(Some(Dial { config: config.clone(), name: name(names::server_name(dc, domain))? }))
            }
            Outgoing::Alpn { dc: "", .. } => Err(DialError::NoDatacenter),
            Outgoing::Alpn { node: "", .. } => Err(DialError::NoNode),
            Outgoing::Alpn { name: "", .. } => Err(DialError::NoProtocol),
            Outgoing::Alpn { name: route, dc, node } => {
                let base = self.alpn.as_ref().ok_or(DialError::NotCapable)?;
                let known = self.by_name.iter().find(|(name, _)| *name == route);
                let config = known.map_or_else(|| named(base, route), |(_, config)| config.clone());
                Ok(Some(Dial { config, name: name(names::node_server_name(node, dc, domain))? }))
            }
        }
    }
}

fn name(name: String) -> Result<ServerName<'static>, DialError> {
    ServerName::try_from(name.clone()).map_err(|_| DialError::Name(name))
}

fn named(config: &Arc<ClientConfig>, route: &str) -> Arc<ClientConfig> {
    let mut config = ClientConfig::clone(config);
    config.alpn_protocols = vec![route.as_bytes().to_vec()];
    Arc::new(config)
}

/// Builds a dial's configuration. Sessions are not resumed, so that a server's certificate is checked on every dial, as in
/// Consul. Connections are pooled, so dials are few.
fn config(parts: &Parts<'_>, pool: &Pool, by_name: bool) -> Result<ClientConfig, Fault> {
    let verifier =
        if by_name { ServerVerifier::ChainAndName(pool.clone()) } else { ServerVerifier::Chain(pool.clone()) };
    let builder = ClientConfig::builder_with_provider(parts.provider.clone())
        .with_protocol_versions(provider::versions(parts.min))
        .map_err(|error| Fault::Provider(in_words(&error)))?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier));
    let mut config = match parts.certificate {
        Some(certificate) => builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(certificate.clone()))),
        None => builder.with_no_client_auth(),
    };
    config.enable_sni = by_name;
    config.resumption = Resumption::disabled();
    Ok(config)
}
