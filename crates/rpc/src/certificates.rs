//! Certificates for TLS: from files, from memory, from a rustls configuration, or from a CA for tests.
mod loaded; // the rustls configurations of a running server or client
mod rechecks; // periodically reloads the files, and verifies the peers of open connections again

use std::{fmt, net::SocketAddr, path::PathBuf, sync::Arc};

use proconsul_tls::{
    Automatic, Policy,
    create::{self, CaRequest, CertRequest, Kind, Pair},
    internal::VerifiedPeer,
};
use tokio_rustls::rustls::{self, ClientConfig, ServerConfig};

pub(crate) use self::{
    loaded::{ClientTls, ServerTls},
    rechecks::follow,
};
use crate::BuildError;

/// The TLS configuration of a server or a client, for both gRPC and net/rpc. Requires the feature `tls`.
///
/// | constructor | on a server | on a client, the server's certificate must name |
/// |---|---|---|
/// | [`from_files`](Self::from_files), [`from_pem`](Self::from_pem) | requires a client certificate that one of the CAs has signed | `server.dc1.consul`, or the host of an `https://` URL |
/// | [`server_files`](Self::server_files), [`server_pem`](Self::server_pem) | does not request a client certificate | |
/// | [`ca_file`](Self::ca_file), [`ca_pem`](Self::ca_pem), [`system_roots`](Self::system_roots) | | the host that the client connects to |
/// | [`rustls_server`](Self::rustls_server), [`rustls_client`](Self::rustls_client) | as configured | as configured |
///
/// `server.dc1.consul` is the name that Consul gives only to servers, so that a client with a certificate from the same CA cannot pose as a
/// server. `proconsul tls cert create` writes such certificates. Use [`domain_name`](Self::domain_name) to require another name.
///
/// All files are in PEM format. They are read when the server or client is built, and reloaded about 5 s after they change.
///
/// Servers and clients verify the peers of their open connections again after each reload, and every 5 s. If a peer's certificate has
/// expired, or its CA is not trusted any more, the connection is drained: it accepts no new calls, and closes when the calls in flight have
/// finished. If the peer has renewed its certificate, a new connection takes over and no call fails. With your own rustls configuration,
/// this periodic check covers only the expiry of the peer's leaf certificate.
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
    source: TrustSource,
    files: Policy,
    in_memory: Automatic,
    server_name: RequiredName,
    has_optional_clients: bool,
    has_anonymous_external_clients: bool,
    recheck: Option<Recheck>,
}

/// How the peer's certificate is verified: against the user's CAs, not at all, against the system's roots, or by the user's own rustls
/// configuration.
#[derive(Clone, Debug)]
enum TrustSource {
    GivenCas,
    NoCas,
    SystemRoots,
    RustlsServer(Arc<ServerConfig>),
    RustlsClient(Arc<ClientConfig>),
    RustlsClientPerServer(ConfigPerServer),
}

/// A callback that returns the rustls client configuration to use for a server, given the server's address and host name.
#[derive(Clone)]
struct ConfigPerServer(Arc<ConfigOfAddress>);

type ConfigOfAddress = dyn Fn(SocketAddr, &str) -> ClientConfig + Send + Sync;

impl fmt::Debug for ConfigPerServer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ConfigPerServer")
    }
}

/// A callback that periodically verifies the peer of an open connection again. It is used only with a user-supplied rustls configuration.
#[derive(Clone)]
struct Recheck(Arc<CheckOfPeer>);

type CheckOfPeer = dyn Fn(&VerifiedPeer) -> Result<(), rustls::Error> + Send + Sync;

impl fmt::Debug for Recheck {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Recheck")
    }
}

/// The name that a client requires in a server's certificate.
#[derive(Clone, Debug)]
enum RequiredName {
    /// The server's certificate must name the URL's host if the server is given as an `https://` URL, and otherwise `server.dc1.consul`.
    Default,
    Host,
    Given(String),
}

