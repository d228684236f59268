//! Builds the rustls server configurations, one for each kind of incoming connection.
use std::sync::Arc;

use rustls::{
    ServerConfig,
    crypto::CryptoProvider,
    server::{NoServerSessionStorage, ProducesTickets},
    sign::{CertifiedKey, SingleCertAndKey},
};

use crate::{MinVersion, error::Fault, error_text::in_words, pool::Pool, provider, verify::ClientVerifier};

/// Kinds of incoming connections, each with its own rustls configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Incoming {
    /// TLS after the type byte 3 on the server port: a client certificate is demanded if `verify_incoming`, and otherwise not asked for.
    TypeByte,
    /// TLS for callers that have no certificate yet, which they select by sending the byte 7 first on the server port. A client certificate
    /// is never asked for.
    Insecure,
    /// TLS that starts directly with a ClientHello on the server port, and selects its protocol by ALPN: a client certificate is always
    /// demanded.
    ///
    /// A client without ALPN names completes the handshake; the port refuses it afterwards.
    Alpn,
    /// The external gRPC port: a client certificate is demanded if `verify_incoming` of `tls.grpc`.
    ///
    /// The ALPN name is `h2`, without which current gRPC clients refuse a server; Consul itself negotiates no ALPN protocol there.
    Grpc,
}

impl Incoming {
    /// All kinds.
    pub const ALL: [Self; 4] = [Self::TypeByte, Self::Insecure, Self::Alpn, Self::Grpc];
}

/// The ALPN name of gRPC, which is HTTP/2's.
pub(crate) const GRPC_ALPN: &str = "h2";

/// Number of session tickets that a client gets after a TLS 1.3 handshake. Go's servers send the same number.
pub(crate) const TICKETS: usize = 1;

/// Builds the rustls configuration of one kind of incoming connection.
///
/// Sessions are resumed only where no client is verified. Each such configuration has its own keys for session tickets, so its
/// sessions are valid nowhere else.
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
        Some(pool) => builder.with_client_cert_verifier(ClientVerifier::shared(pool, admits_anonymous_clients)),
        None => builder.with_no_client_auth(),
    };
    let mut config = builder.with_cert_resolver(Arc::new(SingleCertAndKey::from(certificate.clone())));
    config.alpn_protocols = alpn.iter().map(|name| name.as_bytes().to_vec()).collect();
    decline_expired_sessions(&mut config);
    if client_cas.is_none() {
        config.ticketer = provider::ticketer().map_err(refused)?;
        config.send_tls13_tickets = TICKETS;
    }
    Ok(Arc::new(config))
}

/// Turns off the session tickets and the session cache of `config`, so that every connection has a full handshake.
///
/// rustls verifies no certificate when it resumes a session, and each resumption gives the client a new ticket. So a client could
/// stay in for ever with a certificate that has expired. Closing such a connection after its handshake would not help: the client
/// would offer its next ticket again, and never present its renewed certificate.
///
/// Call it for a configuration of your own that verifies clients, on your own listener. The configurations of [`Tls`](crate::Tls)
/// do not need it. A `Port` of `proconsul-mux` and a server of `proconsul-rpc` call this function themselves.
pub fn decline_expired_sessions(config: &mut ServerConfig) {
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.ticketer = Arc::new(NoTickets);
    config.send_tls13_tickets = 0;
}

/// Issues no session ticket, and accepts none.
#[derive(Debug)]
struct NoTickets;

impl ProducesTickets for NoTickets {
    fn enabled(&self) -> bool {
        false
    }

    fn lifetime(&self) -> u32 {
        0
    }

    fn encrypt(&self, _session: &[u8]) -> Option<Vec<u8>> {
        None
    }

    fn decrypt(&self, _ticket: &[u8]) -> Option<Vec<u8>> {
        None
    }
}
