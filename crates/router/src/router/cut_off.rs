//! Makes leader checks, and moves reads and streams away from a server that is cut off.
use std::{collections::BTreeMap, future::pending, sync::Arc};

use bytes::Bytes;
use parking_lot::Mutex;
use proconsul_msgpack::{GoStr, from_slice};
use tokio::{
    sync::{Notify, futures::OwnedNotified},
    time::sleep,
};

use super::{Inner, exchange::NetRpcCall, now};
use crate::{
    Call, Cause, Outcome, Peer, Pick, Policy, ServerId, TRIAL_PAUSE_MIN, TRIAL_TIME,
    liveness::{Liveness, PING_TIMEOUT, SILENCE, Standing},
    server_list::{Choice, Fitness},
};

/// The call of a leader check. Every server handles it itself, without a token and outside its rate limits. Its request is
/// `{"AllowStale": true}`.
pub const LEADER_CHECK: Call<'static> = Call {
    method: "Status.Leader",
    body: b"\x81\xaaAllowStale\xc3",
    timeout: Some(TRIAL_TIME),
    repeatable: true,
    caller: None,
};

/// Reads the result of a [`LEADER_CHECK`] for [`LeaderStatus::checked`](crate::LeaderStatus::checked).
pub fn has_leader(result: &Result<Bytes, Cause>) -> Option<bool> {
    match result {
        Ok(reply) => from_slice::<GoStr>(reply).ok().map(|address| !address.is_empty()),
        Err(cause) => {
            matches!(Policy::CONSUL.outcome_of(cause, TRIAL_TIME), Outcome::Failed | Outcome::Frozen).then_some(false)
        }
    }
}

/// A signal for each server at which reads or streams wait.
#[derive(Default)]
pub(super) struct CutOffs(Mutex<BTreeMap<ServerId, Arc<Notify>>>);

impl CutOffs {
    /// Waits for the server's removal, or for the next check that finds it cut off. Earlier checks do not count, as it may have recovered.
    pub(super) fn wait(&self, server: ServerId) -> OwnedNotified {
        Arc::clone(self.0.lock().entry(server).or_default()).notified_owned()
    }

    /// Wakes the waiters of a server, and returns their number.
    pub(super) fn signal(&self, server: ServerId) -> usize {
        let Some(signal) = self.0.lock().remove(&server) else { return 0 };
        let waiters = Arc::strong_count(&signal) - 1;
        signal.notify_waiters();
        waiters
    }

    /// Drops the signals that have no waiter.
    pub(super) fn prune(&self) {
        self.0.lock().retain(|_, signal| Arc::strong_count(signal) > 1);
    }
}

/// Asks a server for its leader, and moves its waiters if it is cut off.
pub(super) async fn check(inner: &Inner, pick: Pick) {
    let result = inner.probe(&pick, &NetRpcCall::probe(LEADER_CHECK)).await;
    let is_cut_off = inner.directory.lock().leader_checked(&pick, has_leader(&result), now());
    let moved = if is_cut_off { inner.cut_offs.signal(pick.id) } else { 0 };
    if moved > 0 {
        inner.metrics.moved(moved);
        let server = &pick.server;
        tracing::warn!(%server, moved, "a server is cut off from its leader; its reads and streams move to another server");
    }
}

/// A stream's use of a server. Like a blocking query, it keeps that server under leader checks.
struct InUse<'r>(&'r Inner, Pick);

impl Drop for InUse<'_> {
    fn drop(&mut self) {
        self.0.directory.lock().ended(&self.1, Outcome::Abandoned, now());
    }
}

impl Inner {
    /// Resolves when a stream that its reader can start again should leave its server: the server is cut off, removed or silent, or it is
    /// suspected while another server is healthy.
    pub(crate) async fn until_stream_moves(&self, server: &Peer, liveness: Option<&Liveness>) -> Cause {
        let picked = self.directory.lock().pick_at(&server.datacenter, server.address, now());
        // A server that has left closes its connections itself.
        let Ok(mut pick) = picked else { return pending().await };
        self.directory.lock().waits(&mut pick);
        let in_use = InUse(self, pick);
        let pick = &in_use.1;
        let frozen = async {
            let Some(liveness) = liveness else { return pending().await };
            loop {
                let changed = liveness.changed();
                let suspected = self.suspected.notified();
                let standing = liveness.standing();
                if standing != Standing::Responsive {
                    self.suspect(pick);
                }
                // A stream only listens, so its own connection does not show that the link has become slow. The calls beside it do.
                let is_suspected =
                    self.directory.lock().listed(pick).is_some_and(|listed| listed.health.is_suspected());
                let others = Choice { exclude: &[pick.id], ..Choice::default() };
                let has_other =
                    || self.directory.lock().alternative(&server.datacenter, others, now()) == Fitness::Fresh;
                if is_suspected && has_other() || matches!(standing, Standing::Silent(_)) {
                    return standing.silence().unwrap_or(SILENCE + PING_TIMEOUT);
                }
                tokio::select! {
                    biased;
                    () = changed => {}
                    () = suspected => {}
                    () = sleep(TRIAL_PAUSE_MIN), if is_suspected => {}
                }
            }
        };
        tokio::select! {
            biased;
            () = self.cut_offs.wait(pick.id) => match self.directory.lock().listed(pick) {
                Some(_) => Cause::CutOff,
                None => Cause::Unlisted,
            },
            silence = frozen => Cause::Frozen(silence),
        }
    }
}
