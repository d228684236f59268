//! Certificates for TLS: from files, from memory, from a rustls configuration, or from a CA for tests.
mod loaded; // the rustls configurations of a running server or client

use std::{fmt, net::SocketAddr, panic::AssertUnwindSafe, path::PathBuf, sync::Arc};

use proconsul_tls::{
    Automatic, Policy, Tls,
    create::{self, CaRequest, CertRequest, Kind, Pair},
};
use tokio_rustls::rustls::{ClientConfig, ServerConfig};

pub(crate) use self::loaded::{ClientTls, ServerTls};
use crate::BuildError;

/// The CAs, the certificate and the key of a server or a client, for both RPC systems. The feature `tls`.
///
/// | constructor | a server | a client |
/// |---|---|---|
/// | [`from_files`](Self::from_files), [`from_pem`](Self::from_pem) | requires a client certificate of the CAs | requires the name `server.dc1.consul`, or the host of an `https://` URL |
/// | [`server_files`](Self::server_files), [`server_pem`](Self::server_pem) | asks for no client certificate | |
/// | [`ca_file`](Self::ca_file), [`ca_pem`](Self::ca_pem), [`system_roots`](Self::system_roots) | | requires the host of the server's address |
/// | [`rustls_server`](Self::rustls_server), [`rustls_client`](Self::rustls_client) | as configured | as configured |
///
/// The name `server.dc1.consul` keeps a client's certificate from posing as a server's. `proconsul tls cert create` writes such files.
/// Files are PEM. They are read when the server or client is built, and again about 5 s after they change. A peer is verified once, in the
/// handshake, so after removing a CA, end the open connections through [`Server::connections`](crate::Server::connections).
///
/// ```
/// use proconsul_rpc::Certificates;
///
/// let public_server = Certificates::server_files("chain.pem", "key.pem");
/// let its_client = Certificates::system_roots();
///
/// let private_server = Certificates::from_files("ca.pem", "shop.pem", "shop.key").optional_client_certificates();
/// let anonymous_client = Certificates::ca_file("ca.pem").domain_name("shop.internal");
/// let known_client = anonymous_client.clone().identity_files("billing.pem", "billing.key");
/// ```
#[derive(Clone, Debug)]
pub struct Certificates {
    source: Source,
    files: Policy,
    in_memory: Automatic,
    server_name: RequiredName,
    has_optional_clients: bool,
    has_anonymous_external_clients: bool,
}

/// What verifies the peer. A configuration is only read, so it is safe to unwind past.
#[derive(Clone, Debug)]
enum Source {
    GivenCas,
    NoCas,
    SystemRoots,
    RustlsServer(Arc<AssertUnwindSafe<ServerConfig>>),
    RustlsClient(Arc<AssertUnwindSafe<ClientConfig>>),
    RustlsClientPerServer(ConfigPerServer),
}

/// Returns a client's configuration for the server at an address.
#[derive(Clone)]
struct ConfigPerServer(Arc<AssertUnwindSafe<Box<ConfigOfAddress>>>);

type ConfigOfAddress = dyn Fn(SocketAddr, &str) -> ClientConfig + Send + Sync;

impl fmt::Debug for ConfigPerServer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ConfigPerServer")
    }
}

/// The name that a client requires in a server's certificate.
#[derive(Clone, Debug)]
enum RequiredName {
    /// `server.dc1.consul`, or the host of a URL.
    Default,
    Host,
    Given(String),
}

impl Certificates {
    /// Names three files, for mTLS.
    pub fn from_files(ca: impl Into<PathBuf>, certificate: impl Into<PathBuf>, key: impl Into<PathBuf>) -> Self {
        Self { server_name: RequiredName::Default, ..Self::ca_file(ca).identity_files(certificate, key) }
    }

    /// Takes three PEM texts, for mTLS.
    pub fn from_pem(ca: impl Into<String>, certificate: impl Into<String>, key: impl Into<String>) -> Self {
        Self { server_name: RequiredName::Default, ..Self::ca_pem(ca).identity_pem(certificate, key) }
    }

    /// Names the files of a server that asks for no client certificate.
    pub fn server_files(certificate: impl Into<PathBuf>, key: impl Into<PathBuf>) -> Self {
        Self::new(Source::NoCas).identity_files(certificate, key)
    }

