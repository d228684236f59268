//! Parses the active CA's certificate and key from the state store, and signs with them.
use std::{sync::Arc, time::Duration};

use proconsul_ca::{Certificate, Names, Signer, Terms, VerifiedCsr, serial_text};
use proconsul_msgpack::Time;
use proconsul_netrpc::Fault;
use proconsul_structs::GoDuration;
use tokio::time::{Instant, timeout, timeout_at};

use super::{
    SignError, StoredCa, during, fault, off_runtime,
    provider::{self, HOUR, Provider},
    stored::with_line_end,
    vault, writes,
};
use crate::{Failure, Services};

/// Longest wait of a request for an authority that is being founded or renewed.
const READY_WAIT_MAX: Duration = Duration::from_secs(2);

/// Time in which peers that know only the old root accept leaves of the new one, if the built-in provider cross-signs.
const CROSS_SIGNED_TTL: GoDuration = GoDuration(7 * 24 * HOUR);

/// Authority whose key belongs to the active root.
pub(super) struct Authority {
    pub(super) provider: Provider,
    pub(super) trust_domain: String,
    key: SigningKey,
    /// Terms of the certificate that signs leaves.
    pub(super) signing_terms: Terms,
    /// Certificates that follow each leaf, as PEM.
    chain: String,
    root_not_after: i64,
    source: StoredCa,
}

/// Place of the key that signs leaves.
enum SigningKey {
    /// The state store: the root's key in the primary datacenter, an intermediate's key elsewhere.
    Stored(Arc<Signer>),
    /// Vault, for this intermediate certificate in PEM.
    Vault(Arc<vault::Client>, String),
}

/// Signed leaf.
pub(super) struct Leaf {
    /// The leaf with the intermediates behind it.
    pub(super) pem: String,
    pub(super) serial: String,
    pub(super) terms: Terms,
    pub(super) names: Names,
}

impl Authority {
    /// Returns the current authority, and waits a moment if there is none.
    pub(super) async fn ready(services: &Services) -> Result<Arc<Self>, Fault> {
        let deadline = Instant::now() + READY_WAIT_MAX;
        loop {
            let stored = StoredCa::current(services);
            let authority = Self::of(services, &stored);
            if authority.is_ok() || timeout_at(deadline, stored.outdated(services)).await.is_err() {
                return authority.map_err(during("CA is uninitialized and unable to sign certificates yet"));
            }
        }
    }

    /// Returns the authority of these records. Keys are parsed once after each change.
    pub(super) fn of(services: &Services, stored: &StoredCa) -> Result<Arc<Self>, Fault> {
        let cache = &services.connect.parsed;
        if let Some(known) = cache.load_full().filter(|known| known.source.is_same(stored)) {
            return Ok(known);
        }
        let authority = Arc::new(Self::parse(services, stored, Provider::of(stored.config()?)?)?);
        cache.store(Some(Arc::clone(&authority)));
        Ok(authority)
    }

    /// Joins the active root with the key of a provider.
    pub(super) fn parse(services: &Services, stored: &StoredCa, provider: Provider) -> Result<Self, Fault> {
        let Some(root) = stored.active() else {
            let cause = services.connect.vaults.last_failure().filter(|_| provider.vault.is_some());
            return Err(fault(cause.map_or("no root certificate".into(), |it| format!("no root certificate: {it}"))));
        };
        let (key, signing_terms) = if let Some(config) = &provider.vault {
            let certificate = vault::signing_certificate(root).ok_or_else(|| fault("no intermediate certificate"))?;
            (SigningKey::Vault(vault::Client::of(services, config), certificate.to_pem()), certificate.terms)
        } else {
            let is_primary = services.is_primary();
            let state = stored.state(&provider, is_primary).ok_or_else(|| fault("provider not initialized"))?;
            let certificate = if is_primary { &state.root_cert } else { &state.intermediate_cert };
            let signer = provider::signer(certificate, &state.private_key)?;
            let (found, expected) = if is_primary {
                (signer.certificate().fingerprint(), &root.id)
            } else {
                (signer.certificate().key_id(), &root.signing_key_id)
            };
            if *expected != *found {
                return Err(fault(format!("the stored key is for {found}, and the active root needs {expected}")));
            }
            let terms = signer.certificate().terms;
            (SigningKey::Stored(Arc::new(signer)), terms)
        };
        Ok(Self {
            provider,
            trust_domain: stored.trust_domain()?,
            key,
            signing_terms,
            chain: root.intermediate_certs.iter().flatten().map(with_line_end).collect(),
            root_not_after: root.not_after.unix().0,
            source: stored.clone(),
        })
    }

