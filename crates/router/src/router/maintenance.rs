//! Work beside the calls: pings of servers that are left out, leader checks, rebalances, idle sessions.
use futures_util::{FutureExt, StreamExt, future::BoxFuture, stream::FuturesUnordered};
use tokio::time::{MissedTickBehavior, interval};

use super::{Inner, Outgoing, calling::Attempt, cut_off, exchange::Limits, now};
use crate::{Pick, Rebalance, TRIAL_TIME, pool::REAP_INTERVAL};

/// The call by which a server shows that it answers, with its empty request.
const PING: Outgoing<'_> = Outgoing {
    method: "Status.Ping",
    body: &[0x80],
    repeatable: true,
    waits: false,
    timeout: Some(TRIAL_TIME),
    caller: None,
};

/// Does what is due until dropped.
pub(super) async fn run(inner: &Inner) {
    // The directory bounds them: each server has one trial and one leader check at a time, and each list is rebalanced once in two minutes.
    let mut jobs: FuturesUnordered<BoxFuture<'_, ()>> = FuturesUnordered::new();
    let mut ticks = interval(REAP_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            biased;
            Some(()) = jobs.next() => {}
            _ = ticks.tick() => {
                inner.pool.reap();
                inner.cut_offs.prune();
                let (trials, rebalances) = {
                    let mut directory = inner.directory.lock();
                    (directory.trials(now()), directory.rebalances(now()))
                };
                jobs.extend(trials.into_iter().map(|pick| answers(inner, pick).map(drop).boxed()));
                jobs.extend(rebalances.into_iter().map(|due| rebalance(inner, due).boxed()));
            }
        }
        // The result of one check can make checks of the other servers due.
        let checks = inner.directory.lock().leader_checks(now());
        jobs.extend(checks.into_iter().map(|pick| cut_off::check(inner, pick).boxed()));
    }
}

/// Pings a server, and returns whether it answers. A server need not ask itself.
async fn answers(inner: &Inner, pick: Pick) -> bool {
    let is_own = inner.directory.lock().is_own(&pick.server);
    let mut attempt = Attempt::new(inner, pick);
    is_own || attempt.run(&PING, Limits::PROBE).await.is_ok()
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