    /// As [`server_files`](Self::server_files), with PEM texts.
    pub fn server_pem(certificate: impl Into<String>, key: impl Into<String>) -> Self {
        Self::new(Source::NoCas).identity_pem(certificate, key)
    }

    /// Names the file of the CAs that a client trusts.
    pub fn ca_file(ca: impl Into<PathBuf>) -> Self {
        Self { files: Policy { ca_file: Some(ca.into()), ..Policy::default() }, ..Self::new(Source::GivenCas) }
    }

    /// As [`ca_file`](Self::ca_file), with a PEM text.
    pub fn ca_pem(ca: impl Into<String>) -> Self {
        Self { in_memory: Automatic { pair: None, cas: vec![ca.into()] }, ..Self::new(Source::GivenCas) }
    }

    /// Lets a client trust the CAs of the operating system, or those of `SSL_CERT_FILE` and `SSL_CERT_DIR`. They are read once.
    pub fn system_roots() -> Self {
        Self::new(Source::SystemRoots)
    }

    /// Takes a server's configuration. The port replaces its ALPN names, and accepts no early data.
    ///
    /// ```
    /// # use proconsul_rpc::{Certificates, Server, ServerBuilder, rustls::{ServerConfig, server::ResolvesServerCert}};
    /// fn with_resolver(resolver: std::sync::Arc<dyn ResolvesServerCert>) -> ServerBuilder {
    ///     let config = ServerConfig::builder().with_no_client_auth().with_cert_resolver(resolver);
    ///     Server::builder().tls(Certificates::rustls_server(config))
    /// }
    /// ```
    pub fn rustls_server(config: impl Into<Arc<ServerConfig>>) -> Self {
        Self::new(Source::RustlsServer(Arc::new(AssertUnwindSafe(Arc::unwrap_or_clone(config.into())))))
    }

    /// Takes a client's configuration, and replaces its ALPN names. Its verifier gets the host of the server's address, or the
    /// [`domain_name`](Self::domain_name).
    pub fn rustls_client(config: impl Into<Arc<ClientConfig>>) -> Self {
        Self::new(Source::RustlsClient(Arc::new(AssertUnwindSafe(Arc::unwrap_or_clone(config.into())))))
    }

    /// As [`rustls_client`](Self::rustls_client), for servers with different identities. `config_for` is called before each handshake,
    /// with the server's address.
    ///
    /// ```
    /// # use proconsul_rpc::{Certificates, rustls::ClientConfig};
    /// fn by_port(stable: ClientConfig, canary: ClientConfig) -> Certificates {
    ///     Certificates::rustls_client_per_server(move |server| if server.port() == 7001 { &canary } else { &stable }.clone())
    /// }
    /// ```
    pub fn rustls_client_per_server(config_for: impl Fn(SocketAddr) -> ClientConfig + Send + Sync + 'static) -> Self {
        Self::rustls_client_per_name(move |address, _| config_for(address))
    }

    /// As [`rustls_client_per_server`](Self::rustls_client_per_server). `config_for` also gets the server's DNS name, or else its IP address.
    #[doc(hidden)]
    pub fn rustls_client_per_name(
        config_for: impl Fn(SocketAddr, &str) -> ClientConfig + Send + Sync + 'static,
    ) -> Self {
        Self::new(Source::RustlsClientPerServer(ConfigPerServer(Arc::new(AssertUnwindSafe(Box::new(config_for))))))
    }

    fn new(source: Source) -> Self {
        Self {
            source,
            files: Policy::default(),
            in_memory: Automatic::default(),
            server_name: RequiredName::Host,
            has_optional_clients: false,
            has_anonymous_external_clients: false,
        }
    }

    /// Names the files of the certificate that this side shows, and of its key.
    ///
    /// ```
    /// let certificates = proconsul_rpc::Certificates::ca_file("ca.pem").identity_files("shop.pem", "shop.key");
    /// ```
    #[must_use]
    pub fn identity_files(mut self, certificate: impl Into<PathBuf>, key: impl Into<PathBuf>) -> Self {
        self.files.cert_file = Some(certificate.into());
        self.files.key_file = Some(key.into());
        self.in_memory.pair = None;
        self
    }

