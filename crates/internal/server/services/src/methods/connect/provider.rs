//! Configuration of a provider, with Consul's defaults, bounds and texts.
use std::sync::Arc;

use proconsul_ca::{Certificate, KeyKind, PrivateKey, Signer, Terms, sha256_text};
use proconsul_entries::loose::{self, Mode};
use proconsul_msgpack::{GoStr, Value, Wire};
use proconsul_netrpc::Fault;
use proconsul_structs::{GoDuration, Secret, connect_ca::CaConfiguration};
use proconsul_types::internal::GoQuoted;

use super::{during, fault, limit::Limit, now, vault};

/// Name of the built-in provider.
pub(super) const BUILT_IN: &str = "consul";
/// Name of the provider whose keys are in Vault.
pub(super) const VAULT: &str = "vault";
/// Name of the provider that Consul has in addition.
pub(super) const AWS: &str = "aws-pca";

pub(super) const SECOND: i64 = 1_000_000_000;
pub(super) const HOUR: i64 = 3600 * SECOND;
const YEAR: i64 = 365 * 24 * HOUR;

const LEAF_TTL_DEFAULT: GoDuration = GoDuration(72 * HOUR);
const LEAF_TTL_MIN: GoDuration = GoDuration(HOUR);
const LEAF_TTL_MAX: GoDuration = GoDuration(YEAR);
pub(super) const INTERMEDIATE_TTL_DEFAULT: GoDuration = GoDuration(YEAR);
const ROOT_TTL_DEFAULT: GoDuration = GoDuration(10 * YEAR);
const PER_SECOND_DEFAULT: f64 = 50.0;

/// Seconds by which a certificate is valid before it is signed, for peers whose clocks are behind.
const BACKDATING_SECS: i64 = 60;

/// Configuration as it is written.
#[derive(Wire, Clone, Debug, Default)]
struct Written {
    #[wire("LeafCertTTL")]
    leaf_ttl: Option<GoDuration>,
    #[wire("IntermediateCertTTL")]
    intermediate_ttl: Option<GoDuration>,
    #[wire("RootCertTTL")]
    root_ttl: Option<GoDuration>,
    #[wire("CSRMaxPerSecond")]
    per_second: Option<f64>,
    #[wire("CSRMaxConcurrent")]
    concurrent: i64,
    private_key_type: Option<GoStr>,
    private_key_bits: Option<i64>,
    private_key: Secret,
    root_cert: GoStr,
    disable_cross_signing: bool,
    skip_validate: bool,
}

/// Checked configuration of a provider.
#[derive(Clone, Debug)]
pub(super) struct Provider {
    pub(super) leaf_ttl: GoDuration,
    pub(super) intermediate_ttl: GoDuration,
    pub(super) root_ttl: GoDuration,
    pub(super) limit: Limit,
    /// The operator's key as PEM; empty: one is generated.
    pub(super) private_key: Secret,
    /// The operator's root as PEM; empty: one is generated.
    pub(super) root_cert: GoStr,
    pub(super) cross_signs: bool,
    /// `None`: this is the built-in provider.
    pub(super) vault: Option<Arc<proconsul_vault::Config>>,
    key_type: String,
    key_bits: i64,
}

/// True if this server can be the authority of a cluster with this configuration.
pub fn is_supported(config: &CaConfiguration) -> bool {
    Provider::of(config).is_ok_and(|provider| provider.key_kind().is_ok())
}

/// True if this server has the provider of this configuration and, for Vault, can log in as it says.
pub(crate) fn has_provider(config: &CaConfiguration) -> bool {
    let can_log_in = || vault::read_config(config.config.reveal()).is_ok_and(|it| it.check_supported().is_ok());
    config.provider == BUILT_IN || (config.provider == VAULT && can_log_in())
}

impl Provider {
    pub(super) fn of(config: &CaConfiguration) -> Result<Self, Fault> {
        check_name(&config.provider).map_err(during("could not initialize provider"))?;
        let provider = Self::read(config).and_then(|provider| {
            provider.vault.iter().try_for_each(|vault| vault.check_supported()).map_err(fault).map(|()| provider)
        });
        provider.map_err(during("error configuring provider"))
    }

