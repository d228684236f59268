//! Vault as the provider.
//!
//! Vault has the keys, and the state store has the root with its intermediates, in the same records as under Consul. An intermediate
//! signs the leaves, even in the primary datacenter. Vault switches to a new intermediate before the log entry that publishes it, and no
//! transaction spans the two. So every leaf is checked against the stored intermediate, and a leader that finds another usable
//! intermediate in Vault publishes that one.
mod replacement; // intermediates that cannot sign

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use parking_lot::Mutex;
use proconsul_ca::{Certificate, Csr, Identity, SpiffeId, VerifiedCsr};
use proconsul_msgpack::{GoStr, Value};
use proconsul_netrpc::Fault;
use proconsul_structs::{
    GoDuration, Map,
    connect_ca::{CaConfiguration, CaRoot},
};
use proconsul_types::internal::backoff::RetryBackoff;
use proconsul_vault::{CaSubject, Config, IntermediateRequest, Vault};
use tokio::{sync::Notify, time::timeout};

use self::replacement::ReplacementLimit;
use super::{
    SignError, StoredCa, during, fault, now, primary,
    provider::{Provider, is_young},
    secondary,
    stored::domain_of_cluster,
    writes,
};
use crate::{Failure, Services};

/// Clients that are kept: the one of the stored configuration, and the one of its predecessor or of a change in progress.
const CLIENTS_MAX: usize = 2;
/// Pause after a first failed renewal of the token. It doubles with each further one.
const BACKOFF_FIRST: Duration = Duration::from_secs(1);
/// Longest pause after a failed renewal of the token.
const BACKOFF_MAX: Duration = Duration::from_secs(32);
/// Longest time between two looks at the intermediate or the token, in seconds.
const CHECK_SECS_MAX: u64 = 3600;

/// Clients of Vault, by configuration. A client outlives changes of other keys, because a login may use up its credential.
#[derive(Default)]
pub(super) struct Clients {
    /// The most recently used client is first.
    recent: Mutex<Vec<Arc<Client>>>,
    /// Wakes the leader task after a signature has failed.
    pub(super) failed: Notify,
    /// Error of the leader task's last round, for callers that find no root.
    last_failure: Mutex<Option<String>>,
}

/// Client of one Vault configuration.
pub(super) struct Client {
    pub(super) vault: Vault,
    /// The mounts and the role have been checked, and no request has failed since.
    is_prepared: AtomicBool,
    /// Key that waits for its certificate. It is used again, so that failed attempts do not fill the mount with keys.
    unsigned: Mutex<Option<(CaSubject, IntermediateRequest)>>,
    replacements: Mutex<ReplacementLimit>,
    /// Key ID of the last usable intermediate that this client has seen or installed; empty before the first.
    held_key_id: Mutex<String>,
}

/// An intermediate that the root has signed, and that Vault does not use yet.
struct SignedIntermediate {
    request: IntermediateRequest,
    certificate: Certificate,
    /// The certificate and its issuers, as PEM.
    bundle: String,
}

impl Clients {
    pub(super) fn note_round(&self, failure: Option<&Failure>) {
        *self.last_failure.lock() = failure.map(Failure::to_string);
    }

    pub(super) fn last_failure(&self) -> Option<String> {
        self.last_failure.lock().clone()
    }

    /// Makes the leader task check the mounts again, which another leader may have changed.
    pub(super) fn forget_preparation(&self) {
        self.recent.lock().iter().for_each(|client| client.is_prepared.store(false, Relaxed));
    }
}

impl Client {
    /// Returns the client of a configuration. A new client has not contacted Vault yet.
    pub(super) fn of(services: &Services, config: &Config) -> Arc<Self> {
        let mut recent = services.connect.vaults.recent.lock();
        let client = match recent.iter().position(|client| client.vault.config() == config) {
            Some(at) => recent.remove(at),
            None => {
                let vault = Vault::new(config.clone(), services.features.connect.token_dirs.clone());
                Arc::new(Self {
                    vault,
                    is_prepared: AtomicBool::new(false),
                    unsigned: Mutex::new(None),
                    replacements: Mutex::default(),
                    held_key_id: Mutex::default(),
                })
            }
        };
        recent.insert(0, Arc::clone(&client));
        recent.truncate(CLIENTS_MAX);
        client
    }

