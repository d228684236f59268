//! Shared TLS configurations.
//!
//! Sessions are never resumed, so that every run of a check verifies the target's certificate.
use std::{io, sync::Arc};

use parking_lot::Mutex;
use proconsul_tls::{Pool, ServerVerifier, io_in_words, provider, tls_error};
use rustls::{CertificateError, ClientConfig, Error, client::Resumption, pki_types::ServerName};
use tokio::{net::TcpStream, sync::OnceCell};
use tokio_rustls::{TlsConnector, client::TlsStream};

use super::go_error_text;
use crate::host::AgentTls;

/// The CAs of the operating system, read when the first certificate is verified; `None` if it has none.
static SYSTEM_ROOTS: OnceCell<Option<Pool>> = OnceCell::const_new();

/// Protocols that a handshake offers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Alpn {
    None,
    H2,
    H2OrHttp1,
}

/// TLS options of a check or a handler.
#[derive(Clone, Debug, Default)]
pub(crate) struct TlsOptions {
    pub(crate) skip_verify: bool,
    /// Name to send and to verify. If it is empty, the host of the target is used.
    pub(crate) server_name: String,
}

/// Makes TLS connections with configurations that are built at their first use.
pub(crate) struct TlsClient {
    /// Returns the agent's current certificates, or `None` for the system's CAs and no client certificate.
    agent_tls: Box<dyn Fn() -> Option<AgentTls> + Send + Sync>,
    cache: Mutex<ConfigCache>,
}

#[derive(Default)]
struct ConfigCache {
    source: AgentTls,
    /// At most one for each pair of `skip_verify` and protocols.
    configs: Vec<((bool, Alpn), Arc<ClientConfig>)>,
}

impl TlsClient {
    pub(crate) fn new(agent_tls: impl Fn() -> Option<AgentTls> + Send + Sync + 'static) -> Self {
        Self { agent_tls: Box::new(agent_tls), cache: Mutex::default() }
    }

    pub(crate) async fn handshake(
        &self,
        stream: TcpStream,
        host: &str,
        options: &TlsOptions,
        alpn: Alpn,
    ) -> Result<TlsStream<TcpStream>, String> {
        let name =
            [options.server_name.as_str(), host].into_iter().find(|name| !name.is_empty()).unwrap_or("localhost");
        let name = ServerName::try_from(name.to_owned()).map_err(|_| format!("tls: invalid server name {name:?}"))?;
        let config = self.config(options.skip_verify, alpn).await?;
        // The handshake and the request are separate small writes.
        let _ = stream.set_nodelay(true);
        Box::pin(TlsConnector::from(config).connect(name, stream)).await.map_err(|error| handshake_error_text(&error))
    }

    async fn config(&self, skip_verify: bool, alpn: Alpn) -> Result<Arc<ClientConfig>, String> {
        let source = (self.agent_tls)().unwrap_or_default();
        let system_roots = match skip_verify || !source.ca_pems.is_empty() {
            true => None,
            false => SYSTEM_ROOTS.get_or_init(read_system_roots).await.clone(),
        };
        let mut cache = self.cache.lock();
        let certificate = |tls: &AgentTls| tls.certificate.as_ref().map(|shared| Arc::as_ptr(shared).cast::<()>());
        if cache.source.ca_pems != source.ca_pems || certificate(&cache.source) != certificate(&source) {
            *cache = ConfigCache { source, configs: Vec::new() };
        }
        if let Some((_, config)) = cache.configs.iter().find(|(key, _)| *key == (skip_verify, alpn)) {
            return Ok(config.clone());
        }
        let trusting = |roots: Option<Pool>| roots.map_or(ServerVerifier::NoRoots, ServerVerifier::ChainAndName);
        let verifier = match (skip_verify, cache.source.ca_pems.as_slice()) {
            (true, _) => ServerVerifier::AcceptAny,
            (false, []) => trusting(system_roots),
            (false, pems) => trusting(Pool::from_pem(pems.join("\n").as_bytes()).ok()),
        };
        let config = Arc::new(build_config(&cache.source, verifier, alpn).map_err(|error| format!("tls: {error}"))?);
        cache.configs.push(((skip_verify, alpn), config.clone()));
        Ok(config)
    }
}

async fn read_system_roots() -> Option<Pool> {
    let read = tokio::task::spawn_blocking(|| Pool::new(rustls_native_certs::load_native_certs().certs).ok());
    read.await.ok().flatten()
}

fn build_config(source: &AgentTls, verifier: ServerVerifier, alpn: Alpn) -> Result<ClientConfig, Error> {
    let builder = ClientConfig::builder_with_provider(provider().clone()).with_safe_default_protocol_versions()?;
    let builder = builder.dangerous().with_custom_certificate_verifier(Arc::new(verifier));
    let mut config = match &source.certificate {
        Some(certificate) => builder.with_client_cert_resolver(certificate.clone()),
        None => builder.with_no_client_auth(),
    };
    config.resumption = Resumption::disabled();
    config.alpn_protocols = match alpn {
        Alpn::None => Vec::new(),
        Alpn::H2 => vec![b"h2".to_vec()],
        Alpn::H2OrHttp1 => vec![b"h2".to_vec(), b"http/1.1".to_vec()],
    };
    Ok(config)
}

fn handshake_error_text(error: &io::Error) -> String {
    match tls_error(error) {
        Some(Error::InvalidCertificate(CertificateError::UnknownIssuer)) => {
            "tls: failed to verify certificate: x509: certificate signed by unknown authority".into()
        }
        Some(Error::InvalidCertificate(_)) => format!("tls: failed to verify certificate: {}", io_in_words(error)),
        Some(_) => format!("tls: {}", io_in_words(error)),
        None if error.kind() == io::ErrorKind::UnexpectedEof => "EOF".into(),
        None => go_error_text(error),
    }
}
