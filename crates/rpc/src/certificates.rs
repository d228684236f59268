//! Certificates for mTLS: from files, from memory, or from a CA for tests.
use std::path::PathBuf;

use proconsul_tls::{
    Automatic, Policy, Settings, Tls,
    create::{self, CaRequest, CertRequest, Kind, Pair},
};

use crate::BuildError;

/// The CAs, the certificate and the key of a server or a client. The feature `tls`.
///
/// Both sides verify each other. A server accepts every certificate of the CAs. A client also requires the name `server.dc1.consul`, so that
/// a client's certificate cannot pose as a server's. `proconsul tls cert create` writes such files.
#[derive(Clone, Debug)]
pub struct Certificates {
    settings: Settings,
    in_memory: Automatic,
}

impl Certificates {
    /// Names three PEM files. They are read when the server or client is built, and again when they change.
    pub fn from_files(ca: impl Into<PathBuf>, certificate: impl Into<PathBuf>, key: impl Into<PathBuf>) -> Self {
        let files = Policy {
            ca_file: Some(ca.into()),
            cert_file: Some(certificate.into()),
            key_file: Some(key.into()),
            ..Policy::default()
        };
        Self::new(files, Automatic::default())
    }

    /// Takes three PEM texts.
    pub fn from_pem(ca: impl Into<String>, certificate: impl Into<String>, key: impl Into<String>) -> Self {
        let pair = Pair { cert_pem: certificate.into(), key_pem: key.into() };
        let in_memory = Automatic { pair: Some(pair), cas: vec![ca.into()] };
        Self::new(Policy { use_auto_cert: true, ..Policy::default() }, in_memory)
    }

    fn new(source: Policy, in_memory: Automatic) -> Self {
        let internal_rpc = Policy { verify_incoming: true, verify_server_hostname: true, ..source };
        let settings =
            Settings { grpc: internal_rpc.clone(), internal_rpc, datacenter: "dc1".into(), ..Settings::default() };
        Self { settings, in_memory }
    }

    /// Changes the name of the servers to `server.<datacenter>.<domain>`.
    #[must_use]
    pub fn server_name(mut self, datacenter: impl Into<String>, domain: impl Into<String>) -> Self {
        self.settings.datacenter = datacenter.into();
        self.settings.domain = domain.into();
        self
    }

    /// Lets clients of the external gRPC listener connect without a certificate. A layer then has to check their tokens.
    #[must_use]
    pub fn anonymous_external_clients(mut self) -> Self {
        self.settings.grpc.verify_incoming = false;
        self
    }

    pub(crate) fn datacenter(&self) -> &str {
        &self.settings.datacenter
    }

    /// Loads the certificates, for a port that offers the ALPN names `alpn`.
    pub(crate) fn load(self, alpn: Vec<&'static str>) -> Result<Tls, BuildError> {
        Tls::load_with(Settings { alpn, ..self.settings }, self.in_memory)
            .map_err(|error| BuildError::Certificates(error.fault.into()))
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