    /// Returns the client of the stored configuration, if that is for Vault.
    pub(super) fn of_stored(services: &Services, stored: &StoredCa) -> Option<Arc<Self>> {
        let provider = stored.config().and_then(Provider::of).ok()?;
        Some(Self::of(services, provider.vault.as_deref()?))
    }

    /// Returns the client for a change of the configuration. Unless it is in use, it does not remember earlier failures.
    pub(super) fn for_change(services: &Services, stored: &StoredCa, config: &Config) -> Arc<Self> {
        if Self::of_stored(services, stored).is_none_or(|client| client.vault.config() != config) {
            services.connect.vaults.recent.lock().retain(|client| client.vault.config() != config);
        }
        let client = Self::of(services, config);
        // The change may remove the cause of earlier replacements, so it does not wait for their pause.
        *client.replacements.lock() = ReplacementLimit::default();
        client
    }

    /// Signs a leaf, and checks that it has the requested URI.
    pub(super) async fn leaf(
        &self,
        services: &Services,
        csr: &VerifiedCsr,
        ttl: GoDuration,
    ) -> Result<Certificate, SignError> {
        let pem = csr.to_pem();
        let uri = requested_uri(&pem, csr)?;
        let leaf = self.vault.sign_leaf(&pem, duration(ttl)).await.map_err(|error| {
            if error.is_rate_limit() {
                return SignError::RateLimited;
            }
            if !error.is_bad_request() {
                self.is_prepared.store(false, Relaxed);
            }
            services.connect.vaults.failed.notify_one();
            during("error issuing cert")(error).into()
        })?;
        let leaf = parse(leaf.as_bytes())?;
        if leaf.names.uris != [uri] {
            return Err(fault("Vault has signed other URIs than the CSR has: check its role leaf-cert").into());
        }
        Ok(leaf)
    }

    async fn prepare(&self, provider: &Provider) -> Result<(), Fault> {
        let prepared = self.vault.prepare(duration(provider.intermediate_ttl), duration(provider.leaf_ttl)).await;
        prepared.map_err(during("error configuring provider"))?;
        self.is_prepared.store(true, Relaxed);
        Ok(())
    }

    /// True if Vault signs with the stored intermediate of `root`, and that is in the first half of its life.
    async fn is_up_to_date(&self, provider: &Provider, root: &CaRoot) -> Result<bool, Fault> {
        Ok(self.is_prepared.load(Relaxed)
            && self.usable(root).await?.is_some_and(|held| is_published(&held, root))
            && self.failed_trial(provider, root).await?.is_none())
    }

    /// Returns the intermediate in Vault, if it belongs to `root` and is in the first half of its life.
    async fn usable(&self, root: &CaRoot) -> Result<Option<Certificate>, Fault> {
        let held = self.vault.intermediate().await.map_err(fault)?;
        let held = held.and_then(|pem| Certificate::parse(pem.as_bytes()).ok());
        let held = held.filter(|held| {
            is_young(held.terms, now()) && (is_published(held, root) || secondary::check_issued(held, root).is_ok())
        });
        Ok(held.inspect(|held| *self.held_key_id.lock() = held.key_id()))
    }

    /// True if the published intermediate was in this mount and is not due for renewal. Without a usable intermediate, this tells a
    /// deletion from a renewal, a new root and a new mount.
    fn has_lost_intermediate(&self, root: &CaRoot) -> bool {
        signing_certificate(root)
            .is_some_and(|stored| is_young(stored.terms, now()) && stored.key_id() == *self.held_key_id.lock())
    }

