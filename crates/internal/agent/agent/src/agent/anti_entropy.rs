//! The task that syncs the local state to the catalog.
//!
//! A partial sync writes what has changed locally, and runs after each change. A full sync first reads the catalog, and so also repairs
//! what others have changed there. Only this task writes, so the writes of a record reach the catalog in order.
//!
//! The records of different tokens are written concurrently, and a token that has exceeded its rate limit is skipped for a while. The
//! servers delay each rate-limit error, so with sequential writes, one limited token would delay the checks of all other tokens.

use std::{
    collections::{HashMap, HashSet},
    mem::discriminant,
    sync::atomic::{AtomicU64, Ordering},
    time::{Duration, Instant},
};

use futures_util::{StreamExt, stream};
use parking_lot::Mutex;
use proconsul_backend::{Backend, CallError, ErrorKind, Origin};
use proconsul_msgpack::GoStr;
use proconsul_structs::{
    Token,
    catalog::NodeSpecificRequest,
    methods::{catalog, health},
    query::{QueryMeta, QueryOptions},
};
use proconsul_types::internal::metric;
use tokio::sync::{Notify, watch};

use super::{Agent, catalog_node, now, report::SyncState};
use crate::{
    host::TokenKind,
    local::{
        pacing::{Pacing, Trigger},
        sync::{Outcome, Record, SyncTokens, Write},
    },
};

/// Longest time for which a client's request waits for its change to reach the catalog.
const SYNC_WAIT_MAX: Duration = Duration::from_secs(10);
/// Age beyond which a follower's copy of the catalog is not compared, and the leader is asked.
const STALENESS_MAX: Duration = Duration::from_secs(2);
/// Tokens whose records are written at a time.
const TOKENS_AT_ONCE: usize = 32;
/// Time for which nothing is written with a token that has exceeded its rate.
const LIMITED_PAUSE: Duration = Duration::from_secs(1);

/// The tokens that have exceeded their rates, each with the end of its pause.
type PausedTokens = HashMap<Token, Instant>;

/// What the writes that run side by side have done so far.
#[derive(Default)]
struct Batch {
    has_no_leader: bool,
    /// IDs of the checks that were sent.
    checks: HashSet<GoStr>,
}

/// Wakes the task, and tells clients how far it has come.
#[derive(Default)]
pub(super) struct Signals {
    has_changes: Notify,
    wants_full_sync: Notify,
    /// Number of clients that have asked for a sync so far.
    requested: AtomicU64,
    /// Value that `requested` had when the last finished sync began.
    served: watch::Sender<u64>,
    /// The same for the last sync that has finished its services. It may still be writing checks.
    services_served: watch::Sender<u64>,
}

impl Signals {
    pub(super) fn wake(&self) {
        self.has_changes.notify_one();
    }
}

impl Agent {
    /// Schedules a full sync with the catalog within a few seconds, for example after a server has joined. A change of the agent's
    /// tokens does that by itself.
    pub fn request_full_sync(&self) {
        self.0.sync.wants_full_sync.notify_one();
    }

    /// Waits until a sync that includes all changes so far has succeeded or failed.
    pub(super) async fn await_sync(&self) {
        self.await_ticket(&self.0.sync.served).await;
    }

    /// Waits for the sync of these services and their checks. Other checks would each cost the caller a round trip.
    pub(super) async fn await_sync_of(&self, services: &[GoStr]) {
        let tokens = self.sync_tokens();
        let carries_checks = self.0.state.lock().local.carries_checks(services, &tokens);
        self.await_ticket(if carries_checks { &self.0.sync.services_served } else { &self.0.sync.served }).await;
    }

    async fn await_ticket(&self, served: &watch::Sender<u64>) {
        let signals = &self.0.sync;
        let ticket = signals.requested.fetch_add(1, Ordering::SeqCst) + 1;
        let mut served = served.subscribe();
        signals.wake();
        tokio::select! {
            _ = served.wait_for(|served| *served >= ticket) => {}
            () = tokio::time::sleep(SYNC_WAIT_MAX) => {}
            () = self.0.stopping.cancelled() => {}
        }
    }

