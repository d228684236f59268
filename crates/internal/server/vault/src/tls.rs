//! The TLS settings for Vault, from the configuration, the environment and their files.
use std::{
    fmt::Display,
    fs,
    path::{Path, PathBuf},
};

use proconsul_http_client::bounded::{Identity, Tls, Trust, certificates};
use rustls_pki_types::CertificateDer;

use crate::{
    Error,
    config::{TlsConfig, go_bool, invalid},
    files,
};

/// Most files and directories below `CAPath`.
const CA_PATH_ENTRIES_MAX: usize = 4096;

/// Reads a variable of the environment; empty if it is not set.
pub(crate) type Environment<'a> = &'a dyn Fn(&str) -> String;

impl TlsConfig {
    /// Fills what is not set from the variables of Vault's own client, as Consul does.
    pub(crate) fn or_environment(mut self, variable: Environment<'_>) -> Self {
        if self.ca_file.is_empty() && self.ca_path.is_empty() {
            (self.ca_file, self.ca_path) = (variable("VAULT_CACERT"), variable("VAULT_CAPATH"));
        }
        if self.cert_file.is_empty() && self.key_file.is_empty() {
            (self.cert_file, self.key_file) = (variable("VAULT_CLIENT_CERT"), variable("VAULT_CLIENT_KEY"));
        }
        if self.server_name.is_empty() {
            self.server_name = variable("VAULT_TLS_SERVER_NAME");
        }
        self.skip_verify |= go_bool(&variable("VAULT_SKIP_VERIFY")) == Some(true);
        self
    }

    /// Reads the files. It blocks.
    pub(crate) fn load(&self, is_used: bool) -> Result<Tls, Error> {
        let given =
            |key, path, roots| Trust::of(roots).ok_or_else(|| unusable(key, path)("it has no certificate in PEM"));
        let trust = match (self.ca_file.as_str(), self.ca_path.as_str()) {
            ("", "") if is_used && !self.skip_verify => Trust::read_system(),
            ("", "") => Trust::System,
            ("", path) => given("CAPath", path, certificates_below(path)?)?,
            (file, _) => given("CAFile", file, certificates(&read("CAFile", file)?))?,
        };
        let identity = match (self.cert_file.as_str(), self.key_file.as_str()) {
            ("", "") => None,
            ("", _) | (_, "") => return Err(invalid("CertFile and KeyFile must be set together")),
            (cert_file, key_file) => {
                let identity = Identity::from_pem(&read("CertFile", cert_file)?, &read("KeyFile", key_file)?);
                Some(identity.map_err(unusable("CertFile", &format!("{cert_file} with KeyFile {key_file}")))?)
            }
        };
        let server_name = Some(self.server_name.clone()).filter(|name| !name.is_empty());
        Ok(Tls { trust: if self.skip_verify { Trust::Any } else { trust }, server_name, identity })
    }
}

fn unusable<E: Display>(key: &str, value: &str) -> impl Fn(E) -> Error {
    move |cause| invalid(format!("{key} {value} cannot be used: {cause}"))
}

fn read(key: &str, file: &str) -> Result<Vec<u8>, Error> {
    files::read(Path::new(file)).map_err(unusable(key, file))
}

/// Reads the certificates in a directory and its subdirectories. Files without one are skipped.
fn certificates_below(path: &str) -> Result<Vec<CertificateDer<'static>>, Error> {
    let mut found = Vec::new();
    let mut dirs = vec![PathBuf::from(path)];
    let mut entries = 0;
    while let Some(dir) = dirs.pop() {
        for entry in fs::read_dir(dir).map_err(unusable("CAPath", path))?.flatten() {
            entries += 1;
            if entries > CA_PATH_ENTRIES_MAX {
                return Err(unusable("CAPath", path)(format!("it has more than {CA_PATH_ENTRIES_MAX} entries")));
            }
            if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
                dirs.push(entry.path());
            } else {
                found.extend(certificates(&files::read(&entry.path()).unwrap_or_default()));
            }
        }
    }
    Ok(found)
}
