//! Keeps a server's TLS up to date with the mesh's CA: the roots that verify clients, and the server's own leaf certificate. This runs on
//! every server, not only on the leader.
use std::{sync::Arc, time::Duration};

use futures_util::future::{FutureExt, OptionFuture, join};
use proconsul_services::{
    Services,
    connect::{self, AgentTls, Serial, ServerLeaf, StoredCa},
};
use proconsul_tls::{Tls, create::Pair, internal::TlsExt as _};
use proconsul_types::internal::backoff::RetryBackoff;
use tokio::time::timeout;

use crate::gossip::CatalogOrigin;

/// Pause after a first failure. It doubles with each further one.
const BACKOFF_FIRST: Duration = Duration::from_millis(250);
/// Pause from which on failures are warnings. The first ones are usual while a cluster starts.
const BACKOFF_WARNED: Duration = Duration::from_secs(4);
/// Longest pause after a failure.
const BACKOFF_MAX: Duration = Duration::from_secs(32);
/// Longest time between two looks at the leaf, which ages by the wall clock.
const LOOK_INTERVAL_MAX: Duration = Duration::from_secs(600);
/// Longest time for which the start of a server without a cluster waits for Vault.
const VAULT_WAIT_MAX: Duration = Duration::from_secs(2);

/// Returns the task that keeps TLS up to date. A server without a cluster has its authority and its leaf by then, so that its first
/// client finds them. `has_port`: there is a gRPC port with TLS, the only one that presents the leaf.
pub(crate) async fn start(
    services: &Arc<Services>,
    tls: &Tls,
    catalog_origin: CatalogOrigin,
    has_port: bool,
) -> impl Future<Output = ()> + use<> {
    let is_alone = !matches!(catalog_origin, CatalogOrigin::Replicated);
    // The indexes of such a server do not depend on its ports, and a restored one stays true to its file.
    let serial = if is_alone { Serial::Random } else { Serial::Logged };
    let mut own_leaf = OwnLeaf::new(services, tls, serial).filter(|_| has_port);
    // After a failure the leader task tries again, and warns.
    if is_alone
        && initialize(services).await
        && let Some(own_leaf) = &mut own_leaf
    {
        own_leaf.renew_if_due().await;
    }
    let roots = serve_agents(Arc::clone(services), tls.clone());
    join(roots, OptionFuture::from(own_leaf.map(OwnLeaf::run))).map(drop)
}

/// Founds the authority, and returns whether it is ready. A slow Vault finishes in the background, so that the server starts.
async fn initialize(services: &Arc<Services>) -> bool {
    if !connect::uses_vault(services) {
        return connect::initialize(services).await.is_ok();
    }
    let services = Arc::clone(services);
    let founding = tokio::spawn(async move { connect::initialize(&services).await });
    matches!(timeout(VAULT_WAIT_MAX, founding).await, Ok(Ok(Ok(()))))
}

/// Keeps the mesh's roots among the CAs for clients, if agents get their certificates from the mesh's authority. Also tells the
/// services which TLS settings these agents need. The present roots are trusted at once, later ones while the future runs.
fn serve_agents(services: Arc<Services>, tls: Tls) -> impl Future<Output = ()> {
    let source = tls.clone();
    services.connect.set_agent_tls(move || AgentTls {
        cas: source.manual_ca_pems(),
        verify_server_hostname: source.verify_server_hostname(),
    });
    let features = &services.features;
    let is_wanted = !features.connect_disabled && (features.connect.auto_encrypt || features.connect.trust_roots);
    let mut trusted = is_wanted.then(|| trust_roots(&services, &tls));
    async move {
        while let Some(stored) = &mut trusted {
            stored.outdated(&services).await;
            *stored = trust_roots(&services, &tls);
        }
    }
}

fn trust_roots(services: &Services, tls: &Tls) -> StoredCa {
    let stored = StoredCa::current(services);
    if let Err(error) = tls.set_mesh_roots(stored.roots.iter().map(|root| root.root_cert.to_string()).collect()) {
        tracing::warn!(%error, "the mesh's roots cannot be trusted, so agents with their certificates are refused");
    }
    stored
}

/// Keeper of the leaf that the gRPC port with TLS presents.
struct OwnLeaf {
    services: Arc<Services>,
    tls: Tls,
    serial: Serial,
    leaf: Option<ServerLeaf>,
    backoff: RetryBackoff,
}

impl OwnLeaf {
    /// Creates the keeper. `None`: Connect or peering is off, and Consul has no such leaf then.
    fn new(services: &Arc<Services>, tls: &Tls, serial: Serial) -> Option<Self> {
        let is_wanted = !services.features.connect_disabled && !services.features.peering_disabled;
        is_wanted.then(|| Self {
            services: Arc::clone(services),
            tls: tls.clone(),
            serial,
            leaf: None,
            backoff: RetryBackoff::new(BACKOFF_FIRST, BACKOFF_MAX),
        })
    }

    /// Renews the leaf in time and after each rotation, until the future is dropped.
    async fn run(mut self) {
        loop {
            let stored = StoredCa::current(&self.services);
            let pause = self.renew_if_due().await.min(LOOK_INTERVAL_MAX);
            let _unchanged = timeout(pause, stored.outdated(&self.services)).await;
        }
    }

    /// Gets a leaf if one is due and there is an authority. Returns the time until the next look.
    async fn renew_if_due(&mut self) -> Duration {
        let stored = StoredCa::current(&self.services);
        if stored.active().is_none() {
            return LOOK_INTERVAL_MAX;
        }
        if let Some(left) = self.leaf.as_ref().map(|leaf| leaf.renew_in(&stored)).filter(|left| !left.is_zero()) {
            return left;
        }
        match self.obtain(&stored).await {
            Ok(leaf) => {
                self.backoff.reset();
                self.leaf.insert(leaf).renew_in(&stored)
            }
            Err(error) => {
                let again_in = self.backoff.next_pause();
                if again_in >= BACKOFF_WARNED {
                    tracing::warn!(error, ?again_in, "the server has no new certificate of the mesh, which peers need");
                }
                again_in
            }
        }
    }

    async fn obtain(&self, stored: &StoredCa) -> Result<ServerLeaf, Box<dyn std::error::Error + Send + Sync>> {
        let leaf = ServerLeaf::obtain(&self.services, stored, self.serial).await?;
        self.tls
            .set_mesh_leaf(&leaf.name, Pair { cert_pem: leaf.chain.clone(), key_pem: leaf.key.reveal().clone() })?;
        Ok(leaf)
    }
}