    /// As [`identity_files`](Self::identity_files), with PEM texts.
    ///
    /// ```
    /// # let [certificate, key] = [""; 2];
    /// let certificates = proconsul_rpc::Certificates::ca_file("ca.pem").identity_pem(certificate, key);
    /// ```
    #[must_use]
    pub fn identity_pem(mut self, certificate: impl Into<String>, key: impl Into<String>) -> Self {
        self.files.cert_file = None;
        self.files.key_file = None;
        self.in_memory.pair = Some(Pair { cert_pem: certificate.into(), key_pem: key.into() });
        self
    }

    /// Sets the DNS name or the IP address that a client requires in the certificate of every server.
    ///
    /// ```
    /// let certificates = proconsul_rpc::Certificates::ca_file("ca.pem").domain_name("billing.internal");
    /// ```
    #[must_use]
    pub fn domain_name(self, name: impl Into<String>) -> Self {
        Self { server_name: RequiredName::Given(name.into()), ..self }
    }

    /// Changes the name of the servers to `server.<datacenter>.<domain>`.
    ///
    /// ```
    /// let certificates = proconsul_rpc::Certificates::ca_file("ca.pem").server_name("dc2", "consul");
    /// ```
    #[must_use]
    pub fn server_name(self, datacenter: impl Into<String>, domain: impl Into<String>) -> Self {
        self.domain_name(proconsul_tls::names::server_name(&datacenter.into(), &domain.into()))
    }

    /// Lets clients of all listeners connect without a certificate. One that is shown must still be of the CAs. A layer then has to check
    /// [`Context::certificate`](crate::Context::certificate) or a token.
    ///
    /// ```
    /// let certificates = proconsul_rpc::Certificates::from_files("ca.pem", "shop.pem", "shop.key").optional_client_certificates();
    /// ```
    #[must_use]
    pub fn optional_client_certificates(self) -> Self {
        Self { has_optional_clients: true, ..self }
    }

    /// Lets clients of the external gRPC listener connect without a certificate. A layer then has to check their tokens.
    ///
    /// ```
    /// let certificates = proconsul_rpc::Certificates::from_files("ca.pem", "shop.pem", "shop.key").anonymous_external_clients();
    /// ```
    #[must_use]
    pub fn anonymous_external_clients(self) -> Self {
        Self { has_anonymous_external_clients: true, ..self }
    }
}

/// Reloads the files of `tls` when they change. It never returns.
pub(crate) async fn follow_files(tls: Option<Tls>) {
    match tls.filter(|tls| !tls.files().is_empty()) {
        Some(tls) => proconsul_tls::watch::watch(tls, proconsul_tls::watch::EVERY).await,
        None => std::future::pending().await,
    }
}

/// A certificate authority in memory, for tests and examples. The feature `tls`.
#[derive(Debug)]
pub struct TestCa(Pair);

impl TestCa {
    /// Creates a CA with a new key.
    ///
    /// # Errors
    /// The cryptographic provider fails.
    pub fn new() -> Result<Self, BuildError> {
        create::ca(&CaRequest::default()).map(Self).map_err(|error| BuildError::Certificates(error.into()))
    }

    /// Issues the certificate of a server, with the names `server.dc1.consul` and `localhost`.
    ///
    /// # Errors
    /// The cryptographic provider fails.
    pub fn server(&self) -> Result<Certificates, BuildError> {
        self.issue(&CertRequest { kind: Kind::Server { node: None }, ..CertRequest::default() })
    }

    /// Issues the certificate of a client, which has the DNS name `name` among its names.
    ///
    /// # Errors
    /// `name` is not a DNS name.
    pub fn client(&self, name: &str) -> Result<Certificates, BuildError> {
        self.issue(&CertRequest { dns_names: vec![name.to_owned()], ..CertRequest::default() })
    }

    /// Returns the CA's certificate as PEM, for clients in other programs.
    pub fn pem(&self) -> &str {
        &self.0.cert_pem
    }

    fn issue(&self, request: &CertRequest) -> Result<Certificates, BuildError> {
        let issued = create::cert(request, &self.0.cert_pem, &self.0.key_pem);
        let issued = issued.map_err(|error| BuildError::Certificates(error.into()))?;
        Ok(Certificates::from_pem(self.pem(), issued.cert_pem, issued.key_pem))
    }
}