    /// Returns `root` with the intermediate that Vault signs with, which is a new one if necessary.
    async fn with_intermediate(
        &self,
        services: &Services,
        provider: &Provider,
        mut root: CaRoot,
    ) -> Result<CaRoot, Fault> {
        let pem = match self.usable(&root).await? {
            Some(held) => match self.failed_trial(provider, &root).await? {
                None if is_published(&held, &root) => return Ok(root),
                None => held.to_pem(),
                Some(error) => {
                    let replaced = Box::pin(self.replace(services, provider, &root)).await;
                    let pem =
                        replaced.map_err(|why| fault(format!("the intermediate cannot sign ({error}): {why}")))?;
                    tracing::warn!(%error, "replaced an intermediate certificate that Vault could not sign with");
                    pem
                }
            },
            None if self.has_lost_intermediate(&root) => {
                let replaced = Box::pin(self.replace(services, provider, &root)).await;
                let pem = replaced.map_err(during("the intermediate is missing from Vault"))?;
                tracing::warn!("replaced an intermediate certificate that was missing from Vault");
                pem
            }
            None => {
                let renewed = async {
                    let signed = self.signed_intermediate(services, provider, &root).await?;
                    self.install(services, &root, signed).await
                };
                renewed.await.map_err(during("error generating new intermediate cert"))?
            }
        };
        let key_id = parse(pem.as_bytes())?.key_id();
        self.held_key_id.lock().clone_from(&key_id);
        tracing::info!(key_id, "Vault signs with a new intermediate certificate");
        secondary::append_intermediate(&mut root, pem.into(), &key_id);
        Ok(root)
    }

    async fn signed_intermediate(
        &self,
        services: &Services,
        provider: &Provider,
        root: &CaRoot,
    ) -> Result<SignedIntermediate, Fault> {
        let subject = subject(services, provider, &root.external_trust_domain)?;
        let unsigned = self.unsigned.lock().clone().filter(|(earlier, _)| *earlier == subject);
        let request = match unsigned {
            Some((_, request)) => request,
            None => self.vault.request_intermediate(&subject).await.map_err(fault)?,
        };
        *self.unsigned.lock() = Some((subject, request.clone()));
        let bundle = if services.is_primary() {
            let ttl = duration(provider.intermediate_ttl);
            self.vault.sign_intermediate(&request.csr, ttl, false).await.map_err(fault)?
        } else {
            secondary::signed_by_primary(services, &request.csr).await?.to_string()
        };
        Ok(SignedIntermediate { request, certificate: parse(bundle.as_bytes())?, bundle })
    }

    /// Makes Vault sign with a new intermediate, and returns the PEM to publish.
    async fn install(&self, services: &Services, root: &CaRoot, signed: SignedIntermediate) -> Result<String, Fault> {
        let SignedIntermediate { request, certificate, bundle } = signed;
        secondary::check_issued(&certificate, root).map_err(during("the signed certificate is refused"))?;
        *self.unsigned.lock() = None;
        self.vault.install(&request, &bundle).await.map_err(fault)?;
        // As in Consul, only a secondary datacenter stores the issuers that follow the certificate.
        Ok(if services.is_primary() { certificate.to_pem() } else { bundle })
    }

    /// Reads the root mount's certificate. Returns it with its record, which is the stored one if the root is the active root.
    async fn root(
        &self,
        services: &Services,
        stored: &StoredCa,
        provider: &Provider,
        config: &CaConfiguration,
    ) -> Result<(Certificate, CaRoot), Fault> {
        let subject = subject(services, provider, &config.cluster_id)?;
        let chain = self.vault.root(&subject, duration(provider.root_ttl)).await;
        let chain = GoStr::from(chain.map_err(during("error generating CA root certificate"))?);
        let certificate = usable_root(&chain)?;
        let mut root = primary::root_record(&certificate, &chain, config)?;
        if let Some(active) = stored.active().filter(|active| active.id == root.id) {
            root = CaRoot { root_cert: root.root_cert, ..active.clone() };
        }
        Ok((certificate, root))
    }
}

/// Parses the certificate of the root mount, and checks that a leader can sign under it.
pub(super) fn usable_root(chain: &[u8]) -> Result<Certificate, Fault> {
    let certificate = parse(chain)?;
    if certificate.terms.not_after < now() {
        return Err(fault("the certificate of RootPKIPath has expired"));
    }
    certificate.key_kind().map_err(during("the certificate of RootPKIPath cannot be the root"))?;
    Ok(certificate)
}

