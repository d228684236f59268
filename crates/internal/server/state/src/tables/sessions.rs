//! Sessions, which lock keys and end with the health of their holder.
//!
//! A session belongs to a node and may name checks of that node. It ends, within the entry that causes it, when it is destroyed,
//! when its node or one of its checks is removed, and when one of its checks turns critical. The keys that it locks are then
//! released or deleted. TTLs are not handled here: the leader keeps them, and destroys expired sessions. Source: `session.go`,
//! `session_ce.go`, `catalog.go`; golden group `session`.

use super::Tables;
use super::keys::compose;
use super::same;
use super::transaction::{Transaction, folded};
use crate::peer::Peer;
use crate::radix::Radix;
use crate::watch::{Change, Watch, WatchSet};
use crate::{LockDelay, Outcome};
use proconsul_msgpack::GoStr;
use proconsul_structs::Shared;
use proconsul_structs::check::{CRITICAL, HealthCheck, PASSING};
use proconsul_structs::session::{Session, SessionBehavior, SessionOp, SessionRequest};
use proconsul_types::WireText;
use std::sync::Arc;
use std::time::Duration;

/// Longest lock delay for the keys of an ended session, whatever the session says.
pub const LOCK_DELAY_MAX: Duration = Duration::from_secs(60);

/// Type of checks that follow sessions: such a check passes while a session of its node has the session name in it.
const SESSION_CHECK: &str = "session";

/// Sessions by id; by node and id; and their ids by node, check and id.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct SessionTable {
    pub(super) by_id: Radix<Arc<Session>>,
    pub(super) by_node: Radix<Arc<Session>>,
    by_check: Radix<GoStr>,
}

impl SessionTable {
    pub(super) fn get(&self, id: &[u8]) -> Option<&Arc<Session>> {
        self.by_id.get(&compose(&[id]))
    }

    /// Every session, in order of folded ids.
    pub(super) fn all(&self) -> impl Iterator<Item = &Arc<Session>> {
        self.by_id.values()
    }

    /// The sessions of a node, in order of folded ids.
    pub(super) fn on(&self, node: &[u8]) -> impl Iterator<Item = &Arc<Session>> {
        self.by_node.values_below(&compose(&[node]))
    }

    /// Ids of the sessions that end with a check.
    fn of_check(&self, node: &[u8], check: &[u8]) -> Vec<GoStr> {
        self.by_check.values_below(&compose(&[node, check])).cloned().collect()
    }

    /// Stores a session as it is, in place of one with its id.
    pub(super) fn insert(&mut self, session: Arc<Session>) -> Option<Arc<Session>> {
        let old = self.remove(&session.id);
        for check in check_ids(&session) {
            self.by_check.insert(&compose(&[&session.node, check, &session.id]), session.id.clone());
        }
        self.by_node.insert(&compose(&[&session.node, &session.id]), session.clone());
        self.by_id.insert(&compose(&[&session.id]), session);
        old
    }

    fn remove(&mut self, id: &[u8]) -> Option<Arc<Session>> {
        let old = self.by_id.remove(&compose(&[id]))?;
        self.by_node.remove(&compose(&[&old.node, &old.id]));
        for check in check_ids(&old) {
            self.by_check.remove(&compose(&[&old.node, check, &old.id]));
        }
        Some(old)
    }
}

/// Ids of all checks that a session ends with, from each of its lists.
fn check_ids(session: &Session) -> impl Iterator<Item = &GoStr> {
    let of_services = session.service_checks.iter().flatten().map(|check| &check.id);
    session.checks.iter().flatten().chain(session.node_checks.iter().flatten()).chain(of_services)
}

impl Tables {
    /// One session. Watches it and nothing else. The index is the index of the sessions table.
    pub fn session(&self, id: &[u8], watches: &mut WatchSet) -> (u64, Option<Shared<Session>>) {
        watches.add(|| Watch::session(id));
        (self.indexes.sessions, self.sessions.get(id).cloned().map(Shared))
    }

