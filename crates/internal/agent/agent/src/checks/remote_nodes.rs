//! Follows the health of nodes in the catalog. All alias checks of one node with one token share a blocking query and its reply.
use std::{
    collections::{HashMap, HashSet},
    sync::{Arc, Weak},
    time::Duration,
};

use parking_lot::Mutex;
use proconsul_backend::{Backend, CallError, Origin, SharedBackend};
use proconsul_msgpack::GoStr;
use proconsul_structs::{
    Shared, Token,
    catalog::NodeSpecificRequest,
    check::HealthCheck,
    methods::{catalog::NodeServices, health::NodeChecks},
    query::QueryOptions,
};
use proconsul_types::internal::backoff::pause_after;
use tokio::{
    sync::{Notify, OnceCell, watch},
    task::AbortHandle,
    time::sleep,
};

use super::{
    alias::{EVALUATION_PAUSE, REFRESH_INTERVAL},
    status_index::StatusIndex,
};

/// Failed queries in a row that are repeated without a backoff.
const FAILURES_BEFORE_BACKOFF: u32 = 3;

/// The latest result of a node's query; `None` before the first.
type Latest = Option<Result<Arc<NodeHealth>, CallError>>;

/// The nodes that are followed, by name and token.
pub(super) struct RemoteNodes {
    backend: SharedBackend,
    datacenter: GoStr,
    followed: Mutex<HashMap<(GoStr, Token), Weak<RemoteNode>>>,
}

/// A node that is followed until this is dropped.
pub(super) struct RemoteNode {
    nodes: Arc<RemoteNodes>,
    request: NodeSpecificRequest,
    latest: watch::Sender<Latest>,
    /// Makes the task read without blocking.
    refresh: Arc<Notify>,
    task: AbortHandle,
}

/// One reply with a node's checks.
pub(super) struct NodeHealth {
    checks: Vec<Shared<HealthCheck>>,
    positions: StatusIndex<usize>,
    /// IDs of the node's services, read when the first alias needs them; `None`: they are unknown.
    services: OnceCell<Option<HashSet<GoStr>>>,
}

impl RemoteNodes {
    pub(super) fn new(backend: SharedBackend, datacenter: GoStr) -> Arc<Self> {
        Arc::new(Self { backend, datacenter, followed: Mutex::default() })
    }

    /// Follows a node. The receiver is marked as changed by the next result, which does not wait for a change of the node.
    pub(super) fn follow(self: &Arc<Self>, name: &GoStr, token: &Token) -> (Arc<RemoteNode>, watch::Receiver<Latest>) {
        let mut followed = self.followed.lock();
        let listed = followed.entry((name.clone(), token.clone())).or_default();
        if let Some(node) = listed.upgrade() {
            let results = node.latest.subscribe();
            node.refresh.notify_one();
            return (node, results);
        }
        let query_options = QueryOptions {
            token: token.clone(),
            allow_stale: true,
            max_query_time: REFRESH_INTERVAL.into(),
            ..Default::default()
        };
        let request = NodeSpecificRequest {
            datacenter: self.datacenter.clone(),
            node: name.clone(),
            query_options,
            ..Default::default()
        };
        let (latest, results) = watch::channel(None);
        let refresh = Arc::new(Notify::new());
        let task = tokio::spawn(query(self.backend.clone(), request.clone(), latest.clone(), Arc::clone(&refresh)));
        let node =
            Arc::new(RemoteNode { nodes: Arc::clone(self), request, latest, refresh, task: task.abort_handle() });
        *listed = Arc::downgrade(&node);
        (node, results)
    }
}

impl RemoteNode {
    /// As in Consul, only a node that is known and lacks the service counts as proof that the service does not exist.
    pub(super) async fn has_service(&self, health: &NodeHealth, id: &GoStr) -> bool {
        let read = || async {
            let reply = self.nodes.backend.call::<NodeServices>(Origin::local(), self.request.clone()).await.ok()?;
            Some(reply.node_services?.services.iter().flatten().map(|(_, service)| service.0.id.clone()).collect())
        };
        health.services.get_or_init(read).await.as_ref().is_none_or(|ids| ids.contains(id))
    }
}

impl Drop for RemoteNode {
    fn drop(&mut self) {
        self.task.abort();
        let key = (self.request.node.clone(), self.request.query_options.token.clone());
        let mut followed = self.nodes.followed.lock();
        if followed.get(&key).is_some_and(|listed| listed.strong_count() == 0) {
            followed.remove(&key);
        }
    }
}

impl NodeHealth {
    fn new(checks: Vec<Shared<HealthCheck>>) -> Self {
        let mut positions = StatusIndex::default();
        checks.iter().enumerate().for_each(|(position, check)| positions.insert(position, check));
        Self { checks, positions, services: OnceCell::new() }
    }

    /// See [`StatusIndex::decisive`].
    pub(super) fn decisive(&self, service_id: &GoStr) -> Vec<&HealthCheck> {
        self.positions.decisive(service_id).into_iter().map(|position| &*self.checks[*position].0).collect()
    }
}

async fn query(
    backend: SharedBackend,
    request: NodeSpecificRequest,
    latest: watch::Sender<Latest>,
    refresh: Arc<Notify>,
) {
    let mut failures = 0_u32;
    loop {
        // The first query of a watch does not block. A blocking query would leave a failure in the outputs until the next change.
        let mut replies = backend.watch::<NodeChecks>(Origin::local(), request.clone());
        let mut result = replies.next().await;
        let error = loop {
            let checks = match result {
                Ok(reply) => reply.health_checks.iter().flatten().cloned().collect(),
                Err(error) => break Some(error),
            };
            failures = 0;
            latest.send_replace(Some(Ok(Arc::new(NodeHealth::new(checks)))));
            sleep(EVALUATION_PAUSE).await;
            result = tokio::select! {
                biased;
                () = refresh.notified() => break None,
                result = replies.next() => result,
            };
        };
        let Some(error) = error else { continue };
        failures = failures.saturating_add(1);
        if failures > 1 {
            latest.send_replace(Some(Err(error)));
        }
        sleep(EVALUATION_PAUSE).await;
        if failures > FAILURES_BEFORE_BACKOFF {
            let pause = pause_after(failures - FAILURES_BEFORE_BACKOFF, Duration::from_secs(2), REFRESH_INTERVAL);
            let _elapsed = tokio::time::timeout(pause, refresh.notified()).await;
        }
    }
}
