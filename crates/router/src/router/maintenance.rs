//! The router's background task. It pings failed servers, reconnects lost connections, checks leaders, rebalances lists and closes idle
//! sessions.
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
    AttemptOutcome, Peer, Pick, Rebalance, Route,
    directory::{KeptServer, Protocol},
    liveness::CloseObserver,
    pool::REAP_INTERVAL,
};

/// A client starts to connect to servers ahead of its calls only once it has run for this long. A command that makes a few calls and exits
/// would never use those connections.
const CONNECT_AHEAD_AFTER: Duration = Duration::from_secs(1);

/// Number of successive maintenance ticks at which a server must seem unresponsive before its streams count as stalled.
const STALL_TICKS: u32 = 2;

/// Number of successive ticks without work after which the maintenance task stops ticking. By then, every reconnect backoff has been reset.
const IDLE_TICKS: u32 = 30;

/// Interval at which an idle router still wakes up to drop the connections that their servers have closed.
const IDLE_INTERVAL: Duration = Duration::from_secs(3600);

/// Wakes an idle maintenance task when something happens: an attempt, a health report, a new list of servers or a closed connection.
#[derive(Default)]
pub(super) struct Activity {
    /// There has been activity since the last tick. Once the flag is set, further activity only reads it, so that busy threads do not
    /// contend for its cache line.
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

    /// Returns true if there has been activity since the previous call of this method, and resets the flag.
    fn take(&self) -> bool {
        // Consume the `Notify` permit before clearing the flag. In the other order, concurrent activity could set the flag and then lose
        // its permit, and no later activity would wake the task.
        self.began.notified().now_or_never();
        self.is_noted.swap(false, SeqCst)
    }
}

impl CloseObserver for Activity {
    fn connection_closed(&self) {
        self.note();
    }
}

/// Runs the router's periodic maintenance until the future is dropped.
pub(super) async fn run(inner: &Inner) {
    // `jobs` needs no limit, because the number of servers bounds it: each server has at most one recovery ping and one `Status.Leader`
    // call in flight, and each server list is shuffled at most once in two minutes.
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
                    // `waits` treats each ping like a blocking query, whose duration is not recorded as the server's latency. A ping does
                    // no real work, so it would make a slow server look fast.
                    pings.iter_mut().for_each(|pick| directory.waits(pick));
                }
                jobs.extend(pings.into_iter().map(|pick| answers(inner, pick).map(drop).boxed()));
                if inner.policy.upkeep().rebalances {
                    jobs.extend(directory.rebalances(now()).into_iter().map(|due| rebalance(inner, due).boxed()));
                }
            }
        }
        // Ask the servers that are due whether they have a Raft leader. Do this after each finished job too, and not only at a tick: if one
        // server has no leader, the others may have to be asked at once.
        let checks = inner.directory.lock().leader_checks(now());
        jobs.extend(checks.into_iter().map(|pick| cut_off::check(inner, pick).boxed()));
    }
}

/// Returns the servers to which the client keeps a connection open even without calls. There are none once the whole client has become
/// idle.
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

/// Returns true if the router's background task may stop its periodic work: nothing has happened since its previous run, and no probe or
/// idle timeout is pending.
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

/// Probes a server, and returns whether it responds. If the server is this node itself, it counts as responding without a probe.
async fn answers(inner: &Inner, pick: Pick) -> bool {
    if inner.directory.lock().is_own(&pick.server) {
        inner.directory.lock().ended(&pick, AttemptOutcome::Abandoned, now());
        return true;
    }
    if inner.probes_by_dialling.load(Relaxed) {
        // Dial as for net/rpc, and not as for gRPC. A gRPC dial offers HTTP/2 in its handshake, which a server of another protocol may
        // refuse.
        let dial = OpenRoute { route: Route::RpcSingle, pings: false };
        return inner.probe(&pick, PING, &dial).await.is_ok();
    }
    // Probe over gRPC if the server has no net/rpc session, because it may speak only gRPC, or if a gRPC health report needs refreshing.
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
            // Ignore the result: this gRPC request only refreshes the server's gRPC health status. The net/rpc `Status.Ping` below decides
            // whether the server responds.
            let _ = inner.probe(second, super::CONNECT, &probe).await;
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

/// Pings the servers of a shuffled list in their new order until one responds. That server becomes the first of the list.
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