    /// As [`of`](Self::of), for a configuration that is not in use yet. Refuses one that would lock the authority out.
    pub(super) fn usable(config: &CaConfiguration) -> Result<Self, Fault> {
        let provider = Self::of(config)?;
        let checked = match provider.vault {
            Some(_) => provider.key_kind().map(drop),
            None => provider.check_keys().and_then(|()| provider.check_validity(now())),
        };
        checked.map(|()| provider).map_err(during("error configuring provider"))
    }

    /// Checks that this configuration may replace `old`. The key of a root that exists in Vault cannot change.
    pub(super) fn check_change_from(&self, old: &Self) -> Result<(), Fault> {
        let is_same_root =
            self.vault.as_ref().zip(old.vault.as_ref()).is_some_and(|(new, old)| new.has_root_path_of(old));
        // As in Consul, a default may be corrected: it need not describe a root that the operator generated.
        let field = match (old.key_type.as_str(), old.key_bits) {
            _ if !is_same_root => return Ok(()),
            (key_type, _) if !["", "ec", &self.key_type].contains(&key_type) => "PrivateKeyType",
            (_, key_bits) if ![0, 256, self.key_bits].contains(&key_bits) => "PrivateKeyBits",
            _ => return Ok(()),
        };
        Err(fault(format!(
            "new configuration is incompatible with previous configuration: cannot update the {field} field without \
             changing RootPKIPath"
        )))
    }

    /// Reads a configuration, and makes the checks that Consul makes before it starts.
    pub(super) fn read(configuration: &CaConfiguration) -> Result<Self, Fault> {
        let config = configuration.config.reveal();
        let vault = (configuration.provider == VAULT).then(|| vault::read_config(config).map(Arc::new)).transpose()?;
        // Consul knows snake case only in files. A stored key in snake case must mean nothing to either server.
        let known = config.clone().into_iter().flatten().filter(|(key, _)| key.iter().all(u8::is_ascii_alphabetic));
        // No field takes a list, but the decoder would read a list of one as its item.
        let known =
            known.map(|(key, value)| (key, if let Value::List(_) = value { Value::List(Vec::new()) } else { value }));
        let written: Written =
            loose::decode(&Value::Map(known.collect()), Mode::Document).map_err(during("error decoding config"))?;
        if vault.is_none() && written.private_key.reveal().is_empty() && !written.root_cert.is_empty() {
            return Err(fault("must provide a private key when providing a root cert"));
        }
        let provider = Self {
            leaf_ttl: written.leaf_ttl.unwrap_or(LEAF_TTL_DEFAULT),
            intermediate_ttl: written.intermediate_ttl.unwrap_or(INTERMEDIATE_TTL_DEFAULT),
            root_ttl: written.root_ttl.unwrap_or(ROOT_TTL_DEFAULT),
            limit: Limit::new(written.per_second.unwrap_or(PER_SECOND_DEFAULT), written.concurrent),
            private_key: written.private_key,
            root_cert: written.root_cert,
            cross_signs: vault.is_some() || !written.disable_cross_signing,
            vault,
            key_type: written.private_key_type.map_or_else(|| "ec".to_owned(), |name| name.to_string()),
            key_bits: written.private_key_bits.unwrap_or(256),
        };
        match provider.broken_bound() {
            Some(text) if !written.skip_validate => Err(fault(text)),
            _ => Ok(provider),
        }
    }

    /// Describes the first bound of lifetimes and key sizes that is not kept.
    fn broken_bound(&self) -> Option<String> {
        let Self { leaf_ttl: leaf, intermediate_ttl: intermediate, root_ttl: root, .. } = *self;
        let three_leaves = GoDuration(leaf.0.saturating_mul(3));
        Some(match (self.key_type.as_str(), self.key_bits) {
            _ if root < intermediate => format!(
                "root cert TTL is set and is not greater than intermediate cert ttl. \
                 root cert ttl: {root}, intermediate cert ttl: {intermediate}"
            ),
            _ if leaf < LEAF_TTL_MIN => format!("leaf cert TTL must be greater or equal than {LEAF_TTL_MIN}"),
            _ if leaf > LEAF_TTL_MAX => format!("leaf cert TTL must be less than {LEAF_TTL_MAX}"),
            _ if intermediate.0 < 3 * HOUR => "Intermediate Cert TTL must be greater or equal than 3h".to_owned(),
            _ if intermediate < three_leaves => {
                format!("Intermediate Cert TTL must be greater or equal than 3 * LeafCertTTL (>={three_leaves}).")
            }
            ("ec", 224 | 256 | 384 | 521) | ("rsa", 2048 | 4096) => return None,
            ("ec", _) => "EC key length must be one of (224, 256, 384, 521) bits".to_owned(),
            ("rsa", _) => "RSA key length must be 2048 or 4096 bits".to_owned(),
            _ => "private key type must be either 'ec' or 'rsa'".to_owned(),
        })
    }

