//! The parts that a server and a client agent share: gossip, the node's own tokens, its certificates and its registration.
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use parking_lot::RwLock;
use proconsul_admin::view::{AgentTokenRequest, AgentView};
use proconsul_gossip::Pool;
use proconsul_services::acl::AclTokens;
use proconsul_structs::{Token, catalog::RegisterRequest};
use proconsul_tls::Tls;
use tokio::sync::{Notify, watch};

use crate::{
    agent_tokens::{AgentTokens, NodeAcls},
    cluster::Cluster,
    gossip::Pools,
};

/// Source of the admin listeners' view of the agent, which starts after them.
pub(crate) type AgentViewSlot = Arc<RwLock<Option<AgentViewSource>>>;

/// Function that describes the node's agent.
type AgentViewSource = Arc<dyn Fn() -> BoxFuture<'static, AgentView> + Send + Sync>;

/// Handle of a running server or client agent, for the agent and the listeners of its process. Clones are cheap.
#[derive(Clone)]
pub struct LocalNode {
    pub(crate) registration: watch::Receiver<RegisterRequest>,
    pub(crate) agent_tokens: Arc<AgentTokens>,
    pub(crate) tls: Tls,
    pub(crate) pools: Option<Arc<Pools>>,
    pub(crate) cluster: Option<Arc<Cluster>>,
    pub(crate) left: Arc<Notify>,
    pub(crate) agent_view: AgentViewSlot,
}

impl LocalNode {
    /// The node's own tokens, and the resolver of all others.
    pub fn acls(&self) -> &Arc<dyn NodeAcls> {
        &self.agent_tokens.acls
    }

    /// Sets the source of `/v1/agent` on the admin listeners. The source refers to this node, so it must be removed before the node stops.
    pub fn set_agent_view(&self, source: Option<AgentViewSource>) {
        *self.agent_view.write() = source;
    }

    /// The node's registration in the catalog: id, addresses and metadata. It changes with a reload.
    pub fn registration(&self) -> watch::Receiver<RegisterRequest> {
        self.registration.clone()
    }

    /// Certificates.
    pub fn tls(&self) -> &Tls {
        &self.tls
    }

    /// Gossip pool of the datacenter; `None`: a server without gossip.
    pub fn lan(&self) -> Option<&Pool> {
        self.pools.as_ref().map(|pools| &pools.lan)
    }

    /// Gossip pool between datacenters; `None`: the node has none.
    pub fn wan(&self) -> Option<&Pool> {
        self.pools.as_ref()?.wan.as_ref()
    }

    /// True if other datacenters are reached through mesh gateways, so that the WAN pool cannot be joined by address.
    pub fn federates_through_gateways(&self) -> bool {
        self.pools.as_ref().is_some_and(|pools| pools.through_gateways)
    }

    /// Number of known datacenters, this one included.
    pub fn datacenter_count(&self) -> usize {
        self.pools.as_ref().map_or(1, |pools| pools.router.datacenters().len().max(1))
    }

    /// Calls `listener` with the Lamport time, name and payload of each user event of the datacenter's pool. It replaces an earlier
    /// listener, and must not block.
    pub fn on_user_event(&self, listener: impl Fn(u64, &str, &Bytes) + Send + 'static) {
        if let Some(pools) = &self.pools {
            *pools.user_events.lock() = Some(Box::new(listener));
        }
    }

    /// Tells the servers that the node of this name, which is this one, stops and will be back within `grace`.
    pub async fn announce_restart(&self, name: &str, grace: std::time::Duration) {
        if let Some(pool) = self.lan() {
            crate::gossip::grace::announce(pool, name, grace).await;
        }
    }

    /// Leaves the cluster and the pools, then makes `must_stop` of the server or the client agent return. The leave continues if the
    /// future is dropped.
    pub async fn leave_and_stop(&self) {
        let Self { pools, cluster, left, .. } = self.clone();
        // A panic of the task is in the log already.
        let _ended = crate::gossip::leave_and_stop(pools, cluster, left).await;
    }

    /// Sets the token with this key of `acl.tokens`, and persists it if the settings say so.
    ///
    /// # Errors
    /// ACLs are off, or the key is unknown: nothing changes. The file cannot be written: the token is in effect, and is saved later.
    pub async fn set_token(&self, kind: &str, token: &Token) -> Result<(), String> {
        let request = AgentTokenRequest { kind: kind.to_owned(), secret: token.reveal().to_string() };
        self.agent_tokens.set(request).await.map(drop)
    }

    /// The token `config_file_service_registration`, if it was set at run time or is persisted. It overrides the configured token.
    pub fn registration_token(&self) -> Option<Token> {
        self.agent_tokens.registration()
    }

    /// Receiver that is marked as changed whenever a token is set or reloaded.
    pub fn token_changes(&self) -> watch::Receiver<()> {
        self.agent_tokens.changes()
    }

    /// Replaces the node's own tokens by these and the persisted ones, as on SIGHUP.
    /// If the file cannot be read, the persisted tokens stay as they are.
    pub async fn reload_tokens(&self, configured: AclTokens) {
        self.agent_tokens.reload(configured).await;
    }
}

impl std::fmt::Debug for LocalNode {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("LocalNode").finish_non_exhaustive()
    }
}
