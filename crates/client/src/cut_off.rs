//! Leader checks for views that were given their servers by name, and so have no router. The rules are the router's [`LeaderStatus`].
use std::{sync::Arc, time::Duration};

use futures_util::{StreamExt, stream::FuturesUnordered};
use proconsul_mux::Route;
use proconsul_router::{
    LEADER_CHECK, LEADER_RECHECK_INTERVAL, LeaderStatus, RpcSession, RpcSessionOptions, TRIAL_TIME, has_leader,
};
use tokio::time::{Instant, MissedTickBehavior, interval_at, timeout};

use crate::{Cause, Dialler, dialling::dial_within};

/// Checks the server at the position `current` among `count` servers until it is cut off, and returns the position of a server that has a
/// leader. `check` asks the server at a position. A server that has a leader is checked only while `is_in_use` is true.
pub(crate) async fn until_cut_off<F: Future<Output = Option<bool>>>(
    count: usize,
    current: usize,
    is_in_use: impl Fn() -> bool,
    check: impl Fn(usize) -> F,
) -> usize {
    let mut servers = vec![LeaderStatus::default(); count];
    // The server may have been cut off before the connection was made.
    let mut is_first = true;
    let mut in_flight = FuturesUnordered::new();
    let mut ticks = interval_at(Instant::now() + LEADER_RECHECK_INTERVAL, LEADER_RECHECK_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        let checked: Option<(usize, Option<bool>)> = tokio::select! {
            biased;
            Some(checked) = in_flight.next() => Some(checked),
            _ = ticks.tick() => None,
        };
        let now = Instant::now().into_std();
        if let Some((at, has_leader)) = checked {
            servers[at].checked(has_leader, now);
        }
        let own = servers[current];
        if let Some(better) = servers.iter().position(|other| own.is_cut_off(other)) {
            return better;
        }
        let is_searching = own.needs_alternative() && !servers.iter().any(|other| own.is_behind(other));
        for (at, server) in servers.iter_mut().enumerate() {
            let is_wanted = if at == current { own.lacks_leader() || is_in_use() } else { is_searching };
            if is_wanted && server.begin_check(std::mem::take(&mut is_first) || own.is_urgent(now), now) {
                let checking = check(at);
                in_flight.push(async move { (at, checking.await) });
            }
        }
    }
}

/// Asks the server of a session whether it has a leader.
pub(crate) async fn check_on(session: &RpcSession) -> Option<bool> {
    has_leader(&timeout(TRIAL_TIME, session.call(LEADER_CHECK)).await.unwrap_or(Err(Cause::TimedOut(TRIAL_TIME))))
}

/// Starts a session for checks. `None`: the server was not reached.
pub(crate) async fn connect(dialler: &dyn Dialler, server: &str, limit: Duration) -> Option<Arc<RpcSession>> {
    let dial = dial_within(limit, dialler, server, Route::RpcMulti);
    RpcSession::dial(dial, &RpcSessionOptions::default()).await.ok().map(Arc::new)
}
