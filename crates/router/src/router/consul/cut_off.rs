//! Asks servers whether they have a Raft leader, and moves reads and streams away from a server that is cut off from its leader.
use std::future::pending;

use bytes::Bytes;
use proconsul_msgpack::{GoStr, from_slice};
use tokio::time::sleep;

use crate::{
    AttemptOutcome, Cause, Outgoing, Peer, Pick,
    directory::{Choice, TRIAL_PAUSE_MIN, TRIAL_TIME},
    liveness::{Liveness, Standing, now},
    policy::ServerEffect,
    router::{Inner, NetRpc, exchange::PROBE_TIMEOUT},
};

/// The call that asks a server for its Raft leader. Every server answers it locally, without an ACL token and regardless of rate limits.
/// The body is `{"AllowStale": true}`.
pub const LEADER_CHECK: Outgoing<'static> = Outgoing {
    method: "Status.Leader",
    body: b"\x81\xaaAllowStale\xc3",
    timeout: Some(TRIAL_TIME),
    repeatable: true,
    waits: false,
    caller: None,
};

/// Returns whether the result of a [`LEADER_CHECK`] shows that the server has a leader, or `None` if it is inconclusive. A server that does
/// not respond counts as having no leader.
pub fn has_leader(result: &Result<Bytes, Cause>) -> Option<bool> {
    match result {
        Ok(reply) => from_slice::<GoStr>(reply).ok().map(|address| !address.is_empty()),
        Err(cause) => {
            matches!(ServerEffect::of(cause), ServerEffect::NoResponse | ServerEffect::Late | ServerEffect::Frozen)
                .then_some(false)
        }
    }
}

/// Asks a server for its Raft leader. If the server turns out to be cut off from the leader, its blocking queries and streams are moved to
/// another server.
pub(crate) async fn check(inner: &Inner, pick: Pick) {
    let result = inner.probe(&pick, Outgoing { timeout: Some(PROBE_TIMEOUT), ..LEADER_CHECK }, &NetRpc).await;
    // A server that is slow to respond may well have a leader.
    let is_slow = matches!(&result, Err(cause @ (Cause::TimedOut(_) | Cause::Dial(_))) if !cause.is_refused());
    // A follower can report a new leader before that leader reports itself as leader. Ignore such a result: the follower is no better
    // choice than the leader, to which it would only forward calls.
    let leader = result.as_ref().ok().and_then(|reply| from_slice::<GoStr>(reply).ok()?.to_str_lossy().parse().ok());
    let is_denied = leader.is_some_and(|leader| inner.directory.lock().denies_leading(&pick, leader));
    let finding = has_leader(&result).filter(|_| !is_slow && !is_denied);
    if inner.pool.has_silent_write_session(&pick.server) {
        // The connection that carries this client's writes has stopped responding, so `Status.Leader` was sent on a newer connection. Its
        // reply therefore does not show that the writes have reached the server: record that they may still be in transit.
        inner.directory.lock().write_is_unlimited(&pick, now());
    }
    let is_cut_off = inner.directory.lock().leader_checked(&pick, finding, now());
    let moved = if is_cut_off { inner.cut_offs.signal(pick.id) } else { 0 };
    if moved > 0 {
        inner.metrics.moved.increment(moved as u64);
        let server = &pick.server;
        tracing::warn!(%server, moved, "a server is cut off from its leader; its reads and streams move to another server");
    }
}

/// A guard that counts a stream as using its server. While the guard lives, the router periodically asks that server whether it still has a
/// Raft leader, as it does during a blocking query.
struct InUse<'r>(&'r Inner, Pick);

impl Drop for InUse<'_> {
    fn drop(&mut self) {
        self.0.directory.lock().ended(&self.1, AttemptOutcome::Abandoned, now());
    }
}

/// Resolves when a gRPC stream to this server would be moved to another server. It is for simulations, whose network has no HTTP/2.
pub async fn until_stream_moves(router: &crate::Router, server: &Peer) {
    router.0.until_stream_moves(server, None).await;
}

impl Inner {
    /// Resolves when a restartable stream should move to another server.
    ///
    /// That is when its server is cut off from the leader or has left the cluster, or when gossip reports the server as failed and the
    /// stream's connection has stopped responding.
    ///
    /// In the last two cases, the stream stays until another server is usable. Otherwise an agent that is itself isolated would move the
    /// stream from server to server as gossip marks each of them as failed, and would fail a watch that survives such an isolation in
    /// Consul.
    pub(crate) async fn until_stream_moves(&self, server: &Peer, connection: Option<&Liveness>) -> Cause {
        let picked = self.directory.lock().pick_at(&server.datacenter, server.address, now());
        // If the server has already been removed from the router's servers, never resolve. The server will close the connection itself,
        // which ends the gRPC stream.
        let Ok(mut pick) = picked else { return pending().await };
        self.directory.lock().waits(&mut pick);
        let in_use = InUse(self, pick);
        let is_listed = || self.directory.lock().listed(&in_use.1).is_some();
        let is_lost = async {
            let Some(connection) = connection else { return pending().await };
            loop {
                connection.until(|standing| (standing != Standing::Responsive).then_some(())).await;
                if !is_listed() {
                    return;
                }
                sleep(TRIAL_PAUSE_MIN).await;
            }
        };
        tokio::select! {
            biased;
            () = self.cut_offs.wait(in_use.1.id) => if is_listed() {
                return Cause::CutOff;
            },
            () = is_lost => {}
        }
        while !self.directory.lock().alternative(&server.datacenter, Choice::default(), now()).is_usable() {
            sleep(TRIAL_PAUSE_MIN).await;
        }
        Cause::Unlisted
    }
}
