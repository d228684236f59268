//! Leaf certificates of services, and their renewal.
//!
//! The private key is made here and never leaves the agent except in the response to its client. Requests drive the renewal: a request
//! renews a leaf that is due, and a blocking query waits until the leaf is due and then renews it. While the CA is unreachable, requests
//! get the cached leaf until it expires.
mod cache; // leaves by token, datacenter and service
mod expiry; // metrics of expiry and failed renewals
mod key; // the PEM form of a private key
pub mod renewal; // decides when a leaf is replaced
#[cfg(test)]
mod tests;

use std::{sync::Arc, time::Duration};

pub(crate) use cache::LeafCache;
use cache::{Key, Slot};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_encode};
use proconsul_backend::{Backend, CallError, ErrorKind, Origin, SharedBackend};
use proconsul_ca::{KeyKind, Names, PrivateKey};
use proconsul_msgpack::GoStr;
use proconsul_structs::{
    Secret, Token,
    connect_ca::{CaSignRequest, IndexedCaRoots, IssuedCert},
    methods::connect_ca::{Roots, Sign},
    query::{DcSpecificRequest, QueryOptions, WriteRequest},
};
use renewal::HeldLeaf;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use crate::{Agent, host::Access};

/// Duration of a blocking query without a wait time, and the longest one.
const WAIT_MAX: Duration = Duration::from_secs(10 * 60);

/// Pause before a blocking query asks for the roots again after a failure.
const ROOTS_RETRY_PAUSE: Duration = Duration::from_secs(5);

/// Time for which a request waits for the servers although a valid leaf is held.
const PATIENCE: Duration = Duration::from_secs(1);

/// Age up to which the cache may serve the roots while no server responds. They only decide whether a leaf is renewed early.
const ROOTS_AGE_MAX: Duration = Duration::from_secs(365 * 24 * 60 * 60);

/// Characters that Go escapes in the path of a URL.
const ESCAPED_IN_PATH: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'_')
    .remove(b'.')
    .remove(b'~')
    .remove(b'$')
    .remove(b'&')
    .remove(b'+')
    .remove(b',')
    .remove(b'/')
    .remove(b':')
    .remove(b';')
    .remove(b'=')
    .remove(b'@');

/// A leaf certificate with its private key.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Leaf {
    /// The certificate. Its `ModifyIndex` is the index of a blocking query.
    pub certificate: Arc<IssuedCert>,
    /// Time since it was issued, if the request is a cache hit: it was served without a wait and without a call of the servers.
    pub cached_for: Option<Duration>,
}

/// The identity that the leaf of an Envoy proxy certifies.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum LeafSubject {
    /// A service, with DNS names besides its SPIFFE ID.
    Service {
        /// Name of the service.
        name: GoStr,
        /// DNS names that the certificate has besides its SPIFFE ID.
        dns_names: Vec<String>,
    },
    /// The mesh gateways of this datacenter.
    MeshGateway,
}

/// Reason why there is no leaf. `Display` gives Consul's error text.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum LeafError {
    /// The name of the service is empty.
    #[error("URI must be either service, agent, server, or kind")]
    NoService,
    /// The leader has not yet created the CA.
    #[error("cluster has no CA bootstrapped yet")]
    NoAuthority,
    /// The key or the signing request cannot be made.
    #[error("{0}")]
    Key(String),
    /// The servers have refused, for example a token without `service:write`, or were not reached.
    #[error(transparent)]
    Call(#[from] CallError),
}

impl Agent {
    /// Returns the leaf of a service for the token of the options. While the leaf's index is not above their `min_query_index`, it waits
    /// for a renewal, for up to their `max_query_time`.
    ///
    /// # Errors
    /// See [`LeafError`].
    pub async fn leaf(
        &self,
        origin: Origin,
        datacenter: GoStr,
        service: GoStr,
        options: &QueryOptions,
    ) -> Result<Leaf, LeafError> {
        let key = Key { token: options.token.clone(), datacenter, service, proxies: None };
        let is_allowed = async || {
            self.host().rights(&key.token).await.is_ok_and(|rights| rights.allows(Access::ServiceWrite(&key.service)))
        };
        let request = LeafRequest { backend: self.backend(), origin, key: &key, token: &key.token };
        // A cached leaf is served only while the token has its permission. In any other case the servers decide anew.
        if is_allowed().await {
            let leaf = request.cached(self.leaf_cache(), options).await?;
            if is_allowed().await {
                return Ok(leaf);
            }
        }
        Ok(Leaf { certificate: Box::pin(request.sign()).await?.certificate, cached_for: None })
    }

