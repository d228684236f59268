//! Work beside the calls: pings of servers that are left out, lost connections, leader checks, rebalances, idle sessions.
use std::{
    sync::atomic::{
        AtomicBool,
        Ordering::{Relaxed, SeqCst},
    },
    time::Duration,
};

use futures_util::{FutureExt, StreamExt, future::BoxFuture, stream::FuturesUnordered};
use tokio::{
    sync::Notify,
    time::{MissedTickBehavior, interval, timeout},
};

use super::{
    Inner, NetRpc,
    consul::cut_off,
    exchange::{OpenRoute, PING},
    now,
};
use crate::{
    Outcome, Peer, Pick, Rebalance, Route,
    directory::{KeptServer, Protocol},
    liveness::CloseObserver,
    pool::REAP_INTERVAL,
};

/// Age from which a client connects to servers ahead of its calls. A command that makes a few calls and exits would not use the connections.
const CONNECT_AHEAD_AFTER: Duration = Duration::from_secs(1);

/// Number of successive ticks at which a server must be suspected before its streams count as stalled.
const STALL_TICKS: u32 = 2;

/// Number of successive ticks without work after which the ticks pause. By then all failed dials are forgotten.
const IDLE_TICKS: u32 = 30;

/// Interval at which an idle router still forgets the connections that their servers have closed.
const IDLE_INTERVAL: Duration = Duration::from_secs(3600);

/// Tells the maintenance of attempts, health reports, new lists and closed connections, which resume its ticks.
#[derive(Default)]
pub(super) struct Activity {
    /// There has been one since the last tick. Further ones only read this, so that busy threads share no written memory.
    is_noted: AtomicBool,
    began: Notify,
}

impl Activity {
    pub(super) fn note(&self) {
        if !self.is_noted.load(SeqCst) {
            self.is_noted.store(true, SeqCst);
            self.began.notify_one();
        }
    }

    /// Returns true if there has been any since the last call of this.
    fn take(&self) -> bool {
        // The permit goes first, so that no activity loses its permit and keeps its flag.
        self.began.notified().now_or_never();
        self.is_noted.swap(false, SeqCst)
    }
}

impl CloseObserver for Activity {
    fn connection_closed(&self) {
        self.note();
    }
}

