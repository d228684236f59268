//! Verification of an agent's certificate, and the client certificate.
use std::{
    fs,
    path::{Path, PathBuf},
    sync::Arc,
};

use anyhow::{Context, Result, bail};
use proconsul_tls::{Dial, Pool, ServerVerifier, provider, read_certificates, read_pair};
use rustls::{
    ClientConfig,
    pki_types::{CertificateDer, ServerName},
    sign::SingleCertAndKey,
};
use tokio_rustls::TlsConnector;

use super::flags::without_port;

/// Files and names for HTTPS.
#[derive(Debug, Default)]
pub(crate) struct TlsSettings {
    pub(crate) ca_file: Option<PathBuf>,
    pub(crate) ca_path: Option<PathBuf>,
    pub(crate) cert_file: Option<PathBuf>,
    pub(crate) key_file: Option<PathBuf>,
    pub(crate) server_name: Option<String>,
    pub(crate) skip_verify: bool,
}

impl TlsSettings {
    /// Loads the files, and returns a connector with the name that the certificate of `host` must have.
    pub(super) fn connector(&self, host: &str) -> Result<(TlsConnector, ServerName<'static>)> {
        self.dial(host).map(|Dial { config, name }| (config.into(), name))
    }

    /// As [`connector`](Self::connector), for a transport that makes its own connector.
    pub(crate) fn dial(&self, host: &str) -> Result<Dial> {
        let name = self.server_name.as_deref().map_or(host, |name| without_port(name).0);
        let name = ServerName::try_from(name.to_owned()).with_context(|| format!("{name:?} is not a valid name"))?;
        let verifier =
            if self.skip_verify { ServerVerifier::AcceptAny } else { ServerVerifier::ChainAndName(self.pool()?) };
        let builder = ClientConfig::builder_with_provider(provider().clone())
            .with_safe_default_protocol_versions()?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier));
        let config = match (&self.cert_file, &self.key_file) {
            (None, None) => builder.with_no_client_auth(),
            (Some(cert), Some(key)) => {
                let pair = read_pair(cert, key).context("-client-cert and -client-key cannot be used")?;
                builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(pair)))
            }
            _ => bail!("both client cert and client key must be provided"),
        };
        Ok(Dial { config: Arc::new(config), name })
    }

    fn pool(&self) -> Result<Pool> {
        let certificates = match (&self.ca_file, &self.ca_path) {
            (Some(file), _) => read_certificates(file).context("-ca-file cannot be used")?,
            (None, Some(folder)) => in_folder(folder).context("-ca-path cannot be used")?,
            (None, None) => rustls_native_certs::load_native_certs().certs,
        };
        Pool::new(certificates).context("there is no CA to verify HTTPS with: give -ca-file or CONSUL_CACERT")
    }
}

/// Reads the certificates of all files below a folder. Links to folders are not followed, as they may form loops.
fn in_folder(folder: &Path) -> Result<Vec<CertificateDer<'static>>> {
    let mut certificates = Vec::new();
    for entry in fs::read_dir(folder).with_context(|| folder.display().to_string())? {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            certificates.extend(in_folder(&entry.path())?);
        } else if !entry.path().is_dir() {
            certificates.extend(read_certificates(&entry.path())?);
        }
    }
    Ok(certificates)
}