    /// The sessions of one node, in order of folded ids. Watches them. The index is the index of the sessions table.
    pub fn node_sessions(&self, node: &[u8], watches: &mut WatchSet) -> (u64, Vec<Shared<Session>>) {
        watches.add(|| Watch::node_sessions(node));
        (self.indexes.sessions, self.sessions.on(node).cloned().map(Shared).collect())
    }

    /// Every session, in order of folded ids. Watches all sessions.
    pub fn sessions(&self, watches: &mut WatchSet) -> (u64, Vec<Shared<Session>>) {
        watches.add(|| Watch::Sessions);
        (self.indexes.sessions, self.sessions.all().cloned().map(Shared).collect())
    }

    /// Checks that follow a session: of its node, of type `session`, and with its name.
    pub(super) fn session_checks(&self, session: &Session) -> Vec<Arc<HealthCheck>> {
        let checks = self.checks.on(Peer::LOCAL, &session.node);
        let following = checks.filter(|it| *it.check_type() == *SESSION_CHECK && *it.session_name() == session.name);
        following.map(|stored| stored.check().into()).collect()
    }
}

/// Pending work when sessions end, since one may end others.
enum Step {
    /// Ends a session, if it still exists.
    End(GoStr),
    /// Turns a check critical that followed an ended session. Sessions that name the check end before that.
    TurnCritical(Arc<HealthCheck>, GoStr),
    /// Stores such a check.
    Store(Box<HealthCheck>),
}

/// Access for snapshots.
impl Tables {
    pub(crate) fn saved_sessions(&self) -> impl Iterator<Item = &Arc<Session>> {
        self.sessions.all()
    }

    pub(crate) fn restore_session(&mut self, session: Session) -> Result<(), &'static str> {
        if session.id.is_empty() {
            return Err("it has no id");
        }
        self.indexes.sessions = self.indexes.sessions.max(session.raft_index.modify_index);
        self.sessions.insert(Arc::new(session));
        Ok(())
    }
}