    pub(super) async fn run_anti_entropy(self) {
        let signals = &self.0.sync;
        let mut pacing = Pacing::new(self.settings().anti_entropy_interval, now(), fastrand::Rng::new());
        let mut token_changes = self.host().token_changes();
        let mut paused = PausedTokens::new();
        self.await_first_results().await;
        loop {
            let deferred = self.0.state.lock().local.next_deferred();
            // The latest end, so that all limited tokens try again in one sync.
            let resumed = paused.values().max().copied();
            let due = pacing.next_full_sync().into_iter().chain(deferred).chain(resumed).min().unwrap_or_else(now);
            let is_full_sync_wanted = tokio::select! {
                () = signals.has_changes.notified() => false,
                () = tokio::time::sleep_until(due.into()) => false,
                () = signals.wants_full_sync.notified() => true,
                Ok(()) = token_changes.changed() => true,
            };
            if is_full_sync_wanted {
                let is_first = !self.0.state.lock().local.has_compared();
                let trigger = if is_first { Trigger::FirstRequest } else { Trigger::Request };
                pacing.schedule(trigger, self.host().cluster_size(), now());
                continue;
            }
            let ticket = signals.requested.load(Ordering::SeqCst);
            let is_full = pacing.take_due(now());
            paused.retain(|_, until| *until > now());
            let result = Box::pin(self.sync(ticket, is_full, &mut paused)).await;
            signals.services_served.send_replace(ticket);
            signals.served.send_replace(ticket);
            let trigger = match result {
                Ok(()) if is_full => Trigger::Interval,
                Ok(()) => continue,
                Err(error) if error.kind() == ErrorKind::NoLeader => {
                    tracing::debug!("anti-entropy waits for a leader");
                    Trigger::Request
                }
                Err(_) => Trigger::Retry,
            };
            pacing.schedule(trigger, self.host().cluster_size(), now());
        }
    }

    pub(super) fn sync_tokens(&self) -> SyncTokens {
        let host = self.host();
        SyncTokens {
            agent: host.token(TokenKind::Agent),
            config_file_registration: host.token(TokenKind::ConfigFileServiceRegistration),
            default: host.token(TokenKind::Default),
        }
    }

    /// Returns the last failure. A record that fails does not hold up the others, unless there is no leader.
    async fn sync(&self, ticket: u64, is_full: bool, paused: &mut PausedTokens) -> Result<(), CallError> {
        let (host, tokens) = (self.host(), self.sync_tokens());
        let node = catalog_node(&**host, self.settings());
        let has_compared = {
            let local = &mut self.0.state.lock().local;
            local.set_node(node);
            local.release_deferred(now());
            local.has_compared()
        };
        if !host.knows_server() {
            return Err(CallError::NoLeader);
        }
        let mut result = Ok(());
        // Before the first comparison everything is pending, although the catalog may have it from before a restart.
        if is_full || !has_compared {
            result = self.compare_with_catalog(&tokens.agent, has_compared).await;
            match &result {
                Err(error) if error.kind() == ErrorKind::NoLeader => return result,
                Err(error) => tracing::warn!(error = ?error.to_string(), "failed to read this node's catalog entries"),
                Ok(()) => {}
            }
        }
        let pending = self.0.state.lock().local.pending();
        // The node, the services and the checks follow each other, because the write of a check includes its service.
        let kinds: Vec<_> = pending.chunk_by(|one, next| discriminant(one) == discriminant(next)).collect();
        for records in kinds {
            if let [Record::Check(_), ..] = records {
                self.0.sync.services_served.send_replace(ticket);
            }
            match self.sync_side_by_side(records, &tokens, paused).await {
                Err(error) if error.kind() == ErrorKind::NoLeader => return Err(error),
                written => result = written.and(result),
            }
        }
        result
    }

    /// Writes records of one kind, and pauses the tokens that exceed their rates. Their records stay pending.
    async fn sync_side_by_side(
        &self,
        records: &[Record],
        tokens: &SyncTokens,
        paused: &mut PausedTokens,
    ) -> Result<(), CallError> {
        let mut by_token: HashMap<Token, Vec<&Record>> = HashMap::new();
        for record in records {
            let token = self.0.state.lock().local.token_of(record, tokens).clone();
            if !paused.contains_key(&token) {
                by_token.entry(token).or_default().push(record);
            }
        }
        let batch = &Mutex::default();
        let mut writes = Vec::new();
        for (token, records) in by_token {
            writes.push(async move { (token, Box::pin(self.sync_in_turn(records, tokens, batch)).await) });
        }
        let mut writes = stream::iter(writes).buffer_unordered(TOKENS_AT_ONCE);
        let mut result = Ok(());
        while let Some((token, written)) = writes.next().await {
            match written {
                Err(error) if error.is_token_limit() => drop(paused.insert(token, now() + LIMITED_PAUSE)),
                written => result = written.and(result),
            }
        }
        if batch.lock().has_no_leader { Err(CallError::NoLeader) } else { result }
    }

    /// Writes the records of one token, up to the first that its limit refuses.
    async fn sync_in_turn(
        &self,
        records: Vec<&Record>,
        tokens: &SyncTokens,
        batch: &Mutex<Batch>,
    ) -> Result<(), CallError> {
        let mut result = Ok(());
        for record in records {
            if batch.lock().has_no_leader {
                break;
            }
            match self.sync_record(record, tokens, batch).await {
                Err(error) if error.is_token_limit() => return Err(error),
                Err(error) if error.kind() == ErrorKind::NoLeader => batch.lock().has_no_leader = true,
                written => result = written.and(result),
            }
        }
        result
    }

