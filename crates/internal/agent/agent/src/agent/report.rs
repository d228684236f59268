//! Reports whether each of the node's services is in sync with the catalog and, if it is not, why.
use std::{
    collections::{BTreeMap, VecDeque},
    time::{Duration, Instant},
};

use proconsul_backend::{Backend, CallError, Origin};
use proconsul_msgpack::GoStr;
use proconsul_structs::{catalog::NodeSpecificRequest, methods::catalog::NodeServiceList, query::QueryOptions};
use proconsul_types::{WireText, internal::fold::same};
use tokio::time::timeout;

use super::{Agent, now};
use crate::{
    host::{Access, TokenKind},
    local::sync::Record,
};

/// Time that the servers have to answer the query of a report.
const QUERY_TIME_MAX: Duration = Duration::from_secs(3);

/// Most services that are remembered after `deregister_critical_service_after` has removed them.
const REAPED_MAX: usize = 32;

/// The state of the node and its services in the catalog.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct SyncReport {
    /// Whether a server that knows a leader has answered just now, or else the error.
    pub servers: Result<(), CallError>,
    /// Time since the last comparison with the catalog; `None`: none has succeeded.
    pub compared_ago: Option<Duration>,
    /// The state of the node's own record.
    pub node: SyncState,
    /// The local services, by ID.
    pub services: Vec<ServiceSync>,
    /// The services that were last removed because they were critical for too long: ID, name and the time since.
    pub reaped: Vec<(GoStr, GoStr, Duration)>,
}

/// The state of one local service in the catalog.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ServiceSync {
    /// ID of the service.
    pub id: GoStr,
    /// Name of the service.
    pub name: GoStr,
    /// Outcome of its last write.
    pub state: SyncState,
    /// Key of `acl.tokens` with which it is written; `None`: it was registered with a token.
    pub token: Option<TokenKind>,
    /// The catalog has it just now; `None`: no server has answered, or the agent token may not read the service.
    pub is_in_catalog: Option<bool>,
}

/// Outcome of the last write of a record.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum SyncState {
    /// The catalog had the record at the last sync.
    Synced,
    /// The record has not been written yet.
    Pending,
    /// ACLs denied the write, with this error.
    Denied(CallError),
    /// The write failed with this error.
    Failed(CallError),
}

/// What anti-entropy remembers for reports.
#[derive(Default)]
pub(super) struct SyncLog {
    compared_at: Option<Instant>,
    /// Records whose last write is in flight or has not succeeded, by service ID. The node has the empty ID.
    unsynced: BTreeMap<GoStr, SyncState>,
    reaped: VecDeque<(GoStr, GoStr, Instant)>,
}

impl SyncLog {
    /// Notes a comparison, which schedules every record that differs anew.
    pub(super) fn note_comparison(&mut self) {
        self.compared_at = Some(now());
        self.unsynced.clear();
    }

    pub(super) fn note_write(&mut self, record: &Record, state: SyncState) {
        let id = match record {
            Record::Node => GoStr::EMPTY,
            Record::Service(id) => id.clone(),
            Record::Check(_) => return,
        };
        match state {
            SyncState::Synced => drop(self.unsynced.remove(&id)),
            // A write that is tried again keeps the error of its last attempt.
            SyncState::Pending => drop(self.unsynced.entry(id).or_insert(state)),
            _ => drop(self.unsynced.insert(id, state)),
        }
    }

    pub(super) fn note_reaped(&mut self, id: GoStr, name: GoStr) {
        self.reaped.truncate(REAPED_MAX - 1);
        self.reaped.push_front((id, name, now()));
    }

    fn state(&self, id: &GoStr, is_pending: bool) -> SyncState {
        self.unsynced.get(id).cloned().unwrap_or(if is_pending { SyncState::Pending } else { SyncState::Synced })
    }
}

impl Agent {
    /// Asks a server for this node's services, and reports their state. It checks no permission, and changes nothing.
    pub async fn sync_report(&self) -> SyncReport {
        let (node, tokens) = (self.host().node(), self.sync_tokens());
        let request = NodeSpecificRequest {
            datacenter: node.datacenter.clone(),
            node: node.name.clone(),
            query_options: QueryOptions { token: tokens.agent.clone(), allow_stale: true, ..QueryOptions::default() },
            ..NodeSpecificRequest::default()
        };
        let query = Box::pin(async {
            if !self.host().knows_server() {
                return Err(CallError::Failed(WireText::NO_SERVERS.as_str().into()));
            }
            let reply = self.backend().call::<NodeServiceList>(Origin::local(), request).await?;
            if !reply.query_meta.known_leader {
                return Err(CallError::NoLeader);
            }
            Ok((reply.node_services.services.unwrap_or_default(), self.host().rights(&tokens.agent).await?))
        });
        let late = |_| Err(CallError::Failed(format!("no server has answered within {QUERY_TIME_MAX:?}").into()));
        let catalog = timeout(QUERY_TIME_MAX, query).await.unwrap_or_else(late);
        let is_in_catalog = |id: &GoStr, name: &GoStr| {
            let (listed, rights) = catalog.as_ref().ok()?;
            let is_visible = rights.allows(Access::NodeRead(&node.name)) && rights.allows(Access::ServiceRead(name));
            is_visible.then(|| listed.iter().any(|service| same(&service.id, id)))
        };
        let state = self.0.state.lock();
        let (local, log) = (&state.local, &state.sync_log);
        let services = local.services().map(|service| ServiceSync {
            id: service.id.clone(),
            name: service.service.clone(),
            state: log.state(&service.id, local.is_pending(&Record::Service(service.id.clone()))),
            token: local.fallback_token(&service.id, &tokens),
            is_in_catalog: is_in_catalog(&service.id, &service.service),
        });
        let since = |at: Instant| now().saturating_duration_since(at);
        let reaped = log.reaped.iter().filter(|(id, ..)| local.service(id).is_none());
        SyncReport {
            servers: catalog.as_ref().map(|_| ()).map_err(Clone::clone),
            compared_ago: log.compared_at.map(since),
            node: log.state(&GoStr::EMPTY, local.is_pending(&Record::Node)),
            services: services.collect(),
            reaped: reaped.map(|(id, name, at)| (id.clone(), name.clone(), since(*at))).collect(),
        }
    }
}