impl Transaction<'_> {
    pub(super) fn apply_session(&mut self, request: &SessionRequest) -> Result<Outcome, WireText> {
        match &request.op {
            SessionOp::Create => self.create_session(request.session.clone()).map(Outcome::Id),
            SessionOp::Destroy => {
                self.delete_session(&request.session.id);
                Ok(Outcome::Nothing)
            }
            SessionOp::Unknown(operation) => Err(WireText::invalid_session_entry(&operation.to_str_lossy())),
        }
    }

    /// Creates a session with the id that it has.
    fn create_session(&mut self, mut session: Session) -> Result<GoStr, WireText> {
        if session.id.is_empty() {
            return Err(WireText::MISSING_SESSION_ID);
        }
        match &session.behavior {
            SessionBehavior::Release | SessionBehavior::Delete => {}
            SessionBehavior::Unknown(word) if word.is_empty() => session.behavior = SessionBehavior::Release,
            SessionBehavior::Unknown(word) => return Err(WireText::invalid_behavior_entry(&word.to_str_lossy())),
        }
        if !self.tables.has_node(Peer::LOCAL, &session.node) {
            return Err(WireText::MISSING_NODE_REGISTRATION);
        }
        check_ids(&session).try_for_each(|check| self.vet_session_check(&session.node, check))?;
        (session.raft_index.create_index, session.raft_index.modify_index) = (self.index, self.index);
        let session = Arc::new(session);
        // Servers choose unused ids. If one came twice, the former session is replaced without releasing its keys.
        if let Some(replaced) = self.tables.sessions.insert(session.clone()) {
            self.session_changed(&replaced);
        }
        self.session_changed(&session);
        for check in self.tables.session_checks(&session) {
            let output = format!("Session '{}' in force", session.id);
            self.store_session_check(with_status(&check, PASSING, output));
        }
        Ok(session.id.clone())
    }

    /// Checks that a session's check exists and is not critical. One that follows sessions may be critical, since it is until a
    /// session exists.
    fn vet_session_check(&self, node: &GoStr, id: &GoStr) -> Result<(), WireText> {
        if id.is_empty() {
            return Err(WireText::SESSION_CHECK_WITHOUT_ID);
        }
        let name = id.to_str_lossy();
        let check =
            self.tables.checks.get(Peer::LOCAL, node, id).ok_or_else(|| WireText::missing_check_registration(&name))?;
        if check.status() == CRITICAL.as_bytes() && *check.check_type() != *SESSION_CHECK {
            return Err(WireText::check_in_state(&name, CRITICAL));
        }
        Ok(())
    }

    /// Ends a session, and releases or deletes its keys. Does nothing if there is none.
    fn delete_session(&mut self, id: &GoStr) {
        self.end_sessions(vec![id.clone()]);
    }

    /// Ends the sessions of a node that is gone.
    pub(super) fn end_sessions_of_node(&mut self, node: &[u8]) {
        let ids = self.tables.sessions.on(node).map(|session| session.id.clone()).collect();
        self.end_sessions(ids);
    }

    /// Ends the sessions that name a check which is gone or critical.
    pub(super) fn end_sessions_of_check(&mut self, node: &[u8], check: &[u8]) {
        let ids = self.tables.sessions.of_check(node, check);
        self.end_sessions(ids);
    }

    /// Ends sessions, and those that end with them. Sessions and checks can form chains of any length, so this must not recurse.
    fn end_sessions(&mut self, ids: Vec<GoStr>) {
        let mut steps: Vec<Step> = ids.into_iter().rev().map(Step::End).collect();
        while let Some(step) = steps.pop() {
            match step {
                Step::End(id) => {
                    let Some(session) = self.end_session(&id) else { continue };
                    let session_checks = self.tables.session_checks(&session).into_iter().rev();
                    steps.extend(session_checks.map(|check| Step::TurnCritical(check, session.id.clone())));
                }
                Step::TurnCritical(check, session) => {
                    let output = format!("Session '{session}' is invalid");
                    steps.push(Step::Store(Box::new(with_status(&check, CRITICAL, output))));
                    let ending = self.tables.sessions.of_check(&check.node, &check.check_id);
                    steps.extend(ending.into_iter().rev().map(Step::End));
                }
                Step::Store(check) => self.store_session_check(*check),
            }
        }
    }

    /// Removes the record of one session, and nothing that depends on it.
    pub(super) fn remove_session(&mut self, id: &[u8]) -> Option<Arc<Session>> {
        self.tables.sessions.get(id)?;
        let session = self.tables.sessions.remove(id)?;
        self.session_changed(&session);
        Some(session)
    }

    /// Removes one session, with its locks and the queries that are tied to it.
    fn end_session(&mut self, id: &[u8]) -> Option<Arc<Session>> {
        let session = self.remove_session(id)?;
        self.delete_queries_of_session(&session.id);
        let delay = session.lock_delay.positive().map(|delay| delay.min(LOCK_DELAY_MAX));
        for key in self.tables.kv.held_by(&session.id) {
            match session.behavior {
                SessionBehavior::Delete => self.remove_key(&key),
                SessionBehavior::Release | SessionBehavior::Unknown(_) => self.release(&key),
            }
            self.lock_delays.extend(delay.map(|delay| LockDelay { key, delay }));
        }
        Some(session)
    }

    fn session_changed(&mut self, session: &Session) {
        self.tables.indexes.sessions = self.index;
        self.changes.note(Change::Session(folded(&session.id)));
        self.changes.note(Change::NodeSessions(folded(&session.node)));
        self.changes.note(Change::Sessions);
    }

    /// Stores a check that follows a session. Its own modify index stays, as in Consul; the index of the checks table advances.
    fn store_session_check(&mut self, mut check: HealthCheck) {
        let joined = self.tables.join_service(&mut check).is_ok();
        let known = self.tables.checks.get(Peer::LOCAL, &check.node, &check.check_id);
        if joined && known.is_some_and(|known| !same::check(&known.check(), &check)) {
            self.put_check(check);
        }
    }
}

/// Copy of a check with another status and output.
fn with_status(check: &HealthCheck, status: &'static str, output: String) -> HealthCheck {
    HealthCheck { status: GoStr::from_static(status), output: GoStr::from(output), ..check.clone() }
}