    /// Returns the leaf of the Envoy proxies with this identity. While its index is `known_index`, it waits for a renewal, for up to ten
    /// minutes.
    ///
    /// All tokens that have the permission share one leaf. So a proxy that reconnects with a new token keeps its certificate, and the
    /// CA signs once for a service rather than once for each of its proxies.
    ///
    /// # Errors
    /// See [`LeafError`]. The token needs `service:write`, or `mesh:write` for a mesh gateway.
    pub async fn proxy_leaf(
        &self,
        subject: &LeafSubject,
        token: Token,
        known_index: u64,
    ) -> Result<Arc<IssuedCert>, LeafError> {
        let (service, access) = match subject {
            LeafSubject::Service { name, .. } => (name.clone(), Access::ServiceWrite(name)),
            LeafSubject::MeshGateway => (GoStr::EMPTY, Access::MeshWrite),
        };
        let authorize =
            async || self.host().rights(&token).await?.demand(access).map_err(|it| CallError::Failed(it.text));
        let datacenter = self.host().node().datacenter.clone();
        let key = Key { token: Token::default(), datacenter, service, proxies: Some(subject.clone()) };
        let request = LeafRequest { backend: self.backend(), origin: Origin::local(), key: &key, token: &token };
        authorize().await?;
        let options = QueryOptions { min_query_index: known_index, ..Default::default() };
        let leaf = request.cached(self.leaf_cache(), &options).await?;
        authorize().await?;
        Ok(leaf.certificate)
    }
}

struct LeafRequest<'a> {
    backend: &'a SharedBackend,
    origin: Origin,
    key: &'a Key,
    /// Token with which the leaf is signed.
    token: &'a Token,
}

