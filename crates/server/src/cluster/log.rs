//! Implements the trait `Log`, through which handlers write, by proposing each entry to Raft.
use std::{ops::Range, sync::Arc, time::Duration};

use bytes::Bytes;
use futures_util::future::{BoxFuture, try_join_all};
use metrics::Histogram;
use parking_lot::Mutex;
use proconsul_netrpc::Fault;
use proconsul_raft::{Error, Output, Raft};
use proconsul_router::ErrorChain;
use proconsul_services::{Appended, Confirmation, Failure, Leadership, LeadershipFacts, Log, call::Attempt};
use proconsul_state::{Entry, Outcome, Snapshot, Store};
use proconsul_types::{WireText, internal::metric};
use tokio::time::Instant;

use super::{
    chunks::{CHUNK_BYTES, split},
    machine::{AppliedCommand, StoreImage},
};
use crate::{server_log::ServerLog, virtual_ips::Repairs};

/// Bytes above which a command of any type is chunked. Consul chunks only the writes of keys, and applies chunks of all types.
const WHOLE_BYTES_MAX: usize = 8 << 20;

/// The replicated log.
pub(crate) struct RaftLog {
    pub(super) raft: Raft,
    store: Arc<Store>,
    confirmation_time: Histogram,
    /// Held until the entry that was noted or repaired for has its place in the log.
    repairs: Mutex<Repairs>,
}

impl RaftLog {
    pub(super) fn new(raft: Raft, store: Arc<Store>) -> Self {
        let confirmation_time = metrics::histogram!(metric::RPC_CONSISTENT_READ.name);
        Self { raft, store, confirmation_time, repairs: Mutex::default() }
    }
}

impl Log for RaftLog {
    fn append(&self, entry: Entry) -> Appended {
        self.propose(entry).into()
    }

    fn propose(&self, entry: Entry) -> Attempt<Outcome> {
        // Raft would queue the entry at a newly elected leader. But permissions and virtual IPs are checked against the state store,
        // which may still lack committed entries then.
        if !self.raft.serves() {
            return Attempt::failed(Failure::NOT_LEADER);
        }
        let command = match encode(&entry) {
            Ok(command) => command,
            Err(fault) => return Attempt::failed(fault),
        };
        let mut may_take_address = false;
        if entry.may_assign_virtual_ip() {
            let snapshot = self.store.snapshot();
            // Consul's servers assign no virtual IP before these flags. Proposals keep their order, and dropping one does not
            // withdraw it.
            snapshot.missing_virtual_ip_flags().into_iter().for_each(|flag| drop(self.propose(flag)));
            may_take_address = snapshot.may_take_virtual_ip(&entry);
        }
        let whole_bytes_max = if matches!(entry, Entry::Kvs(_)) { CHUNK_BYTES } else { WHOLE_BYTES_MAX };
        let removal = entry.may_remove_instance().then(|| Arc::new(entry));
        if !may_take_address && removal.is_none() {
            return self.propose_command(command, whole_bytes_max, None);
        }
        let mut repairs = self.repairs.lock();
        if may_take_address && let Some(Ok(repair)) = repairs.due(&self.store).as_ref().map(encode) {
            drop(self.propose_command(repair, WHOLE_BYTES_MAX, None));
        }
        removal.iter().for_each(|removal| repairs.note_removal(removal));
        self.propose_command(command, whole_bytes_max, removal)
    }
}

impl RaftLog {
    /// Proposes a command, in chunks if it is longer than `whole_bytes_max`. `in_flight` is held until the command has been applied.
    fn propose_command(
        &self,
        command: Bytes,
        whole_bytes_max: usize,
        in_flight: Option<Arc<Entry>>,
    ) -> Attempt<Outcome> {
        let trace = WriteTrace::begin();
        if command.len() <= whole_bytes_max {
            let proposed = self.raft.propose(command, Bytes::new());
            return Attempt::pending(async move {
                let _in_flight = in_flight;
                outcome(Some(proposed.await.map_err(failure)?.1), trace)
            });
        }
        // A command of which one chunk is refused never takes effect.
        let chunks = split(&command, fastrand::u64(..)).map(|(data, extensions)| self.raft.propose(data, extensions));
        let proposed = try_join_all(chunks);
        Attempt::pending(async move {
            let _in_flight = in_flight;
            outcome(proposed.await.map_err(failure)?.pop().map(|last| last.1), trace)
        })
    }
}