    /// The first comparison asks the leader, since a server that has just started may still be applying its log.
    async fn compare_with_catalog(&self, token: &Token, mut allow_stale: bool) -> Result<(), CallError> {
        let node = self.host().node();
        let is_fresh = |meta: &QueryMeta| meta.known_leader && meta.last_contact <= STALENESS_MAX.into();
        loop {
            let request = NodeSpecificRequest {
                datacenter: node.datacenter.clone(),
                node: node.name.clone(),
                query_options: QueryOptions { token: token.clone(), allow_stale, ..QueryOptions::default() },
                ..NodeSpecificRequest::default()
            };
            let services = self.backend().call::<catalog::NodeServiceList>(Origin::local(), request.clone()).await?;
            let checks = self.backend().call::<health::NodeChecks>(Origin::local(), request).await?;
            if std::mem::take(&mut allow_stale) && !(is_fresh(&services.query_meta) && is_fresh(&checks.query_meta)) {
                continue;
            }
            let checks = checks.health_checks.unwrap_or_default();
            let state = &mut *self.0.state.lock();
            state.sync_log.note_comparison();
            if state.local.compare(&services.node_services, &checks) {
                self.0.changes.send_replace(());
            }
            return Ok(());
        }
    }

    async fn sync_record(&self, record: &Record, tokens: &SyncTokens, batch: &Mutex<Batch>) -> Result<(), CallError> {
        let Some(write) = self.0.state.lock().local.begin(record, tokens) else { return Ok(()) };
        let is_removal = matches!(write, Write::Deregister(_));
        // A removed service is not reported, so it leaves no entry behind.
        let note =
            |state| self.0.state.lock().sync_log.note_write(record, if is_removal { SyncState::Synced } else { state });
        note(SyncState::Pending);
        let result = match &write {
            Write::Register(request) => {
                for check in request.checks.iter().flatten() {
                    // A check that has moved to another service meanwhile is in two writes, which may be applied in either order.
                    if !batch.lock().checks.insert(check.check_id.clone()) {
                        self.0.state.lock().local.repeat_check(check.check_id.clone());
                    }
                }
                self.backend().call::<catalog::Register>(Origin::local(), (**request).clone()).await
            }
            Write::Deregister(request) => {
                self.backend().call::<catalog::Deregister>(Origin::local(), request.clone()).await
            }
        };
        let outcome = result.as_ref().err().map_or(Outcome::Applied, |error| classify(error, is_removal));
        self.0.state.lock().local.finish(record, &write, outcome);
        note(match (outcome, result.clone()) {
            (Outcome::Denied, Err(error)) => SyncState::Denied(error),
            (Outcome::Failed, Err(error)) => SyncState::Failed(error),
            _ => SyncState::Synced,
        });
        match (outcome, result) {
            (Outcome::Denied, Err(error)) => self.report_denial(record, is_removal, &error, tokens),
            (Outcome::Failed, Err(error)) => {
                if error.kind() != ErrorKind::NoLeader {
                    tracing::warn!(?record, error = ?error.to_string(), "failed to sync a record to the catalog");
                }
                return Err(error);
            }
            _ if is_removal => tracing::info!(?record, "removed a record from the catalog"),
            _ if matches!(record, Record::Check(_)) => tracing::debug!(?record, "synced a record to the catalog"),
            _ => tracing::info!(?record, "synced a record to the catalog"),
        }
        Ok(())
    }

    fn report_denial(&self, record: &Record, is_removal: bool, error: &CallError, tokens: &SyncTokens) {
        let counter = match (record, is_removal) {
            (Record::Node, _) => metric::ACL_BLOCKED_NODE_REGISTRATION,
            (Record::Service(_), false) => metric::ACL_BLOCKED_SERVICE_REGISTRATION,
            (Record::Service(_), true) => metric::ACL_BLOCKED_SERVICE_DEREGISTRATION,
            (Record::Check(_), false) => metric::ACL_BLOCKED_CHECK_REGISTRATION,
            (Record::Check(_), true) => metric::ACL_BLOCKED_CHECK_DEREGISTRATION,
        };
        // A server without an agent token keeps its node up to date by itself.
        if *record == Record::Node && tokens.agent.is_anonymous() && self.host().node().is_server {
            return;
        }
        metrics::counter!(counter.name).increment(1);
        let token =
            if is_removal || *record == Record::Node { "acl.tokens.agent" } else { "the token of its registration" };
        tracing::warn!(?record, token, error = ?error.to_string(), "ACLs blocked the sync of a record to the catalog");
    }
}

fn classify(error: &CallError, is_removal: bool) -> Outcome {
    match error.kind() {
        ErrorKind::NotFound if is_removal => Outcome::Applied,
        kind if kind.is_acl_error() => Outcome::Denied,
        _ => Outcome::Failed,
    }
}