impl LeafRequest<'_> {
    async fn cached(&self, cache: &LeafCache, options: &QueryOptions) -> Result<Leaf, LeafError> {
        let deadline = Instant::now() + options.max_query_time.positive().map_or(WAIT_MAX, |wait| wait.min(WAIT_MAX));
        let is_blocking = options.min_query_index > 0;
        let lease = cache.lease(self.key);
        let slot = lease.slot();
        let mut changes = slot.held.subscribe();
        let at_start = slot.held.borrow().as_ref().map(|held| held.certificate.clone());
        // A blocking query in flight follows the roots. Without one, a client that does not block must get a leaf of the current root.
        let revalidates = !is_blocking && !lease.is_shared();
        // The first request reads the roots too, so that the agent's cache has them when the servers fail.
        if revalidates && let Ok(Ok(roots)) = Box::pin(timeout(PATIENCE, self.roots(true, 0))).await {
            slot.update(|held| held.note_roots(&roots, Instant::now(), Duration::ZERO));
        }
        let mut may_be_hit = !revalidates;
        loop {
            let held = changes.borrow_and_update().clone();
            let Some(held) = held.filter(|held| Instant::now() < held.renew_at) else {
                may_be_hit = false;
                Box::pin(self.renew(cache, slot, is_blocking)).await?;
                continue;
            };
            // After a snapshot restore, a new leaf may have a lower index than the client's.
            let is_replaced = at_start.as_ref().is_some_and(|first| !Arc::ptr_eq(first, &held.certificate));
            let is_new =
                is_replaced || !is_blocking || held.certificate.raft_index.modify_index > options.min_query_index;
            if is_new || Instant::now() >= deadline {
                let cached_for = (may_be_hit && is_new).then(|| held.issued_at.elapsed());
                return Ok(Leaf { certificate: held.certificate, cached_for });
            }
            may_be_hit = false;
            tokio::select! {
                () = sleep_until(deadline.min(held.renew_at)) => {}
                _ = changes.changed() => {}
                roots = Box::pin(self.roots(true, held.roots_index)) => match roots {
                    Ok(roots) => slot.update(|held| held.note_roots(&roots, Instant::now(), renewal::rotation_jitter())),
                    Err(_) => sleep(ROOTS_RETRY_PAUSE.min(deadline.saturating_duration_since(Instant::now()))).await,
                },
            }
        }
    }

    /// Replaces a leaf that is missing or due. Concurrent requests share one signature.
    ///
    /// If the leaf is still valid, the request waits only briefly, and then keeps that leaf while the signature goes on in a task.
    async fn renew(&self, cache: &LeafCache, slot: &Arc<Slot>, is_blocking: bool) -> Result<(), LeafError> {
        let Some(due) = slot.held.borrow().clone().filter(|held| Instant::now() < held.expires_at) else {
            let arrived = Instant::now();
            let _signing = slot.signing.lock().await;
            if slot.held.borrow().as_ref().is_none_or(|held| held.renew_at <= Instant::now()) {
                slot.held.send_replace(Some(self.sign_unless_refused(slot, arrived).await?));
                cache.enforce_limits();
            }
            return Ok(());
        };
        // Proxies that already have the leaf get the refusal of a limited token, so that they try another of their tokens.
        let has_other_tokens = is_blocking && self.key.proxies.is_some();
        let patience = if due.is_overdue && !has_other_tokens { Duration::ZERO } else { PATIENCE };
        match timeout(patience, self.renew_in_task(cache, slot)).await {
            Ok(Err(LeafError::Call(error))) if error.kind().is_acl_error() => return Err(error.into()),
            Ok(Err(LeafError::Call(error))) if has_other_tokens && error.is_token_limit() => return Err(error.into()),
            Ok(Ok(())) => cache.enforce_limits(),
            _ => {}
        }
        slot.update(|held| {
            if held.renew_at <= Instant::now() {
                held.retry_soon(Instant::now());
            }
        });
        Ok(())
    }

    /// Renews a leaf that is due in a task that outlives the request. The lock allows one such task for each leaf.
    async fn renew_in_task(&self, cache: &LeafCache, slot: &Arc<Slot>) -> Result<(), LeafError> {
        let signing = Arc::clone(&slot.signing).lock_owned().await;
        if slot.held.borrow().as_ref().is_some_and(|held| Instant::now() < held.renew_at) {
            return Ok(());
        }
        let slot = Arc::clone(slot);
        let backend = self.backend.clone();
        let origin = Origin::client(self.origin.peer);
        let key = self.key.clone();
        let token = self.token.clone();
        let metrics = Arc::clone(&cache.metrics);
        let task = tokio::spawn(async move {
            let _signing = signing;
            let service = &key.service;
            match (LeafRequest { backend: &backend, origin, key: &key, token: &token }).sign().await {
                Ok(leaf) => drop(slot.held.send_replace(Some(leaf))),
                Err(LeafError::Call(error)) if error.kind() == ErrorKind::SigningRateLimited => {
                    tracing::debug!(?service, "postponed the renewal of a leaf certificate, as the CA is rate limited");
                    metrics.count_failure(&key, "rate_limited");
                    slot.update(|held| held.postpone(Instant::now()));
                }
                Err(error) => {
                    tracing::warn!(?service, %error, "a leaf certificate was not renewed, and stays in use until it expires");
                    metrics.count_failure(&key, "error");
                    return Err(error);
                }
            }
            Ok(())
        });
        task.await.map_err(|stopped| LeafError::Key(stopped.to_string()))?
    }

    /// Signs, unless the token's limit has refused a signature since the request `arrived`. The servers hold each refusal back, so
    /// requests that waited for a refusal each would queue up without end.
    async fn sign_unless_refused(&self, slot: &Slot, arrived: Instant) -> Result<HeldLeaf, LeafError> {
        let refused = slot.refused.lock().clone();
        if let Some((_, _, error)) = refused.filter(|(token, at, _)| token == self.token && *at > arrived) {
            return Err(error.into());
        }
        let signed = self.sign().await;
        if let Err(LeafError::Call(error)) = &signed
            && error.is_token_limit()
        {
            *slot.refused.lock() = Some((self.token.clone(), Instant::now(), error.clone()));
        }
        signed
    }

    async fn sign(&self) -> Result<HeldLeaf, LeafError> {
        let (Key { datacenter, service, proxies, .. }, token) = (self.key, self.token);
        let roots = self.roots(false, 0).await?;
        if roots.trust_domain.is_empty() {
            return Err(LeafError::NoAuthority);
        }
        let (domain, escape) = (&roots.trust_domain, |segment| percent_encode(segment, ESCAPED_IN_PATH));
        let mut names = Names::of_uri(match proxies {
            Some(LeafSubject::MeshGateway) => format!("spiffe://{domain}/gateway/mesh/dc/{}", escape(datacenter)),
            _ if service.is_empty() => return Err(LeafError::NoService),
            _ => format!("spiffe://{domain}/ns/default/dc/{}/svc/{}", escape(datacenter), escape(service)),
        });
        if let Some(LeafSubject::Service { dns_names, .. }) = proxies {
            names.dns.clone_from(dns_names);
        }
        let key_error = |error: proconsul_ca::Error| LeafError::Key(error.to_string());
        let key = PrivateKey::generate(KeyKind::P256).map_err(key_error)?;
        let csr = key.request(&names).map_err(key_error)?.into();
        let request =
            CaSignRequest { datacenter: datacenter.clone(), csr, write_request: WriteRequest { token: token.clone() } };
        let mut certificate = self.backend.call::<Sign>(self.origin, request).await?;
        certificate.private_key_pem = Secret::new(key::sec1_pem(&key).map_err(key_error)?);
        tracing::debug!(?service, serial = %certificate.serial_number, "obtained a leaf certificate");
        Ok(HeldLeaf::new(certificate, &roots, Instant::now(), std::time::SystemTime::now()))
    }

    /// Reads the roots, which need no token. With an index above zero it is a blocking query.
    async fn roots(&self, allow_stale: bool, min_query_index: u64) -> Result<IndexedCaRoots, CallError> {
        let stale_if_error = ROOTS_AGE_MAX.into();
        let query_options = QueryOptions { allow_stale, min_query_index, stale_if_error, ..Default::default() };
        let request =
            DcSpecificRequest { datacenter: self.key.datacenter.clone(), query_options, ..Default::default() };
        self.backend.call::<Roots>(self.origin, request).await
    }
}
