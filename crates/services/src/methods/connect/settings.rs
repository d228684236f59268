//! The `connect` block of the configuration, and the keys of other blocks that concern the authority.
use std::collections::BTreeMap;

use proconsul_msgpack::{GoStr, Value};
use proconsul_netrpc::Fault;
use proconsul_structs::{Secret, connect_ca::CaConfiguration};
use uuid::fmt::Hyphenated;

use super::{
    fault,
    provider::{BUILT_IN, EXTERNAL, Provider},
};

/// Keys of `connect.ca_config` with their names in the stored configuration. Other keys are stored as they are.
const KEYS: [(&str, &str); 9] = [
    ("csr_max_concurrent", "CSRMaxConcurrent"),
    ("csr_max_per_second", "CSRMaxPerSecond"),
    ("intermediate_cert_ttl", "IntermediateCertTTL"),
    ("leaf_cert_ttl", "LeafCertTTL"),
    ("private_key", "PrivateKey"),
    ("private_key_bits", "PrivateKeyBits"),
    ("private_key_type", "PrivateKeyType"),
    ("root_cert", "RootCert"),
    ("root_cert_ttl", "RootCertTTL"),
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
}

impl ConnectSettings {
    /// Checks the settings as Consul does before it starts.
    ///
    /// # Errors
    /// The provider is unknown, the cluster id is no UUID, or the built-in provider is named and refuses the configuration.
    pub fn check(&self) -> Result<(), Fault> {
        let config = self.as_stored()?;
        match self.ca_provider.as_str() {
            BUILT_IN => Provider::read(config.config.reveal()).map(drop),
            name if name.is_empty() || EXTERNAL.contains(&name) => Ok(()),
            name => Err(fault(format!("{name} is not a valid CA provider"))),
        }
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