impl Certificates {
    /// Configures mTLS on a server or a client, from the files of the trusted CAs, the certificate and its private key.
    ///
    /// A client then requires the name `server.dc1.consul` in the server's certificate, unless it connects to an `https://` URL or you set
    /// [`domain_name`](Self::domain_name).
    pub fn from_files(ca: impl Into<PathBuf>, certificate: impl Into<PathBuf>, key: impl Into<PathBuf>) -> Self {
        Self { server_name: RequiredName::Default, ..Self::ca_file(ca).identity_files(certificate, key) }
    }

    /// Like [`from_files`](Self::from_files), but takes PEM data instead of paths.
    pub fn from_pem(ca: impl Into<String>, certificate: impl Into<String>, key: impl Into<String>) -> Self {
        Self { server_name: RequiredName::Default, ..Self::ca_pem(ca).identity_pem(certificate, key) }
    }

    /// Configures a server that presents this certificate, and does not request client certificates.
    pub fn server_files(certificate: impl Into<PathBuf>, key: impl Into<PathBuf>) -> Self {
        Self::new(TrustSource::NoCas).identity_files(certificate, key)
    }

    /// Like [`server_files`](Self::server_files), but takes PEM data instead of paths.
    pub fn server_pem(certificate: impl Into<String>, key: impl Into<String>) -> Self {
        Self::new(TrustSource::NoCas).identity_pem(certificate, key)
    }

    /// Configures a client that trusts the CAs in this file. For mTLS, add [`identity_files`](Self::identity_files).
    pub fn ca_file(ca: impl Into<PathBuf>) -> Self {
        Self { files: Policy { ca_file: Some(ca.into()), ..Policy::default() }, ..Self::new(TrustSource::GivenCas) }
    }

    /// Like [`ca_file`](Self::ca_file), but takes PEM data instead of a path.
    pub fn ca_pem(ca: impl Into<String>) -> Self {
        Self { in_memory: Automatic { pair: None, cas: vec![ca.into()] }, ..Self::new(TrustSource::GivenCas) }
    }

    /// Configures a client that trusts the operating system's CAs. `SSL_CERT_FILE` and `SSL_CERT_DIR` replace those CAs if they are set.
    /// The CAs are not reloaded.
    pub fn system_roots() -> Self {
        Self::new(TrustSource::SystemRoots)
    }

    /// Configures a server with your own rustls configuration. The server overrides its ALPN protocols, and disables early data.
    ///
    /// ```
    /// # use proconsul_rpc::{Certificates, Server, ServerBuilder, rustls::{ServerConfig, server::ResolvesServerCert}};
    /// # use proconsul_rpc::{Result, rustls::crypto::aws_lc_rs::default_provider};
    /// fn with_resolver(resolver: std::sync::Arc<dyn ResolvesServerCert>) -> Result<ServerBuilder> {
    ///     let builder = ServerConfig::builder_with_provider(default_provider().into()).with_safe_default_protocol_versions()?;
    ///     let config = builder.with_no_client_auth().with_cert_resolver(resolver);
    ///     Ok(Server::builder().tls(Certificates::rustls_server(config)))
    /// }
    /// ```
    pub fn rustls_server(config: impl Into<Arc<ServerConfig>>) -> Self {
        Self::new(TrustSource::RustlsServer(config.into()))
    }

    /// Configures a client with your own rustls configuration. The client overrides its ALPN protocols, and disables session resumption so
    /// that it always sees a server's current certificate.
    ///
    /// The server name that rustls verifies is the [`domain_name`](Self::domain_name) if you set one, and otherwise the host that the
    /// client connects to.
    pub fn rustls_client(config: impl Into<Arc<ClientConfig>>) -> Self {
        Self::new(TrustSource::RustlsClient(config.into()))
    }

    /// Like [`rustls_client`](Self::rustls_client), but with a separate configuration for each server. `config_for` is called with the
    /// server's address before each handshake.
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

    fn new(source: TrustSource) -> Self {
        Self {
            source,
            files: Policy::default(),
            in_memory: Automatic::default(),
            server_name: RequiredName::Host,
            has_optional_clients: false,
            has_anonymous_external_clients: false,
            recheck: None,
        }
    }

    /// Sets the files of the certificate that this side presents, and of its private key.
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

