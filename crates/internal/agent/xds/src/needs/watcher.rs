//! Creates the watches of proxies. A process has one [`Watcher`], and each stream has one [`ProxyWatch`].
use std::{
    sync::{
        Arc, Weak,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use proconsul_agent::{Agent, host::Rights};
use proconsul_backend::{ErrorKind, SharedBackend};
use proconsul_msgpack::GoStr;
use proconsul_structs::Token;
use tokio::{
    task::AbortHandle,
    time::{sleep, timeout},
};
use tonic::Status;

use super::{
    Environment, EnvoyVersion, ProxyWatch,
    group::Groups,
    principal::{Principals, Sharing},
    process::{AgentProcess, Process},
    proxy_watch::Proxy,
    registry::Registry,
    table::Table,
};

/// Longest time between two checks of every stream's token. A stream also checks its token before each response.
pub(super) const TOKEN_CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// Least time between two such checks.
const TOKEN_CHECK_SPACING: Duration = Duration::from_millis(500);

/// The proxy that a stream is for.
#[derive(Clone, Debug, Default)]
pub(crate) struct ProxyRequest {
    /// The node on which it is registered; empty: this node.
    pub(crate) node: GoStr,
    /// Its service ID.
    pub(crate) id: GoStr,
    /// The token of the stream; empty: the anonymous token.
    pub(crate) token: Token,
    /// `None`: the proxy states no version.
    pub(crate) envoy_version: Option<EnvoyVersion>,
}

/// Watches what the connected proxies need. Clones are cheap. It runs no query while no proxy is connected.
#[derive(Clone)]
pub(crate) struct Watcher(pub(super) Arc<Inner>);

pub(super) struct Inner {
    pub(super) node: GoStr,
    pub(super) environment: Arc<Environment>,
    pub(super) table: Arc<Table>,
    pub(super) principals: Principals,
    pub(super) groups: Arc<Groups>,
    pub(super) proxies: Registry<u64, Proxy>,
    proxies_made: AtomicU64,
    token_checks: Option<AbortHandle>,
}

impl Drop for Inner {
    fn drop(&mut self) {
        self.token_checks.iter().for_each(AbortHandle::abort);
    }
}

impl Watcher {
    /// Creates the watcher of a node, whose `domain` and `alt_domain` are given. Its tasks run on the current tokio runtime.
    pub(crate) fn new(
        agent: Agent,
        backend: SharedBackend,
        dns_domain: String,
        dns_alt_domain: String,
        inline_certificates: bool,
    ) -> Self {
        let (node, acl) = (agent.host().node(), agent.host().acl());
        let environment = Environment {
            datacenter: node.datacenter.clone(),
            advertise_address: node.address,
            dns_domain,
            dns_alt_domain,
            intention_default_allow: (!acl.follows_servers)
                .then(|| acl.default_intention_allow.unwrap_or(acl.default_allow)),
            inline_certificates,
        };
        let sharing = match (acl.enabled, agent.host().server_token()) {
            (false, _) => Sharing::Everything,
            (true, Some(_)) => Sharing::EqualPermissions,
            (true, None) => Sharing::EqualTokens,
        };
        Self::of_process(Arc::new(AgentProcess { agent, backend }), node.name.clone(), environment, sharing)
    }

    pub(super) fn of_process(
        process: Arc<dyn Process>,
        node: GoStr,
        environment: Environment,
        sharing: Sharing,
    ) -> Self {
        let (table, environment) = (Table::new(process), Arc::new(environment));
        Self(Arc::new_cyclic(|inner| {
            let check = || table.runtime.spawn(check_tokens(Weak::clone(inner), Arc::clone(&table))).abort_handle();
            Inner {
                node,
                groups: Groups::new(Arc::clone(&table), Arc::clone(&environment)),
                environment,
                principals: Principals::new(sharing),
                proxies: Registry::default(),
                proxies_made: AtomicU64::new(0),
                token_checks: (sharing != Sharing::Everything).then(check),
                table,
            }
        }))
    }

    /// Checks that a token exists. A stream does so before it reads its first request.
    ///
    /// # Errors
    /// `Unauthenticated`, `Unavailable` without a leader, or `Internal` if the token cannot be resolved for another reason.
    pub(crate) async fn authenticate(&self, token: &Token) -> Result<(), Status> {
        self.0.rights(token).await.map(drop)
    }

    /// Returns true if the proxy is registered at this node's agent, so that no other server can take its stream. An empty `node` is
    /// this node.
    pub(crate) fn is_local(&self, node: &GoStr, id: &GoStr) -> bool {
        self.0.is_own_node(node) && self.0.table.process.local_service(id).is_some()
    }

    /// Begins to follow a proxy. Nothing is read before the first [`ProxyWatch::next`].
    pub(crate) fn watch(&self, mut request: ProxyRequest) -> ProxyWatch {
        if request.node.is_empty() {
            request.node = self.0.node.clone();
        }
        let number = self.0.proxies_made.fetch_add(1, Relaxed);
        let proxy = self.0.proxies.get_or_make(&number, || Arc::new(Proxy::new(number, request, Arc::clone(&self.0))));
        ProxyWatch::new(proxy)
    }
}

impl Inner {
    pub(super) fn is_own_node(&self, node: &GoStr) -> bool {
        node.is_empty() || node.eq_ignore_ascii_case(&self.node)
    }

    pub(super) async fn rights(&self, token: &Token) -> Result<Rights, Status> {
        self.table.process.rights(token).await.map_err(|error| {
            let text = error.to_string();
            match error.kind() {
                ErrorKind::UnknownToken => Status::unauthenticated(format!("unauthenticated: {text}")),
                ErrorKind::PermissionDenied => Status::permission_denied(text),
                ErrorKind::NoLeader => Status::unavailable(format!("error resolving acl token: {text}")),
                _ => Status::internal(format!("error resolving acl token: {text}")),
            }
        })
    }
}

/// Wakes the streams whose tokens were deleted, have expired or have other permissions. One task does so for all streams.
async fn check_tokens(inner: Weak<Inner>, table: Arc<Table>) {
    loop {
        sleep(TOKEN_CHECK_SPACING).await;
        let _either_way = timeout(TOKEN_CHECK_INTERVAL - TOKEN_CHECK_SPACING, table.token_changed.notified()).await;
        let proxies = inner.upgrade().map(|inner| inner.proxies.values()).unwrap_or_default();
        for proxy in proxies {
            let version = table.process.rights(&proxy.request.token).await.ok().and_then(|rights| rights.version());
            if version.is_none() || version != proxy.seen.lock().permissions {
                proxy.listener.notify_one();
            }
            tokio::task::consume_budget().await;
        }
    }
}