    /// Refuses to sign what no peer would accept.
    pub(super) fn check_unexpired(&self, now: i64) -> Result<(), Fault> {
        let ends = [("root", self.root_not_after), ("intermediate", self.signing_terms.not_after)];
        let Some((which, end)) = ends.into_iter().find(|(_, end)| *end < now) else { return Ok(()) };
        let date = Time::from_unix(end, 0).to_string().replace(['T', 'Z'], " ");
        Err(fault(format!("{which} expired: certificate expired, expiration date: {date}+0000 UTC ")))
    }

    /// Takes a serial number from the log. `None`: Vault chooses them.
    pub(super) async fn next_serial(&self, services: &Services) -> Result<Option<u64>, Failure> {
        match self.key {
            SigningKey::Stored(_) => writes::next_serial(services).await.map(Some),
            SigningKey::Vault(..) => Ok(None),
        }
    }

    /// Signs a leaf. If that fails while Vault's intermediate or mount is being replaced, the succeeding authority signs it.
    pub(super) async fn leaf(
        &self,
        services: &Services,
        csr: VerifiedCsr,
        serial: Option<u64>,
    ) -> Result<Leaf, SignError> {
        let is_replaced = || !self.source.is_same(&StoredCa::current(services));
        match self.try_leaf(services, &csr, serial).await {
            Err(SignError::Failed(_)) if matches!(self.key, SigningKey::Vault(..)) && is_replaced() => {
                Self::ready(services).await?.try_leaf(services, &csr, serial).await
            }
            signed => signed,
        }
    }

    async fn try_leaf(&self, services: &Services, csr: &VerifiedCsr, serial: Option<u64>) -> Result<Leaf, SignError> {
        match &self.key {
            SigningKey::Stored(signer) => {
                let serial = match serial {
                    Some(serial) => serial,
                    None => writes::next_serial(services).await.map_err(Fault::from)?,
                };
                let terms = provider::terms(serial, self.provider.leaf_ttl);
                let names = csr.names().clone();
                let signer = Arc::clone(signer);
                let csr = csr.clone();
                let pem = off_runtime(move || signer.leaf(&csr, terms)).await?;
                Ok(Leaf { pem: pem + self.chain.as_str(), serial: serial_text(serial), terms, names })
            }
            SigningKey::Vault(client, intermediate) => {
                let leaf = Box::pin(client.leaf(services, csr, self.provider.leaf_ttl)).await?;
                if !leaf.is_signed_by(intermediate.as_bytes()) {
                    services.connect.vaults.failed.notify_one();
                    let _unchanged = timeout(READY_WAIT_MAX, self.source.outdated(services)).await;
                    return Err(fault("Vault signs with an intermediate that is not published yet; try again").into());
                }
                let pem = leaf.to_pem() + self.chain.as_str();
                Ok(Leaf { pem, serial: leaf.serial_text(), terms: leaf.terms, names: leaf.names })
            }
        }
    }

    /// Signs the intermediate certificate of a secondary datacenter.
    pub(super) async fn intermediate(&self, services: &Services, csr: VerifiedCsr) -> Result<String, Failure> {
        let ttl = self.provider.intermediate_ttl;
        match &self.key {
            SigningKey::Stored(signer) => {
                let signer = Arc::clone(signer);
                let terms = provider::terms(writes::next_serial(services).await?, ttl);
                Ok(off_runtime(move || signer.intermediate(&csr, terms)).await?)
            }
            SigningKey::Vault(client, _) => {
                let signed = Box::pin(client.vault.sign_intermediate(&csr.to_pem(), vault::duration(ttl), true)).await;
                Ok(signed.map_err(fault)?)
            }
        }
    }

    /// Signs the root that succeeds this authority's root.
    pub(super) async fn cross_sign(&self, services: &Services, successor: Certificate) -> Result<String, Failure> {
        match &self.key {
            SigningKey::Stored(signer) => {
                let terms = provider::terms(writes::next_serial(services).await?, CROSS_SIGNED_TTL);
                let signer = Arc::clone(signer);
                Ok(off_runtime(move || signer.cross_sign(&successor, terms)).await?)
            }
            SigningKey::Vault(client, _) => {
                let signed = Box::pin(client.vault.cross_sign(&successor.to_pem())).await;
                Ok(signed.map_err(cannot_cross_sign)?)
            }
        }
    }
}

pub(super) fn cannot_cross_sign(cause: impl std::fmt::Display) -> Fault {
    fault(format!(
        "the current CA cannot cross-sign the new root ({cause}); with ForceWithoutCrossSigning the root is replaced \
         anyway, and connections fail until all proxies know it"
    ))
}