/// Stores a configuration in the primary datacenter, and makes the certificate of its root mount the active root.
pub(super) async fn adopt_root(
    services: &Services,
    stored: &StoredCa,
    client: &Client,
    provider: &Provider,
    config: CaConfiguration,
) -> Result<(), Failure> {
    client.prepare(provider).await?;
    let (certificate, mut root) = client.root(services, stored, provider, &config).await?;
    let is_rotation = stored.active().is_some_and(|active| active.id != root.id);
    // Cross-signing comes first, because the new intermediate may replace the one that signs under the old root.
    let needs_bridge = is_rotation && !config.force_without_cross_signing;
    if needs_bridge {
        let predecessor = primary::cross_signer(services, stored)?;
        root.intermediate_certs = Some(vec![predecessor.cross_sign(services, certificate).await?.into()]);
    }
    let root = client.with_intermediate(services, provider, root).await?;
    if stored.active() == Some(&root) {
        writes::set_config(services, config).await?;
    } else {
        let id = root.id.clone();
        writes::activate(services, stored, root, config).await?;
        if is_rotation {
            tracing::info!(%id, cross_signed = needs_bridge, "the service mesh has a new root certificate");
        }
    }
    primary::forget_old_key(services, stored, provider).await;
    Ok(())
}

/// Brings the primary datacenter up to date: sets up the mounts, renews the intermediate, and follows the root mount's certificate.
pub(super) async fn maintain_root(services: &Services, stored: &StoredCa, client: &Client) -> Result<(), Failure> {
    let config = stored.config()?;
    let provider = Provider::of(config)?;
    if let Some(active) = stored.active()
        && client.is_up_to_date(&provider, active).await?
    {
        return Ok(());
    }
    client.prepare(&provider).await?;
    let updated = async {
        let (_, root) = client.root(services, stored, &provider, config).await?;
        client.with_intermediate(services, &provider, root).await
    };
    let root = updated.await.inspect_err(|_| client.is_prepared.store(false, Relaxed))?;
    match stored.active() {
        Some(active) if *active == root => return Ok(()),
        Some(active) if active.id != root.id => {
            tracing::warn!(id = %root.id, "RootPKIPath has another certificate, which becomes the root without cross-signing");
        }
        _ => {}
    }
    writes::activate(services, stored, root, config.clone()).await
}

/// Brings a secondary datacenter up to date with the active root of the primary datacenter.
pub(super) async fn follow(
    services: &Services,
    stored: &StoredCa,
    client: &Client,
    primary: CaRoot,
) -> Result<(), Failure> {
    let root = stored.active().filter(|own| own.id == primary.id).cloned().unwrap_or(primary);
    let config = stored.config()?;
    let provider = Provider::of(config)?;
    if stored.active() == Some(&root) && client.is_up_to_date(&provider, &root).await? {
        return Ok(());
    }
    client.prepare(&provider).await?;
    let root = client.with_intermediate(services, &provider, root).await?;
    if stored.active() == Some(&root) { Ok(()) } else { writes::activate(services, stored, root, config.clone()).await }
}

/// Stores a configuration in a secondary datacenter. Gets an intermediate unless the mount has a usable one.
pub(super) async fn adopt_intermediate(
    services: &Services,
    stored: &StoredCa,
    client: &Client,
    provider: &Provider,
    config: CaConfiguration,
) -> Result<(), Failure> {
    client.prepare(provider).await?;
    let root = match stored.active() {
        Some(own) => own.clone(),
        None => secondary::primary_root(services, 0).await?.0,
    };
    writes::activate(services, stored, client.with_intermediate(services, provider, root).await?, config).await
}

/// Deletes the intermediate mount of the configuration before a rotation, unless its successor uses the path.
pub(super) async fn unmount_former(former: &Client, successor: &Provider) {
    let is_used = successor.vault.as_deref().is_some_and(|next| former.vault.config().is_intermediate_used_by(next));
    if !is_used && let Err(error) = former.vault.unmount_intermediate().await {
        tracing::warn!(%error, "the former intermediate mount remains in Vault");
    }
}

/// Returns the time until the stored intermediate is looked at again: half of its life, or an hour.
pub(super) fn next_check(stored: &StoredCa) -> Duration {
    let due = stored.active().and_then(signing_certificate).map(|it| it.terms.not_before.midpoint(it.terms.not_after));
    let secs = due.map_or(CHECK_SECS_MAX, |due| u64::try_from(due - now()).unwrap_or(0));
    Duration::from_secs(secs.clamp(1, CHECK_SECS_MAX))
}

