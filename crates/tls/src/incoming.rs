//! rustls configurations of listeners.
use std::sync::Arc;

use rustls::{
    ServerConfig,
    crypto::CryptoProvider,
    server::NoServerSessionStorage,
    sign::{CertifiedKey, SingleCertAndKey},
};

use crate::{MinVersion, error::Fault, error_text::in_words, pool::Pool, provider, resumed, verify::Clients};

/// Kinds of incoming connections, each with its own rustls configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Incoming {
    /// Byte 3 of the server port: a client certificate is demanded if `verify_incoming`, and otherwise not asked for.
    TypeByte,
    /// Byte 7 of the server port: a client certificate is never asked for.
    Insecure,
    /// A ClientHello on the server port: a client certificate is always demanded. A client without ALPN names completes the
    /// handshake; the port refuses it afterwards.
    Alpn,
    /// The external gRPC port: a client certificate is demanded if `verify_incoming` of `tls.grpc`. The ALPN name is
    /// `h2`, without which current gRPC clients refuse a server; Consul agrees on none.
    Grpc,
}

impl Incoming {
    /// All kinds.
    pub const ALL: [Self; 4] = [Self::TypeByte, Self::Insecure, Self::Alpn, Self::Grpc];
}

/// The ALPN name of gRPC, which is HTTP/2's.
pub(crate) const GRPC_ALPN: &str = "h2";

/// Number of tickets that a client gets after a TLS 1.3 handshake; Go's number.
pub(crate) const TICKETS: usize = 1;

/// Builds the rustls configuration of one kind of incoming connection.
///
/// Each configuration has its own keys for session tickets. So a session that began without a client certificate cannot be
/// resumed where one is demanded, and no session outlives the CAs that it was checked against.
pub(crate) fn config(
    provider: Arc<CryptoProvider>,
    min: MinVersion,
    certificate: &Arc<CertifiedKey>,
    client_cas: Option<&Pool>,
    admits_anonymous_clients: bool,
    alpn: &[&'static str],
) -> Result<Arc<ServerConfig>, Fault> {
    let refused = |error: rustls::Error| Fault::Provider(in_words(&error));
    let builder = ServerConfig::builder_with_provider(provider)
        .with_protocol_versions(provider::versions(min))
        .map_err(refused)?;
    let builder = match client_cas {
        Some(pool) => builder.with_client_cert_verifier(Clients::shared(pool, admits_anonymous_clients)),
        None => builder.with_no_client_auth(),
    };
    let mut config = builder.with_cert_resolver(Arc::new(SingleCertAndKey::from(certificate.clone())));
    config.alpn_protocols = alpn.iter().map(|name| name.as_bytes().to_vec()).collect();
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.ticketer = provider::ticketer().map_err(refused)?;
    config.send_tls13_tickets = TICKETS;
    if let Some(pool) = client_cas {
        resumed::verify_sessions(&mut config, pool.clone());
    }
    Ok(Arc::new(config))
}
