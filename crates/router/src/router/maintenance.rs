//! Work beside the calls: pings of servers that are left out, lost connections, leader checks, rebalances, idle sessions.
use std::{
    collections::BTreeMap,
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
use crate::{Cause, Outcome, Pick, Rebalance, Route, policy::NOT_SERVING_KEY, pool::REAP_INTERVAL};

/// Size of the largest reply to a ping that is read for the health of services.
const PING_REPLY_BYTES_MAX: usize = 8 * 1024;

/// Number of successive ticks at which a server must be suspected before its streams count as stalled.
const STALL_TICKS: u32 = 2;

/// Number of successive ticks without work after which the ticks pause. By then all failed dials are forgotten.
const IDLE_TICKS: u32 = 30;

/// Interval at which an idle router still forgets the connections that their servers have closed.
const IDLE_INTERVAL: Duration = Duration::from_secs(3600);

/// Tells the maintenance of attempts and health reports, which resume its ticks.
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

/// Does what is due until dropped.
pub(super) async fn run(inner: &Inner) {
    // The directory bounds them: each server has one trial and one leader check at a time, and each list is rebalanced once in two minutes.
    let mut jobs: FuturesUnordered<BoxFuture<'_, ()>> = FuturesUnordered::new();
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
            _ = ticks.tick() => {
                idle_ticks = if jobs.is_empty() && is_idle(inner) { idle_ticks.saturating_add(1) } else { 0 };
                inner.pool.reap();
                inner.cut_offs.prune();
                inner.dial_events.prune();
                inner.reconnect();
                #[cfg(feature = "grpc")]
                inner.grpc.reap(inner.options.pool.idle_max, |server| {
                    inner.directory.lock().server_at(&server.datacenter, server.address).is_some()
                });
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
    let listed = inner.directory.lock().listed(&pick).map(|listed| listed.not_serving.clone());
    let (of_grpc, of_netrpc): (Vec<_>, Vec<_>) =
        listed.into_iter().flatten().map(|(name, _)| name).partition(|name| name.starts_with('/'));
    let set_not_serving = |names: Vec<String>| {
        let ended = of_netrpc.iter().filter(|earlier| !names.iter().any(|name| **name == ***earlier));
        ended.for_each(|name| inner.set_serving(&pick.server, name, true));
        // Names with a slash are gRPC's.
        names
            .iter()
            .filter(|name| !name.starts_with('/'))
            .for_each(|name| inner.set_serving(&pick.server, name, false));
    };
    // The server may speak nothing but gRPC.
    #[cfg(feature = "grpc")]
    if inner.policy.upkeep().checks_health
        && let has_session = inner.pool.has_session(&pick.server)
        && (!has_session || !of_grpc.is_empty())
        && let Some(probe) = inner.grpc.probe(&pick.server, of_grpc)
    {
        if !has_session {
            set_not_serving(Vec::new());
            return inner.probe(&pick, super::CONNECT, &probe).await.is_ok();
        }
        let mut second = inner.directory.lock().pick_server(&pick.server.datacenter, pick.id, now());
        if let Some(second) = &mut second {
            inner.directory.lock().waits(second);
            let _the_ping_decides = inner.probe(second, super::CONNECT, &probe).await;
        }
    }
    #[cfg(not(feature = "grpc"))]
    drop(of_grpc);
    let result = inner.probe(&pick, PING, &NetRpc).await;
    match &result {
        Ok(reply) => set_not_serving(services_not_serving(reply).unwrap_or_default()),
        Err(cause) if cause.is_not_serving() => set_not_serving(vec![String::new()]),
        Err(Cause::Answered(_) | Cause::Refused(_)) => set_not_serving(Vec::new()),
        // Without a response, the last report holds.
        Err(_) => {}
    }
    result.is_ok()
}

fn services_not_serving(reply: &[u8]) -> Option<Vec<String>> {
    if reply.len() > PING_REPLY_BYTES_MAX {
        return None;
    }
    proconsul_msgpack::from_slice::<BTreeMap<String, _>>(reply).ok()?.remove(NOT_SERVING_KEY)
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
