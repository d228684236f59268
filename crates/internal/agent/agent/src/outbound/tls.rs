//! Shared TLS configurations.
//!
//! Sessions are never resumed, so that every run of a check verifies the target's certificate.
use std::{io, net::Ipv4Addr, sync::Arc};

use parking_lot::Mutex;
use proconsul_tls::{
    internal::{Pool, ServerVerifier, TargetVerifier, io_in_words, tls_error},
    provider,
};
use rustls::{
    CertificateError, ClientConfig, Error,
    client::{Resumption, danger::ServerCertVerifier},
    pki_types::ServerName,
};
use tokio::sync::OnceCell;
use tokio_rustls::{TlsConnector, client::TlsStream};

use super::{dial::Stream, go_error_text};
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
        stream: Box<dyn Stream>,
        host: &str,
        options: &TlsOptions,
        alpn: Alpn,
    ) -> Result<TlsStream<Box<dyn Stream>>, String> {
        let ip = super::dial::ip_before_zone(host).map(|ip| ip.to_string());
        let host = ip.as_deref().unwrap_or(host);
        let name =
            [options.server_name.as_str(), host].into_iter().find(|name| !name.is_empty()).unwrap_or("localhost");
        let (name, config) = match ServerName::try_from(name.trim_matches(['[', ']']).to_owned()) {
            Ok(name) => (name, self.config(options.skip_verify, alpn, None).await?),
            Err(_) => (stand_in(name), self.config(options.skip_verify, alpn, Some(name)).await?),
        };
        Box::pin(TlsConnector::from(config).connect(name, stream)).await.map_err(|error| handshake_error_text(&error))
    }

    /// `odd_name` is the name to verify if it is no valid host name. A configuration that verifies such a name is not cached.
    async fn config(&self, skip_verify: bool, alpn: Alpn, odd_name: Option<&str>) -> Result<Arc<ClientConfig>, String> {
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
        let odd_name = odd_name.filter(|_| !skip_verify);
        let cached = cache.configs.iter().find(|(key, _)| *key == (skip_verify, alpn));
        if let (Some((_, config)), None) = (cached, odd_name) {
            return Ok(config.clone());
        }
        let roots = match cache.source.ca_pems.as_slice() {
            [] => system_roots,
            pems => Pool::from_pem(pems.join("\n").as_bytes()).ok(),
        };
        let verifier: Arc<dyn ServerCertVerifier> = match (roots, odd_name) {
            _ if skip_verify => Arc::new(TargetVerifier::Skip),
            (None, _) => Arc::new(ServerVerifier::NoRoots),
            (Some(roots), None) => Arc::new(ServerVerifier::ChainAndName(roots)),
            (Some(roots), Some(name)) => Arc::new(TargetVerifier::ChainAndText(roots, name.to_owned())),
        };
        let config = Arc::new(build_config(&cache.source, verifier, alpn).map_err(|error| format!("tls: {error}"))?);
        if odd_name.is_none() {
            cache.configs.push(((skip_verify, alpn), config.clone()));
        }
        Ok(config)
    }
}

/// Returns the name to dial in place of one that rustls cannot send. For a wildcard it is a name that the wildcard covers, so that the
/// target chooses the same certificate. Otherwise it is an address, for which no SNI is sent.
fn stand_in(name: &str) -> ServerName<'static> {
    let covered = name.strip_prefix("*.").and_then(|parent| ServerName::try_from(format!("wildcard.{parent}")).ok());
    covered.unwrap_or_else(|| Ipv4Addr::UNSPECIFIED.into())
}

/// Reads the CAs of the operating system, or those that `SSL_CERT_FILE` and `SSL_CERT_DIR` name.
pub fn system_roots() -> Vec<rustls::pki_types::CertificateDer<'static>> {
    rustls_native_certs::load_native_certs().certs
}

async fn read_system_roots() -> Option<Pool> {
    let read = tokio::task::spawn_blocking(|| Pool::new(system_roots()).ok());
    read.await.ok().flatten()
}

fn build_config(source: &AgentTls, verifier: Arc<dyn ServerCertVerifier>, alpn: Alpn) -> Result<ClientConfig, Error> {
    let builder = ClientConfig::builder_with_provider(provider().clone()).with_safe_default_protocol_versions()?;
    let builder = builder.dangerous().with_custom_certificate_verifier(verifier);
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
