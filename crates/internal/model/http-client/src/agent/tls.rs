//! Verification of an agent's certificate, and the client certificate.
use std::{
    fmt, fs,
    path::{Path, PathBuf},
    sync::Arc,
};

use anyhow::{Context, Result, bail};
use proconsul_tls::{
    Dial,
    internal::{Pool, ServerVerifier, read_certificates, read_pair},
    provider,
};
use proconsul_types::internal::key_text::shown_path;
use rustls::{
    ClientConfig,
    pki_types::{CertificateDer, ServerName},
    sign::SingleCertAndKey,
};

use super::without_port;

/// Files and names for HTTPS.
#[derive(Default)]
pub struct TlsSettings {
    /// A file of CAs. It takes precedence over `ca_path`, and both over the system's CAs.
    pub ca_file: Option<PathBuf>,
    /// A folder of such files.
    pub ca_path: Option<PathBuf>,
    /// The client certificate.
    pub cert_file: Option<PathBuf>,
    /// The key of the client certificate.
    pub key_file: Option<PathBuf>,
    /// The name that the agent's certificate must have, in place of its host.
    pub server_name: Option<String>,
    /// Every certificate is accepted.
    pub skip_verify: bool,
}

/// Leaves out the paths, in whose place a private key may have been given.
impl fmt::Debug for TlsSettings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TlsSettings").field("skip_verify", &self.skip_verify).finish_non_exhaustive()
    }
}

/// The names by which errors refer to the settings.
#[derive(Clone, Copy, Debug)]
pub struct SettingNames {
    ca_file: &'static str,
    ca_path: &'static str,
    pair: &'static str,
    ca_remedy: &'static str,
}

impl SettingNames {
    /// The flags of a command.
    pub const FLAGS: Self = Self {
        ca_file: "-ca-file",
        ca_path: "-ca-path",
        pair: "-client-cert and -client-key",
        ca_remedy: "give -ca-file or CONSUL_CACERT",
    };

    /// Environment variables.
    pub const VARIABLES: Self = Self {
        ca_file: "CONSUL_CACERT",
        ca_path: "CONSUL_CAPATH",
        pair: "CONSUL_CLIENT_CERT and CONSUL_CLIENT_KEY",
        ca_remedy: "set CONSUL_CACERT",
    };
}

impl TlsSettings {
    /// Loads the files, and returns a configuration with the name that the certificate of `host` must have.
    pub fn dial(&self, host: &str, names: SettingNames) -> Result<Dial> {
        let name = self.server_name.as_deref().map_or(host, |name| without_port(name).0);
        let name = ServerName::try_from(name.to_owned()).with_context(|| format!("{name:?} is not a valid name"))?;
        let verifier =
            if self.skip_verify { ServerVerifier::AcceptAny } else { ServerVerifier::ChainAndName(self.pool(names)?) };
        let builder = ClientConfig::builder_with_provider(provider().clone())
            .with_safe_default_protocol_versions()?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier));
        let config = match (&self.cert_file, &self.key_file) {
            (None, None) => builder.with_no_client_auth(),
            (Some(cert), Some(key)) => {
                let pair = read_pair(cert, key).with_context(|| unusable(names.pair))?;
                builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(pair)))
            }
            _ => bail!("both client cert and client key must be provided"),
        };
        Ok(Dial { config: Arc::new(config), name })
    }

    fn pool(&self, names: SettingNames) -> Result<Pool> {
        let certificates = match (&self.ca_file, &self.ca_path) {
            (Some(file), _) => read_certificates(file).with_context(|| unusable(names.ca_file))?,
            (None, Some(folder)) => in_folder(folder).with_context(|| unusable(names.ca_path))?,
            (None, None) => rustls_native_certs::load_native_certs().certs,
        };
        Pool::new(certificates).with_context(|| format!("there is no CA to verify HTTPS with: {}", names.ca_remedy))
    }
}

fn unusable(setting: &str) -> String {
    format!("{setting} cannot be used")
}

/// Reads the certificates of all files below a folder. Links to folders are not followed, as they may form loops.
fn in_folder(folder: &Path) -> Result<Vec<CertificateDer<'static>>> {
    let mut certificates = Vec::new();
    for entry in fs::read_dir(folder).with_context(|| shown_path(folder))? {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            certificates.extend(in_folder(&entry.path())?);
        } else if !entry.path().is_dir() {
            certificates.extend(read_certificates(&entry.path())?);
        }
    }
    Ok(certificates)
}
