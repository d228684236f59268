//! Replaces an intermediate that Vault cannot sign with, such as a revoked or deleted one, or one that a leaf would outlive.
//!
//! A failure to sign a leaf proves nothing about the intermediate, because the CSR may be at fault, and a client must not be able to
//! force new intermediates. So the leader tests the intermediate by having it sign a CSR that the leader makes itself. A new intermediate
//! is published only after it has passed the same test, because each published intermediate renews all leaves and lengthens their chains.
use std::time::Duration;

use proconsul_ca::{KeyKind, Names, PrivateKey};
use proconsul_netrpc::Fault;
use proconsul_structs::connect_ca::CaRoot;
use proconsul_types::internal::{backoff::pause_after, metric};
use tokio::time::Instant;

use super::{Client, duration};
use crate::{
    Services,
    methods::connect::{
        fault, now,
        provider::{Provider, SECOND},
        stored::domain_of_cluster,
    },
};

/// Pause after a first replacement. It doubles with each further one.
const PAUSE_FIRST: Duration = Duration::from_secs(5);
/// Longest pause between two replacements.
const PAUSE_MAX: Duration = Duration::from_secs(600);
/// Time without a replacement after which the pause begins at [`PAUSE_FIRST`] again.
const RESET_AFTER: Duration = Duration::from_secs(3600);

/// Limits the rate at which the root signs replacements.
#[derive(Default)]
pub(super) struct ReplacementLimit {
    last: Option<Instant>,
    in_a_row: u32,
}

impl ReplacementLimit {
    /// Returns the time until the next replacement is allowed.
    fn remaining(&self, now: Instant) -> Duration {
        let pause = pause_after(self.in_a_row, PAUSE_FIRST, PAUSE_MAX);
        self.last.map_or(Duration::ZERO, |last| pause.saturating_sub(now - last))
    }

    fn count(&mut self, now: Instant) {
        let is_in_a_row = self.last.replace(now).is_some_and(|last| now - last < RESET_AFTER);
        self.in_a_row = if is_in_a_row { self.in_a_row.saturating_add(1) } else { 1 };
    }
}

impl Client {
    /// Has Vault sign a leaf that names no service, for a key that is dropped. Returns Vault's error if another intermediate might help,
    /// which is not so if Vault is unreachable, sealed or busy, or denies the token.
    pub(super) async fn failed_trial(
        &self,
        provider: &Provider,
        root: &CaRoot,
    ) -> Result<Option<proconsul_vault::Error>, Fault> {
        let names = Names::of_uri(format!("spiffe://{}/trial", domain_of_cluster(&root.external_trust_domain)));
        let csr = PrivateKey::generate(KeyKind::P256).and_then(|key| key.request(&names)).map_err(fault)?;
        let signed = self.vault.sign_leaf(&csr, duration(provider.leaf_ttl)).await;
        Ok(signed.err().filter(|error| matches!(error.status(), Some(400 | 500))))
    }

    /// Replaces the intermediate after its deletion or a failed trial, and returns the PEM to publish.
    pub(super) async fn replace(
        &self,
        services: &Services,
        provider: &Provider,
        root: &CaRoot,
    ) -> Result<String, Fault> {
        let remaining = self.replacements.lock().remaining(Instant::now());
        if !remaining.is_zero() {
            return Err(fault(format!("the next replacement is allowed in {remaining:.0?}")));
        }
        let signed = self.signed_intermediate(services, provider, root).await?;
        self.replacements.lock().count(Instant::now());
        if signed.certificate.terms.not_after < now() + provider.leaf_ttl.0 / SECOND {
            return Err(fault(
                "a leaf would outlive a new intermediate too: lower LeafCertTTL, or check the root's expiry, its mount's \
                 max_lease_ttl, and IntermediateCertTTL in the primary datacenter",
            ));
        }
        let pem = self.install(services, root, signed).await?;
        metrics::counter!(metric::VAULT_REPLACED.name).increment(1);
        match self.failed_trial(provider, root).await? {
            None => Ok(pem),
            Some(error) => Err(fault(format!("a new intermediate fails too: {error}"))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pause_doubles_up_to_ten_minutes_and_begins_anew_after_a_quiet_hour() {
        let mut limit = ReplacementLimit::default();
        let mut now = Instant::now();
        for seconds in [0, 5, 10, 20, 40, 80, 160, 320, 600, 600] {
            assert_eq!(limit.remaining(now).as_secs(), seconds);
            now += limit.remaining(now);
            assert!(limit.remaining(now).is_zero());
            limit.count(now);
        }
        limit.count(now + RESET_AFTER);
        assert_eq!(limit.remaining(now + RESET_AFTER), PAUSE_FIRST);
    }
}