/// Renews the token of the stored configuration until the future is dropped.
pub(super) async fn renew_token(services: Arc<Services>) {
    let mut backoff = RetryBackoff::new(BACKOFF_FIRST, BACKOFF_MAX);
    loop {
        let stored = StoredCa::current(&services);
        let Some(client) = Client::of_stored(&services, &stored) else {
            stored.outdated(&services).await;
            continue;
        };
        let pause = match Box::pin(client.vault.renew_token()).await {
            Ok(pause) => {
                backoff.reset();
                pause.min(Duration::from_secs(CHECK_SECS_MAX))
            }
            Err(error) => {
                let again_in = backoff.next_pause();
                tracing::warn!(%error, ?again_in, "the Vault token could not be obtained or renewed");
                again_in
            }
        };
        let _unchanged = timeout(pause, stored.outdated(&services)).await;
    }
}

/// Returns the stored intermediate that signs the leaves of a root.
pub(super) fn signing_certificate(root: &CaRoot) -> Option<Certificate> {
    let last = Certificate::parse(root.intermediate_certs.iter().flatten().next_back()?).ok()?;
    (root.signing_key_id == *last.key_id()).then_some(last)
}

/// Reads the keys of a CA configuration that concern Vault.
pub(super) fn read_config(config: &Map<Value>) -> Result<Config, Fault> {
    Config::read(&config.iter().flatten().map(|(key, value)| (key.to_string(), json(value))).collect()).map_err(fault)
}

pub(super) fn duration(ttl: GoDuration) -> Duration {
    Duration::from_nanos(u64::try_from(ttl.0).unwrap_or(0))
}

fn json(value: &Value) -> serde_json::Value {
    match value {
        Value::Nil | Value::Ext { .. } | Value::Pairs(_) => serde_json::Value::Null,
        Value::Bool(yes) => (*yes).into(),
        Value::Int(number) => (*number).into(),
        Value::Uint(number) => (*number).into(),
        Value::F32(number) => json(&Value::F64((*number).into())),
        // The HTTP API stores every number as a float.
        Value::F64(number) => number.to_string().parse::<i64>().map_or_else(|_| (*number).into(), Into::into),
        Value::Str(text) => text.to_string().into(),
        Value::Bytes(bytes) => String::from_utf8_lossy(bytes).into(),
        Value::List(items) => items.iter().map(json).collect(),
        Value::Map(pairs) => pairs.iter().map(|(key, value)| (key.to_string(), json(value))).collect(),
    }
}

fn subject(services: &Services, provider: &Provider, cluster_id: &GoStr) -> Result<CaSubject, Fault> {
    let (key_type, key_bits) = provider.key_kind()?.name();
    Ok(CaSubject::new(&domain_of_cluster(cluster_id), services.is_primary(), key_type, key_bits))
}

fn is_published(intermediate: &Certificate, root: &CaRoot) -> bool {
    signing_certificate(root).is_some_and(|stored| stored.fingerprint() == intermediate.fingerprint())
}

fn parse(pem: &[u8]) -> Result<Certificate, Fault> {
    Certificate::parse(pem).map_err(during("error parsing a certificate"))
}

/// Returns the one URI of a request, as its sender wrote it. Vault copies the names, so they cannot be corrected as the built-in
/// provider corrects them. An agent therefore keeps its provisional trust domain, and a service must use its one spelling.
fn requested_uri(pem: &str, csr: &VerifiedCsr) -> Result<String, SignError> {
    let requested = Csr::parse(pem.as_bytes()).map_err(fault)?.names;
    let ([uri], [], [certified]) =
        (requested.uris.as_slice(), requested.emails.as_slice(), csr.names().uris.as_slice())
    else {
        return Err(SignError::Invalid("CSR SAN must have one URI, and no email address".to_owned()));
    };
    let identity = |uri| SpiffeId::parse(uri).map(|id| id.identity).map_err(fault);
    let named = identity(uri)?;
    if uri == certified || (named == identity(certified)? && !matches!(named, Identity::Service { .. })) {
        return Ok(uri.clone());
    }
    Err(SignError::Invalid(format!("SPIFFE ID in CSR must be spelled {certified}")))
}
