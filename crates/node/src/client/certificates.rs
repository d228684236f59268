//! The certificates of a client agent: the certificates in its files, and the certificate that its servers issue.
use std::sync::Arc;

use parking_lot::Mutex;
use proconsul_config::Loaded;
use proconsul_http::IssuedCertificate;
use proconsul_server::Config;
use proconsul_tls::{Automatic, LoadError, Settings, Tls, create::Pair, internal::TlsExt as _};

use super::enrollment::Credentials;
use crate::StartError;

/// Certificates for calls to the servers, for the gRPC port and for HTTPS. Clones share them. The methods read files, so they may block.
#[derive(Clone)]
pub(super) struct Certificates {
    tls: Tls,
    /// The servers issue the agent's certificate.
    is_enrolled: bool,
    /// Its lock orders the changes of `tls`.
    issuer: Arc<Mutex<Issuer>>,
}

/// What follows from the servers' issuing of the certificate, whatever a reload finds in the files.
#[derive(Default)]
struct Issuer {
    /// The servers have replied, with their CAs.
    has_replied: bool,
    /// The servers have `verify_server_hostname`.
    verifies_hostname: bool,
    https: Option<IssuedCertificate>,
}

impl Certificates {
    pub(super) fn load(config: &Loaded) -> Result<Self, StartError> {
        let is_enrolled = config.client.as_ref().is_some_and(|client| client.enrollment.is_some());
        let issuer = Issuer::default();
        let tls = Tls::load(issuer.complete(settings(&config.server), is_enrolled)).map_err(unusable)?;
        tls.set_ecdh_curves(config.node.ecdh_curves.of_rpc()).map_err(unusable)?;
        tls.set_expiry_thresholds(config.node.certificate_telemetry.thresholds());
        Ok(Self { tls, is_enrolled, issuer: Arc::new(Mutex::new(issuer)) })
    }

    pub(super) fn tls(&self) -> &Tls {
        &self.tls
    }

    /// Makes [`apply`](Self::apply) set the certificate of HTTPS too.
    pub(super) fn serve_https(&self, https: IssuedCertificate) {
        self.issuer.lock().https = Some(https);
    }

    /// Applies the `tls` stanza of a reloaded configuration to new connections.
    pub(super) fn update(&self, config: &Config) -> Result<(), LoadError> {
        let issuer = self.issuer.lock();
        self.tls.update_for_new_connections(issuer.complete(settings(config), self.is_enrolled))
    }

    /// Applies what the servers have sent. The mesh's roots verify only clients, because any service can get a leaf with a server's name.
    pub(super) fn apply(&self, credentials: &Credentials) -> Result<(), StartError> {
        let mut issuer = self.issuer.lock();
        let pair = credentials.leaf.as_ref().map(|leaf| Pair {
            cert_pem: leaf.cert_pem.to_string(),
            key_pem: leaf.private_key_pem.reveal().to_string(),
        });
        let automatic = Automatic { pair, cas: credentials.cas.clone() };
        let roots: Vec<_> = credentials.roots.roots.iter().flatten().map(|root| root.root_cert.to_string()).collect();
        self.tls.set_automatic(automatic.clone()).map_err(unusable)?;
        self.tls.set_mesh_roots(roots.clone()).map_err(unusable)?;
        issuer.has_replied = true;
        issuer.verifies_hostname |= credentials.verifies_hostname;
        self.tls
            .update_for_new_connections(issuer.complete(self.tls.settings(), self.is_enrolled))
            .map_err(unusable)?;
        Ok(issuer.https.as_ref().map_or(Ok(()), |https| https.set(automatic, roots))?)
    }
}

impl Issuer {
    /// An enrolled agent always calls its servers in TLS, and verifies them as soon as it has a CA.
    fn complete(&self, mut settings: Settings, is_enrolled: bool) -> Settings {
        let policy = &mut settings.internal_rpc;
        policy.use_auto_cert = is_enrolled;
        policy.verify_outgoing |=
            is_enrolled && (self.has_replied || policy.ca_file.is_some() || policy.ca_path.is_some());
        policy.verify_server_hostname |= self.verifies_hostname;
        settings.grpc.use_auto_cert |= is_enrolled;
        settings
    }
}

fn settings(config: &Config) -> Settings {
    let (datacenter, node_name, domain) = (config.datacenter.clone(), config.node_name.clone(), config.domain.clone());
    Settings { datacenter, node_name, domain, ..config.tls.clone() }
}

fn unusable(source: LoadError) -> StartError {
    StartError::Server(source.into())
}
