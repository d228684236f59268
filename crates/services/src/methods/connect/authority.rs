//! The store's authority, parsed for signing.
use std::{sync::Arc, time::Duration};

use proconsul_ca::{Signer, Terms, VerifiedCsr};
use proconsul_msgpack::Time;
use proconsul_netrpc::Fault;
use tokio::time::{Instant, timeout_at};

use super::{
    StoredCa, during, fault, off_runtime,
    provider::{self, Provider},
    stored::with_line_end,
};
use crate::Services;

/// Longest wait of a request for an authority that is being founded or renewed.
const READY_WAIT_MAX: Duration = Duration::from_secs(2);

/// Authority whose key belongs to the active root.
pub(super) struct Authority {
    pub(super) provider: Provider,
    pub(super) trust_domain: String,
    /// The root in the primary datacenter, an intermediate elsewhere.
    pub(super) signer: Signer,
    /// Certificates that follow each leaf, as PEM.
    chain: String,
    root_not_after: i64,
    source: StoredCa,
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
        let authority = Arc::new(Self::parse(stored, Provider::of(stored.config()?)?, services.is_primary())?);
        cache.store(Some(Arc::clone(&authority)));
        Ok(authority)
    }

    /// Joins the active root with the stored key of a provider.
    pub(super) fn parse(stored: &StoredCa, provider: Provider, is_primary: bool) -> Result<Self, Fault> {
        let root = stored.active().ok_or_else(|| fault("no root certificate"))?;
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
        Ok(Self {
            provider,
            trust_domain: stored.trust_domain()?,
            signer,
            chain: root.intermediate_certs.iter().flatten().map(with_line_end).collect(),
            root_not_after: root.not_after.unix().0,
            source: stored.clone(),
        })
    }

    /// Refuses to sign what no peer would accept.
    pub(super) fn check_unexpired(&self, now: i64) -> Result<(), Fault> {
        let ends = [("root", self.root_not_after), ("intermediate", self.signer.certificate().terms.not_after)];
        let Some((which, end)) = ends.into_iter().find(|(_, end)| *end < now) else { return Ok(()) };
        let date = Time::from_unix(end, 0).to_string().replace(['T', 'Z'], " ");
        Err(fault(format!("{which} expired: certificate expired, expiration date: {date}+0000 UTC ")))
    }

    /// Signs a leaf. Returns it with the intermediates behind it.
    pub(super) async fn leaf(self: Arc<Self>, csr: VerifiedCsr, serial: u64) -> Result<(String, Terms), Fault> {
        let terms = provider::terms(serial, self.provider.leaf_ttl);
        off_runtime(move || Ok((self.signer.leaf(&csr, terms)? + self.chain.as_str(), terms))).await
    }
}
