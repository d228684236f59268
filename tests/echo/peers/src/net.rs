//! Sockets, and mTLS with the same rustls and certificates for every system.
use std::{
    env,
    net::{IpAddr, Ipv4Addr, SocketAddr},
    sync::{Arc, OnceLock},
};

use anyhow::Result;
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::{TcpListener, TcpStream},
    runtime::Runtime,
};
use tokio_rustls::{
    TlsAcceptor, TlsConnector,
    rustls::{
        ClientConfig, RootCertStore, ServerConfig,
        client::Resumption,
        crypto::aws_lc_rs::default_provider,
        pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject},
        server::WebPkiClientVerifier,
    },
};

pub const ANY_PORT: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 0);
pub const SERVER_NAME: &str = "server.dc1.consul";

/// The environment variables that hold the fields of [`Pem`]. A process that has them uses mTLS.
pub const PEM_VARIABLES: [&str; 3] = ["ECHO_CA", "ECHO_CERTIFICATE", "ECHO_KEY"];

/// A process with this environment variable leaves its system at the default settings.
pub const DEFAULTS_VARIABLE: &str = "ECHO_PEER_DEFAULTS";

/// True if the system in this process runs with the settings at which it is fastest.
pub fn is_tuned() -> bool {
    env::var_os(DEFAULTS_VARIABLE).is_none()
}

/// The identity of both sides.
pub struct Pem {
    pub ca: String,
    pub certificate: String,
    pub key: String,
}

impl Pem {
    pub fn from_environment() -> Option<Self> {
        let [ca, certificate, key] = PEM_VARIABLES.map(|name| env::var(name).ok());
        Some(Self { ca: ca?, certificate: certificate?, key: key? })
    }

    fn parse(&self) -> Result<(Arc<RootCertStore>, Vec<CertificateDer<'static>>, PrivateKeyDer<'static>)> {
        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from_pem_slice(self.ca.as_bytes())?)?;
        let chain = vec![CertificateDer::from_pem_slice(self.certificate.as_bytes())?];
        Ok((Arc::new(roots), chain, PrivateKeyDer::from_pem_slice(self.key.as_bytes())?))
    }
}

/// Returns the settings of a server, if this process uses mTLS.
pub fn server_config() -> Result<Option<ServerConfig>> {
    let Some(pem) = Pem::from_environment() else { return Ok(None) };
    let (roots, chain, key) = pem.parse()?;
    let verifier = WebPkiClientVerifier::builder_with_provider(roots, Arc::new(default_provider())).build()?;
    let builder = ServerConfig::builder_with_provider(Arc::new(default_provider()))
        .with_safe_default_protocol_versions()?
        .with_client_cert_verifier(verifier);
    Ok(Some(builder.with_single_cert(chain, key)?))
}

/// Returns the settings that all clients of this process share. They resume no session, so each connection has a full handshake.
pub fn client_config() -> Result<Option<Arc<ClientConfig>>> {
    static SHARED: OnceLock<Arc<ClientConfig>> = OnceLock::new();
    if let (None, Some(pem)) = (SHARED.get(), Pem::from_environment()) {
        let (roots, chain, key) = pem.parse()?;
        let mut config = ClientConfig::builder_with_provider(Arc::new(default_provider()))
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots)
            .with_client_auth_cert(chain, key)?;
        config.resumption = Resumption::disabled();
        SHARED.get_or_init(|| config.into());
    }
    Ok(SHARED.get().cloned())
}

pub trait Io: AsyncRead + AsyncWrite + Send + Sync + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Sync + Unpin> Io for T {}

pub async fn connect(address: SocketAddr) -> Result<Box<dyn Io>> {
    let stream = TcpStream::connect(address).await?;
    stream.set_nodelay(is_tuned())?;
    let Some(config) = client_config()? else { return Ok(Box::new(stream)) };
    let mut stream = TlsConnector::from(config).connect(SERVER_NAME.try_into()?, stream).await?;
    // With the default limit, a message of 64 KiB takes two writes.
    if is_tuned() {
        stream.get_mut().1.set_buffer_limit(None);
    }
    Ok(Box::new(stream))
}

/// Serves each connection in a task of its own.
pub fn accept<F>(runtime: &Runtime, serve: fn(Box<dyn Io>) -> F) -> Result<SocketAddr>
where
    F: Future<Output: Send> + Send + 'static,
{
    let listener = runtime.block_on(TcpListener::bind(ANY_PORT))?;
    let address = listener.local_addr()?;
    let tls = server_config()?.map(|config| TlsAcceptor::from(Arc::new(config)));
    runtime.spawn(async move {
        while let Ok(stream) = next_connection(&listener, tls.as_ref()).await {
            tokio::spawn(serve(stream));
        }
    });
    Ok(address)
}

async fn next_connection(listener: &TcpListener, tls: Option<&TlsAcceptor>) -> Result<Box<dyn Io>> {
    let (stream, _) = listener.accept().await?;
    stream.set_nodelay(is_tuned())?;
    let Some(tls) = tls else { return Ok(Box::new(stream)) };
    let mut stream = tls.accept(stream).await?;
    if is_tuned() {
        stream.get_mut().1.set_buffer_limit(None);
    }
    Ok(Box::new(stream))
}