/// Encodes a command, and proves that it decodes: one that does not would stop every server, at every start.
fn encode(entry: &Entry) -> Result<Bytes, Fault> {
    let command = entry.encode().map_err(|error| Fault::unencodable(&error))?;
    Entry::decode(&command)
        .map_err(|error| Fault::answer(format!("Failed to encode request: {}", ErrorChain(&error))))?;
    Ok(command.into())
}

/// Outcome in the output of a command's last entry. Chunks of two terms have none.
fn outcome(output: Option<Output>, trace: Option<Box<WriteTrace>>) -> Result<Outcome, Failure> {
    let applied: Box<AppliedCommand> =
        output.and_then(|output| output.downcast().ok()).ok_or(WireText::PLEASE_RECHUNK)?;
    if let Some(mut trace) = trace {
        trace.applied = Some(applied.time);
    }
    applied.side_effects.note();
    Ok(applied.outcome)
}

/// The spans of a write in a recorded call, which are made when it is dropped. The commit lasts until the state machine takes the entry.
struct WriteTrace {
    context: proconsul_trace::Context,
    proposed: std::time::Instant,
    /// `None`: the write has failed, or its caller has gone.
    applied: Option<Range<std::time::Instant>>,
}

impl WriteTrace {
    fn begin() -> Option<Box<Self>> {
        let context = proconsul_trace::Context::recording()?;
        Some(Box::new(Self { context, proposed: std::time::Instant::now(), applied: None }))
    }
}

impl Drop for WriteTrace {
    fn drop(&mut self) {
        let committed = self.applied.as_ref().map_or_else(std::time::Instant::now, |applied| applied.start);
        self.context.record("raft commit", self.proposed..committed);
        self.applied.take().into_iter().for_each(|applied| self.context.record("apply", applied));
    }
}

/// Converts an error. A call that changed nothing because another server leads is forwarded to that server.
fn failure(error: Error) -> Failure {
    match error {
        Error::NotLeader | Error::Shutdown => Failure::NOT_LEADER,
        other => WireText::raft_apply_failed(&WireText::other(other.to_string())).into(),
    }
}

impl Leadership for RaftLog {
    fn facts(&self) -> LeadershipFacts {
        let (view, last) = (self.raft.view(), self.raft.progress().last);
        // A leader that cannot serve does not name itself, so that no call is forwarded to it.
        let leader = view.leader.filter(|leader| leader.id != self.raft.id() || self.leads());
        LeadershipFacts {
            leader: leader.map(|leader| leader.address.into()).unwrap_or_default(),
            peers: view.configuration.servers.iter().map(|server| server.address.as_str().into()).collect(),
            last_term: last.term,
            last_index: last.index,
        }
    }

    fn leads(&self) -> bool {
        self.raft.serves()
    }

    fn has_lease(&self) -> bool {
        self.raft.leads()
    }

    fn last_contact(&self) -> Option<Duration> {
        self.raft.state_age()
    }

    fn is_behind_leader(&self) -> bool {
        self.raft.is_behind_leader()
    }

    fn confirm(&self) -> Option<Confirmation> {
        let (raft, time, began) = (self.raft.clone(), self.confirmation_time.clone(), Instant::now());
        Some(Box::pin(async move {
            raft.confirm().await.map_err(failure)?;
            time.record(began.elapsed().as_secs_f64() * 1000.0);
            Ok(())
        }))
    }
}

impl ServerLog for RaftLog {
    fn restore(&self, restored: Snapshot) -> BoxFuture<'_, Result<(), Fault>> {
        let restoring = self.raft.restore(restored.index, Arc::new(StoreImage(restored)));
        Box::pin(async {
            restoring.await.map_err(|error| Fault::answer(format!("Raft error when restoring snapshot: {error}")))
        })
    }

    fn raft(&self) -> Option<&Raft> {
        Some(&self.raft)
    }
}
