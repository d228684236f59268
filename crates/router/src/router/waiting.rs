//! Wait-for-ready: a call to a user's service waits here until one of its servers is connected. The call picks a server again only after an
//! event that may have made one available.
use futures_util::future::OptionFuture;
use proconsul_trace::Span;
use tokio::sync::futures::OwnedNotified;

use super::{
    RoutedCall,
    call::NotPicked,
    dials::{CLOSED_AT_ONCE, Connector, DialPacing},
};
use crate::{
    Cause, Pick,
    attempts::{FailedAttempt, GiveUpReason},
    directory::Unready,
    liveness::{now, sleep_until},
};

/// The state of a call that has found no connected server and has to wait.
pub(super) struct Wait {
    pub(super) unready: Unready,
    pub(super) connector: Connector,
    /// Resolves when the dial of [the server that the call is waiting for](Unready::awaited) has failed or is overdue.
    pub(super) dial_event: Option<OwnedNotified>,
}

impl RoutedCall<'_> {
    /// Waits until a server that the call may use is connected, and picks that server. Meanwhile it keeps background dials to those servers
    /// running.
    ///
    /// # Errors
    /// The deadline has passed, no server is listed, or the dials of all servers have failed and the time for retries (the hold time) is
    /// over.
    pub(super) async fn wait_for_server(&self) -> Result<Pick, FailedAttempt> {
        let mut span = Span::child("connect");
        let picked = self.wait_and_pick().await;
        match &picked {
            Ok(pick) if span.is_recording() => span.set("consul.server.name", pick.server.name.to_string()),
            Ok(_) => {}
            Err(_) => span.set_error(Some("no_server")),
        }
        picked
    }

    async fn wait_and_pick(&self) -> Result<Pick, FailedAttempt> {
        let Self { router, driver, .. } = self;
        let (plan, began, is_hedge) = (driver.plan(), now(), driver.is_hedging());
        driver.waits_for_server(began);
        let limits = [driver.deadline(began).zip(plan.timeout), driver.send_deadline().zip(plan.send_within)];
        let limit = limits.into_iter().flatten().min();
        let deadline = limit.map(|(deadline, _)| deadline);
        let time_left = deadline.map(|deadline| deadline.saturating_duration_since(began));
        let pace = DialPacing::of_call(time_left, router.dial_patience(plan.send_within));
        let mut _race = None;
        loop {
            if driver.is_hedge_needless() {
                return Err(Cause::Avoided.into());
            }
            let (changed, now) = (router.servers_changed.notified(), now());
            let Wait { unready, connector, dial_event } = match self.choose_server(now) {
                Ok(mut pick) => {
                    pick.has_waited = true;
                    return Ok(pick);
                }
                Err(NotPicked::Failed(cause)) => return Err(cause.into()),
                Err(NotPicked::Waits(wait)) => *wait,
            };
            let failure =
                |cause: Cause| FailedAttempt { server: Some(unready.chosen.clone()), was_sent: false, ..cause.into() };
            let dial_error = unready.failed.map(|server| router.dial_error(server).unwrap_or(CLOSED_AT_ONCE));
            if let Some((_, limit)) = limit.filter(|(deadline, _)| *deadline <= now) {
                if let Some(cause) = dial_error {
                    driver.waits_after(cause);
                }
                return Err(failure(Cause::TimedOut(limit)));
            }
            let mut hold_ends = None;
            if unready.awaited.is_none() {
                let failure = failure(dial_error.unwrap_or(CLOSED_AT_ONCE));
                // A hedged request does not wait for reconnects. It fails, and the call's retry loop (`driver`) decides when to hedge again
                // and with which servers.
                if is_hedge {
                    return Err(failure);
                }
                if self.is_final_in_split(&failure.cause) {
                    return Err(failure.ending(GiveUpReason::Down));
                }
                hold_ends = driver.hold(failure, now)?;
            }
            // `race` dials the servers in the background with staggered starts, and returns a handle that waiting calls share. Keep that
            // handle, because the dials continue only while at least one call holds it.
            _race = Some(router.race(&connector, self.datacenter(), unready.scope, Some(unready.chosen.0), pace));
            tokio::select! {
                biased;
                () = changed => {}
                Some(()) = OptionFuture::from(dial_event) => {}
                () = sleep_until(deadline.into_iter().chain(hold_ends).min()) => {}
            }
        }
    }
}