/// Does what is due until dropped.
pub(super) async fn run(inner: &Inner) {
    // The directory bounds them: each server has one trial and one leader check at a time, and each list is rebalanced once in two minutes.
    let mut jobs: FuturesUnordered<BoxFuture<'_, ()>> = FuturesUnordered::new();
    let connects_ahead_from = now() + CONNECT_AHEAD_AFTER;
    let kept_servers = || if now() < connects_ahead_from { Vec::new() } else { kept_servers(inner) };
    let mut ticks = interval(REAP_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut stalled_ticks = 0_u32;
    let mut idle_ticks = 0_u32;
    loop {
        if idle_ticks >= IDLE_TICKS && timeout(IDLE_INTERVAL, inner.activity.began.notified()).await.is_ok() {
            idle_ticks = 0;
        }
        tokio::select! {
            biased;
            Some(()) = jobs.next() => {}
            () = inner.listed.notified() => inner.reconnect(&kept_servers()),
            _ = ticks.tick() => {
                idle_ticks = if jobs.is_empty() && is_idle(inner) { idle_ticks.saturating_add(1) } else { 0 };
                let kept = kept_servers();
                close_idle_connections(inner, &kept);
                inner.cut_offs.prune();
                inner.dial_events.prune();
                inner.reconnect(&kept);
                let has_stall = inner.directory.lock().has_stalled_streams();
                #[cfg(feature = "grpc")]
                let has_stall = has_stall || inner.grpc.has_stalled_streams();
                stalled_ticks = if has_stall { stalled_ticks.saturating_add(1) } else { 0 };
                let is_stalled = stalled_ticks >= STALL_TICKS;
                inner.stalls.send_if_modified(|stalls| std::mem::replace(stalls, is_stalled) != is_stalled);
                let mut directory = inner.directory.lock();
                inner.dial_pauses.lock().retain(|server, pause| {
                    pause.age(now());
                    directory.has_server(*server)
                });
                directory.release_pins(now());
                inner.has_silent_server.store(directory.has_silent_server(), Relaxed);
                let mut pings = directory.trials(now());
                if inner.policy.upkeep().checks_health {
                    pings.extend(directory.health_checks(|server| inner.pool.has_session(server), now()));
                    // A ping does not run a handler, so its latency would flatter a slow server.
                    pings.iter_mut().for_each(|pick| directory.waits(pick));
                }
                jobs.extend(pings.into_iter().map(|pick| answers(inner, pick).map(drop).boxed()));
                if inner.policy.upkeep().rebalances {
                    jobs.extend(directory.rebalances(now()).into_iter().map(|due| rebalance(inner, due).boxed()));
                }
            }
        }
        // The result of one check can make checks of the other servers due.
        let checks = inner.directory.lock().leader_checks(now());
        jobs.extend(checks.into_iter().map(|pick| cut_off::check(inner, pick).boxed()));
    }
}

/// Returns the servers that stay connected, unless the whole client has become idle.
fn kept_servers(inner: &Inner) -> Vec<KeptServer> {
    let idle_max = inner.options.pool.idle_max;
    if inner.policy.upkeep().checks_health && idle_max != Duration::MAX {
        let has_calls = inner.pool.sessions().iter().any(|session| session.calls > 0);
        #[cfg(feature = "grpc")]
        let has_calls = has_calls || inner.grpc.has_calls();
        if has_calls {
            inner.directory.lock().note_calls_in_flight(now());
        }
    }
    inner.directory.lock().kept_servers(idle_max, now())
}

fn close_idle_connections(inner: &Inner, kept: &[KeptServer]) {
    let is_kept = |server: &Peer, protocol| kept.iter().any(|kept| kept.protocol == protocol && *kept.peer == *server);
    inner.pool.reap_except(|server| is_kept(server, Protocol::NetRpc));
    #[cfg(feature = "grpc")]
    inner.grpc.reap(
        inner.options.pool.idle_max,
        |server| is_kept(server, Protocol::Http2),
        |server| inner.directory.lock().server_at(&server.datacenter, server.address).is_some(),
    );
}

/// Returns true if nothing has happened since the last tick, and nothing will become due before the next call.
fn is_idle(inner: &Inner) -> bool {
    if !inner.policy.upkeep().checks_health || inner.activity.take() {
        return false;
    }
    let is_connected = !inner.pool.sessions().is_empty();
    #[cfg(feature = "grpc")]
    let is_connected = is_connected || inner.grpc.is_connected();
    let awaits_idle_timeout = is_connected && inner.options.pool.idle_max != Duration::MAX;
    !awaits_idle_timeout && inner.directory.lock().is_idle()
}

/// Pings a server, and returns whether it answers. A server need not ask itself.
async fn answers(inner: &Inner, pick: Pick) -> bool {
    if inner.directory.lock().is_own(&pick.server) {
        inner.directory.lock().ended(&pick, Outcome::Abandoned, now());
        return true;
    }
    if inner.probes_by_dialling.load(Relaxed) {
        // Only gRPC's route offers HTTP/2 in the handshake, which a server of another protocol may refuse.
        let dial = OpenRoute { route: Route::RpcSingle, pings: false };
        return inner.probe(&pick, PING, &dial).await.is_ok();
    }
    // The server may speak nothing but gRPC.
    #[cfg(feature = "grpc")]
    if inner.policy.upkeep().checks_health
        && let has_session = inner.pool.has_session(&pick.server)
        && let of_grpc = not_serving_grpc(inner, &pick)
        && (!has_session || !of_grpc.is_empty())
        && let Some(probe) = inner.grpc.probe(&pick.server, of_grpc)
    {
        if !has_session {
            inner.set_not_serving(&pick.server, &[]);
            return inner.probe(&pick, super::CONNECT, &probe).await.is_ok();
        }
        let mut second = inner.directory.lock().pick_server(&pick.server.datacenter, pick.id, now());
        if let Some(second) = &mut second {
            inner.directory.lock().waits(second);
            let _the_ping_decides = inner.probe(second, super::CONNECT, &probe).await;
        }
    }
    let result = inner.probe(&pick, PING, &NetRpc).await;
    inner.record_ping(&pick.server, &result);
    result.is_ok()
}

/// Returns the names for which a server's gRPC health service has reported `NOT_SERVING`.
#[cfg(feature = "grpc")]
fn not_serving_grpc(inner: &Inner, pick: &Pick) -> Vec<Box<str>> {
    let mut names = inner.directory.lock().not_serving(&pick.server);
    names.retain(|name| super::health_checks::is_of_grpc(name));
    names
}

/// Pings the servers of a list in their new order until one answers. That one comes first.
async fn rebalance(inner: &Inner, due: Rebalance) {
    let mut answered = None;
    for (at, id) in due.servers.iter().enumerate() {
        let Some(pick) = inner.directory.lock().pick_server(&due.datacenter, *id, now()) else { continue };
        if answers(inner, pick).await {
            answered = Some(at);
            break;
        }
    }
    if answered.is_none() {
        tracing::debug!(area = %due.area, datacenter = %due.datacenter, "no server answers a ping");
    }
    inner.directory.lock().rebalanced(&due, answered, now());
}