    /// Like [`identity_files`](Self::identity_files), but takes PEM data instead of paths.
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

    /// Sets the [`domain_name`](Self::domain_name) to `server.<datacenter>.<domain>`, which is how Consul names its servers.
    ///
    /// ```
    /// let certificates = proconsul_rpc::Certificates::ca_file("ca.pem").server_name("dc2", "consul");
    /// ```
    #[must_use]
    pub fn server_name(self, datacenter: impl Into<String>, domain: impl Into<String>) -> Self {
        self.domain_name(proconsul_tls::internal::names::server_name(&datacenter.into(), &domain.into()))
    }

    /// Lets clients connect to any listener without a certificate. If a client does present a certificate, one of the CAs must have signed
    /// it.
    ///
    /// Authenticate callers in a layer instead, by [`Context::certificate`](crate::Context::certificate) or by a token.
    ///
    /// ```
    /// let certificates = proconsul_rpc::Certificates::from_files("ca.pem", "shop.pem", "shop.key").optional_client_certificates();
    /// ```
    #[must_use]
    pub fn optional_client_certificates(self) -> Self {
        Self { has_optional_clients: true, ..self }
    }

    /// Lets clients connect to the external gRPC listener without a certificate. The main listener is not affected.
    ///
    /// Authenticate those callers in a layer instead, for example by a token.
    ///
    /// ```
    /// let certificates = proconsul_rpc::Certificates::from_files("ca.pem", "shop.pem", "shop.key").anonymous_external_clients();
    /// ```
    #[must_use]
    pub fn anonymous_external_clients(self) -> Self {
        Self { has_anonymous_external_clients: true, ..self }
    }
}

/// Additional methods of `Certificates` that only `proconsul-mesh` uses.
pub trait CertificatesExt {
    /// Like [`rustls_client_per_server`](Certificates::rustls_client_per_server), but `config_for` also gets the server's DNS name, or its
    /// IP address if the server has no name.
    fn rustls_client_per_name(config_for: impl Fn(SocketAddr, &str) -> ClientConfig + Send + Sync + 'static) -> Self;

    /// Sets the check that is run periodically on the peer of each open connection. A connection is drained if the check fails.
    ///
    /// This applies to a user-supplied rustls configuration, where the default check covers only the expiry of the peer's leaf certificate.
    /// `proconsul-mesh` uses it to verify peers against the current root certificates.
    #[must_use]
    fn recheck_with(self, check: impl Fn(&VerifiedPeer) -> Result<(), rustls::Error> + Send + Sync + 'static) -> Self;
}

impl CertificatesExt for Certificates {
    fn rustls_client_per_name(config_for: impl Fn(SocketAddr, &str) -> ClientConfig + Send + Sync + 'static) -> Self {
        Self::new(TrustSource::RustlsClientPerServer(ConfigPerServer(Arc::new(config_for))))
    }

    fn recheck_with(self, check: impl Fn(&VerifiedPeer) -> Result<(), rustls::Error> + Send + Sync + 'static) -> Self {
        Self { recheck: Some(Recheck(Arc::new(check))), ..self }
    }
}

/// An in-memory certificate authority for tests and examples. Requires the feature `tls`.
#[derive(Debug)]
pub struct TestCa(Pair);

impl TestCa {
    /// Creates a CA with a new key.
    ///
    /// # Errors
    /// Fails if the crypto provider cannot generate the key or sign the certificate.
    pub fn new() -> Result<Self, BuildError> {
        create::ca(&CaRequest::default()).map(Self).map_err(|error| BuildError::Certificates(error.into()))
    }

    /// Issues a server certificate for `server.dc1.consul` and `localhost`, and returns an mTLS configuration with it.
    ///
    /// # Errors
    /// Fails if the crypto provider cannot generate the key or sign the certificate.
    pub fn server(&self) -> Result<Certificates, BuildError> {
        self.issue(&CertRequest { kind: Kind::Server { node: None }, ..CertRequest::default() })
    }

    /// Issues a client certificate that includes the DNS name `name`, and returns an mTLS configuration with it.
    ///
    /// # Errors
    /// Fails if `name` is not a valid DNS name.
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
