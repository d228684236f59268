//! The `connect` block of the configuration, and the keys of other blocks that concern the authority.
use std::{collections::BTreeMap, path::PathBuf, sync::Arc};

use proconsul_msgpack::{GoStr, Value};
use proconsul_netrpc::Fault;
use proconsul_structs::{Secret, connect_ca::CaConfiguration};
use uuid::fmt::Hyphenated;

use super::{
    fault,
    provider::{AWS, BUILT_IN, Provider, VAULT},
};

/// Keys of `connect.ca_config` with their names in the stored configuration. Other keys are stored as they are.
const KEYS: [(&str, &str); 21] = [
    ("address", "Address"),
    ("ca_file", "CAFile"),
    ("ca_path", "CAPath"),
    ("cert_file", "CertFile"),
    ("csr_max_concurrent", "CSRMaxConcurrent"),
    ("csr_max_per_second", "CSRMaxPerSecond"),
    ("intermediate_cert_ttl", "IntermediateCertTTL"),
    ("intermediate_pki_namespace", "IntermediatePKINamespace"),
    ("intermediate_pki_path", "IntermediatePKIPath"),
    ("key_file", "KeyFile"),
    ("leaf_cert_ttl", "LeafCertTTL"),
    ("private_key", "PrivateKey"),
    ("private_key_bits", "PrivateKeyBits"),
    ("private_key_type", "PrivateKeyType"),
    ("root_cert", "RootCert"),
    ("root_cert_ttl", "RootCertTTL"),
    ("root_pki_namespace", "RootPKINamespace"),
    ("root_pki_path", "RootPKIPath"),
    ("tls_server_name", "TLSServerName"),
    ("tls_skip_verify", "TLSSkipVerify"),
    ("token", "Token"),
];

/// Values that a first configuration spells out.
const DEFAULTS: [(&str, &str); 3] =
    [("IntermediateCertTTL", "8760h"), ("LeafCertTTL", "72h"), ("RootCertTTL", "87600h")];

/// Settings of the certificate authority. Provider and configuration count only while the store has none.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct ConnectSettings {
    /// `connect.ca_provider`; empty: the built-in one.
    pub ca_provider: String,
    /// `connect.ca_config`.
    pub ca_config: Secret<BTreeMap<GoStr, Value>>,
    /// `auto_encrypt.allow_tls`: agents get their certificates by `AutoEncrypt.Sign`. Implies `trust_roots`.
    pub auto_encrypt: bool,
    /// The server accepts client certificates of the mesh's authority.
    pub trust_roots: bool,
    /// `token_dirs`: directories from which a login to Vault may read credential files, besides the default ones.
    pub token_dirs: Vec<PathBuf>,
    /// `domain`, in which the servers have their names; empty: `consul`. A server fills it in from its configuration.
    pub domain: String,
}

impl ConnectSettings {
    /// Checks the settings as Consul does before it starts.
    ///
    /// # Errors
    /// The provider is unknown, the cluster id is no UUID, or the named provider refuses the configuration.
    pub fn check(&self) -> Result<(), Fault> {
        let config = self.as_stored()?;
        match self.ca_provider.as_str() {
            BUILT_IN | VAULT => Provider::read(&config).map(drop),
            "" | AWS => Ok(()),
            name => Err(fault(format!("{name} is not a valid CA provider"))),
        }
    }

    /// Checks what Consul requires in addition in the primary datacenter.
    ///
    /// # Errors
    /// The provider is Vault, and there is no root mount.
    pub fn check_in_primary(&self) -> Result<(), Fault> {
        self.vault().map_or(Ok(()), |vault| vault.check_root_path().map_err(fault))
    }

    /// Checks that the credential files of `ca_config` are in directories that a login to Vault may read.
    ///
    /// # Errors
    /// A file is elsewhere.
    pub fn check_credential_files(&self) -> Result<(), Fault> {
        self.vault().map_or(Ok(()), |vault| vault.check_credential_files(&self.token_dirs).map_err(fault))
    }

    /// Contacts Vault with the configuration that a cluster has stored, as this server would as the leader. It changes no mount, role
    /// or certificate. With another provider it does nothing.
    ///
    /// # Errors
    /// The configuration or one of its files cannot be used, or Vault is unreachable, is sealed, denies access, or has a root
    /// that has expired or whose key is not supported.
    pub async fn check_stored_vault(&self, stored: &CaConfiguration, is_primary: bool) -> Result<(), Fault> {
        if stored.provider != VAULT {
            return Ok(());
        }
        let Some(config) = Provider::usable(stored)?.vault else { return Ok(()) };
        let vault = proconsul_vault::Vault::new(Arc::unwrap_or_clone(config), self.token_dirs.clone());
        let root = Box::pin(vault.check_access(is_primary)).await.map_err(fault)?;
        root.map_or(Ok(()), |root| super::vault::usable_root(root.as_bytes()).map(drop))
    }

    fn vault(&self) -> Option<Arc<proconsul_vault::Config>> {
        Provider::read(&self.as_stored().ok()?).ok()?.vault
    }

    /// Makes the configuration of a new cluster. Its id is empty unless the settings name one.
    ///
    /// # Errors
    /// This server could not sign with it. It is not stored then, so that corrected settings count after a restart.
    pub fn first_configuration(&self) -> Result<CaConfiguration, Fault> {
        let config = self.as_stored()?;
        Provider::usable(&config).map(|_| config)
    }

    fn as_stored(&self) -> Result<CaConfiguration, Fault> {
        let given = self.ca_config.reveal();
        let cluster_id = match given.get(b"cluster_id".as_slice()) {
            None => GoStr::EMPTY,
            Some(Value::Str(id)) if id.to_str_lossy().parse::<Hyphenated>().is_ok() => id.clone(),
            Some(Value::Str(_)) => return Err(fault("cluster_id was supplied but was not a valid UUID")),
            Some(_) => return Err(fault("cluster_id was supplied but was not a string")),
        };
        let mut config = BTreeMap::from(DEFAULTS.map(|(key, value)| (GoStr::from(key), Value::from(value))));
        config.extend(given.iter().map(|(key, value)| (stored_name(key), value.clone())));
        let provider = if self.ca_provider.is_empty() { BUILT_IN } else { &self.ca_provider };
        Ok(CaConfiguration { cluster_id, provider: provider.into(), config: Secret::new(config), ..Default::default() })
    }
}

fn stored_name(key: &GoStr) -> GoStr {
    let known = KEYS.into_iter().find(|(written, _)| key.eq_ignore_ascii_case(written.as_bytes()));
    known.map_or_else(|| key.clone(), |(_, stored)| stored.into())
}