    /// Checks that the keys can sign. Consul finds that out when the first leaf fails.
    fn check_keys(&self) -> Result<(), Fault> {
        self.key_kind()?;
        if self.root_cert.is_empty() {
            return self.given_key().map(drop);
        }
        signer(&self.root_cert, &self.private_key).map(drop)
    }

    /// Checks that certificates signed from `now` on will be valid, whatever `SkipValidate` says.
    fn check_validity(&self, now: i64) -> Result<(), Fault> {
        if self.leaf_ttl.min(self.intermediate_ttl).min(self.root_ttl).0 / SECOND <= BACKDATING_SECS {
            return Err(fault("a certificate with a TTL of 1m or less has expired when it is signed"));
        }
        match Certificate::parse(&self.root_cert).map(|root| root.terms) {
            Ok(terms) if terms.not_after < now => Err(fault("RootCert has expired")),
            Ok(terms) if terms.not_before > now + BACKDATING_SECS => Err(fault("RootCert is not valid yet")),
            _ => Ok(()),
        }
    }

    pub(super) fn given_key(&self) -> Result<Option<PrivateKey>, Fault> {
        (!self.private_key.reveal().is_empty()).then(|| private_key(&self.private_key)).transpose()
    }

    pub(super) fn key_kind(&self) -> Result<KeyKind, Fault> {
        KeyKind::named(&self.key_type, self.key_bits).map_err(fault)
    }

    /// Id of the record with this provider's key. A configuration with another id has another root or intermediate.
    pub(super) fn state_id(&self, is_primary: bool) -> GoStr {
        self.digest_with(&format!("{},{},{is_primary}", self.key_type, self.key_bits))
    }

    /// Ids under which earlier versions of Consul have stored that record.
    pub(super) fn former_state_ids(&self, is_primary: bool) -> [GoStr; 2] {
        [self.digest_with(&is_primary.to_string()), format!("{},{}", self.private_key.reveal(), self.root_cert).into()]
    }

    fn digest_with(&self, rest: &str) -> GoStr {
        sha256_text(&[self.private_key.reveal().as_bytes(), &self.root_cert, rest.as_bytes()].join(&b',')).into()
    }
}

fn check_name(provider: &GoStr) -> Result<(), Fault> {
    match &*provider.to_str_lossy() {
        BUILT_IN | VAULT => Ok(()),
        AWS => Err(fault(format!(
            "the CA provider \"{AWS}\" is not supported: proconsul has the providers \"{BUILT_IN}\" and \"{VAULT}\""
        ))),
        name => Err(fault(format!("unknown CA provider {}", GoQuoted(name)))),
    }
}

/// Reads a CA's certificate and its key.
pub(super) fn signer(certificate: &[u8], key: &Secret) -> Result<Signer, Fault> {
    let certificate = Certificate::parse(certificate).map_err(during("error parsing CA cert"))?;
    Signer::new(certificate, private_key(key)?).map_err(fault)
}

fn private_key(pem: &Secret) -> Result<PrivateKey, Fault> {
    PrivateKey::parse(pem.reveal()).map_err(during("error parsing private key"))
}

/// True in the first half of a certificate's life.
pub(super) fn is_young(terms: Terms, now: i64) -> bool {
    now < terms.not_before.midpoint(terms.not_after)
}

/// Terms of a certificate that is signed now.
pub(super) fn terms(serial: u64, ttl: GoDuration) -> Terms {
    let not_before = now() - BACKDATING_SECS;
    Terms { serial, not_before, not_after: not_before + ttl.0 / SECOND }
}
