//! Steering: the conditions under which a call moves from one server to another.
//!
//! | the attempt | and | so | see |
//! |---|---|---|---|
//! | is unsent | its dial is overdue, or its connection is silent | it goes to a server that is not suspected | `steer_away` |
//! | of a user's service waits in its connection | that connection is silent | it goes to a healthy server that is connected | `unsent.rs` |
//! | is unsent | its ready server has just lost its connection | it goes to another ready server, or waits for one | `leave_closed_connection` |
//! | is unsent | its server is in the pause after a failed dial | it goes to a healthy server that it has not tried | `wait_for_dial` |
//! | is unsent | its server has left the list, or reports that it is not serving | it goes to another server | `check_listed`, `leave_unless_none_serves` |
//! | is sent, and repeatable | its connection is silent | it goes on, and a hedged request starts beside it | `check`, `can_hedge` |
//! | is a read or a watch | its server is cut off from its leader | it is cancelled, and retried | `supervise` |
//! | is a watch | its server has left the list, or is not serving while another server is | the same | `check` |
//! | is a watch | its server responds with a fault | its next queries prefer other servers | `request/faulty_servers.rs` |
//! | is a stale read or a watch | its reply is older than what the caller has seen | it is repeated elsewhere | `consul/stale_reads.rs` |
//! | is refused with `NotLeader` | another reachable server has not refused it | the retry goes there at once | `directory/leader_hints.rs` |
//! | has failed | `attempts/state.rs` allows a retry | the retry prefers a server that the call has not tried | `remaining` |
//!
//! A connection is *silent* while it has not answered a ping in time. A server is *suspected* once its connection is silent or a dial to it
//! is overdue. The server may only be slow, so suspicion never cancels an attempt that was sent.
//!
//! There are four exceptions to the table. The write of an agent or a server stays even at a suspected server (`write_order.rs`). A watch
//! sends a hedged request rather than leave a suspected server. A call with `Persistence::Once` neither leaves a suspected server nor is
//! hedged. An attempt stays where it is if there is no better server.
//!
//! Servers are compared by their [`Fitness`], in which a lower value is better.
use std::{
    future::poll_fn,
    sync::atomic::Ordering::Relaxed,
    task::Poll,
    time::{Duration, Instant},
};

use futures_util::future::OptionFuture;

use super::{Attempt, RoutedCall, attempt::Stage, dials::CLOSED_AT_ONCE};
use crate::{
    Cause, NoRoute, ServerId,
    attempts::{DialPause, FailedAttempt, Remaining},
    budget::QUERY_ACCEPTED_AFTER,
    cause::Fact,
    directory::Choice,
    liveness::{SILENCE, Standing, now, sleep_until},
    picker::Fitness,
    policy::{CallKind, Commit, Failover, Remedy, WaitForReady, consul::SILENCE_DIAL_PAUSE, query::datacenter_of},
    request::Target,
};

/// Longest time for which an attempt sleeps in a server's reconnect backoff. If more of the backoff remains after a failed dial, the
/// attempt fails at once with that dial's error.
const DIAL_PAUSE_WAIT_MAX: Duration = Duration::from_secs(1);

/// While a blocking query waits at a server that reports `NOT_SERVING`, it checks at this interval whether there is a healthy server to
/// move to.
const ALTERNATIVE_CHECK_INTERVAL: Duration = Duration::from_secs(1);

impl Attempt<'_> {
    /// Returns the reconnect backoff of the attempt's server, if there is one that applies to this attempt.
    ///
    /// The router's own pings and checks usually ignore the backoff, because the background task already spaces them out.
    pub(super) fn dial_pause(&self) -> Option<DialPause> {
        let mut pause = self.call.router.dial_pauses.lock().get(&self.pick.id)?.clone();
        // If this server refuses connections while the call is waiting for another server that hangs, lengthen this server's reconnect
        // backoff. Do not lengthen it after a dial that timed out, because the timeout has already delayed the next dial.
        if self.call.waits_out_silence() && pause.cause.is_refused_or_closed() {
            pause.until = pause.until.max(pause.since + SILENCE_DIAL_PAUSE);
        } else if self.plan().kind == CallKind::Probe {
            return None;
        }
        Some(pause)
    }

    /// Waits for the reconnect backoff of the attempt's server, unless the attempt should fail or move to another server instead.
    ///
    /// If a dial to this server has already failed since the call's last backoff, the attempt fails with that dial's error and does not
    /// dial again.
    pub(super) async fn wait_for_dial(&self) -> Result<(), Cause> {
        if self.shares_connection() {
            return Err(self.leave_closed_connection());
        }
        if let Some(pause) = self.dial_pause() {
            if self.plan().wait_for_ready == WaitForReady::Off || self.call.is_final_in_split(&pause.cause) {
                return self.prefer_untried().and(Err(pause.cause));
            }
            let is_of_this_round = self.call.driver.attempts().schedule.round_began < pause.since;
            if matches!(pause.cause, Cause::Dial(_)) && (is_of_this_round || now() + DIAL_PAUSE_WAIT_MAX < pause.until)
            {
                return Err(pause.cause);
            }
            self.prefer_untried()?;
            self.call.driver.waits_after(pause.cause);
            // Sleep for at most `DIAL_PAUSE_WAIT_MAX`, after which the attempt comes back here if the backoff is not over. `dial_pause`
            // lengthens the backoff only while some server is unresponsive, so checking again lets the wait end early once that server
            // recovers.
            sleep_until(Some(pause.until.min(now() + DIAL_PAUSE_WAIT_MAX))).await;
            // Another server may have recovered during the sleep. Prefer it to this server, whose last connection has failed.
            self.prefer_untried()?;
        }
        *self.stage.lock() = Stage::Starting;
        self.check_listed()
    }

    /// Handles an attempt whose connection was open when the load balancer chose its server, but has closed since. Returns the attempt's
    /// cause of failure.
    ///
    /// Normally the call chooses another server without using up an attempt. But if the call had waited for that connection to be dialled,
    /// the close counts as a failed dial.
    fn leave_closed_connection(&self) -> Cause {
        *self.stage.lock() = Stage::Starting;
        let mut directory = self.call.router.directory.lock();
        if let Some((listed, protocol)) = directory.listed(&self.pick).zip(self.call.connection_kind()) {
            listed.disconnected(protocol);
        }
        if self.pick.has_waited { CLOSED_AT_ONCE } else { Cause::Avoided }
    }

    /// Monitors the running attempt: its deadline, its connection and its server's state. Resolves, with the cause, only if the attempt
    /// must be cancelled.
    ///
    /// It also marks the attempt as suspected while its server seems unresponsive, which lets the call's retry loop start a hedged request.
    pub(super) async fn supervise(&self) -> Cause {
        let RoutedCall { router, driver, .. } = self.call;
        let is_retry = driver.earlier_attempts().is_some_and(|attempts| attempts.count.is_retry());
        let mut is_moved_query = is_retry && driver.plan().waits;
        let (mut suspicion, mut excludes_server) = (None, false);
        loop {
            let stage = self.stage.lock().clone();
            let standing_changed = OptionFuture::from(stage.liveness().map(|liveness| liveness.changed()));
            let moved = router.cut_offs.wait(self.pick.id);
            let is_watch = driver.plan().kind == CallKind::Watch;
            let stopped_serving = OptionFuture::from(is_watch.then(|| router.stopped_serving.notified()));
            let (is_suspected, next_check) = match self.check(&stage) {
                Ok(checked) => checked,
                Err(cause) => return cause,
            };
            if is_suspected != suspicion.is_some() {
                self.set_suspected(is_suspected, matches!(stage, Stage::Sent(_)));
                suspicion = is_suspected.then(|| driver.suspect());
                excludes_server = is_suspected;
            }
            // Only this connection is dead, and the server itself responds. Allow a hedged request to this same server: a firewall may have
            // dropped the connections to all servers at once, and then no other server would be a better choice.
            if excludes_server && stage.liveness().is_some_and(|liveness| liveness.is_lost_alone()) {
                excludes_server = false;
                driver.set_busy(self.pick.id, false);
            }
            let next_check = next_check.into_iter().chain(self.send_deadline(&stage)).min();
            // Resolves when the attempt advances, for example from dialling to sent. It needs no waker: the future that sends the request
            // changes `stage`, and the same task polls that future just before this one.
            let advanced = poll_fn(|_| if self.stage.lock().is_same(&stage) { Poll::Pending } else { Poll::Ready(()) });
            tokio::select! {
                biased;
                () = moved => if matches!(driver.plan().kind, CallKind::Read | CallKind::Watch) && self.is_listed() {
                    return Cause::CutOff;
                },
                Some(()) = standing_changed => {}
                Some(()) = stopped_serving => {}
                () = advanced => {}
                // A retried blocking query may not respond for minutes. If it has not been rejected by now, tell the retry budget that the
                // retry has succeeded.
                () = tokio::time::sleep(QUERY_ACCEPTED_AFTER), if is_moved_query && matches!(stage, Stage::Sent(_)) => {
                    is_moved_query = false;
                    self.call.with_budget(|budget| budget.retried(true, now()));
                }
                () = sleep_until(next_check.into_iter().chain(self.deadline).min()) => {}
            }
        }
    }

    /// Checks the attempt once, and returns an error if it must be cancelled. Otherwise returns whether a hedged request should start, and
    /// when to check again if no event occurs before.
    fn check(&self, stage: &Stage) -> Result<(bool, Option<Instant>), Cause> {
        let plan = self.plan();
        let now = now();
        if self.deadline.is_some_and(|deadline| deadline <= now) {
            return Err(Cause::TimedOut(plan.timeout.unwrap_or_default()));
        }
        self.check_send_deadline(stage, now)?;
        match stage {
            Stage::Starting | Stage::Paused => self.check_listed().map(|()| (false, None)),
            Stage::Connecting(since) => {
                self.check_listed()?;
                let overdue_at = self.dial_overdue_at(*since);
                if now < overdue_at {
                    return Ok((self.plan().keeps_dial() && self.pick.is_suspected, Some(overdue_at)));
                }
                // The dial is overdue, and continues. If the attempt cannot move now, check again later, because another server may become
                // usable at any time.
                self.steer_away()?;
                Ok((self.plan().keeps_dial(), (!self.plan().keeps_dial()).then_some(now + SILENCE)))
            }
            Stage::Sent(liveness) => {
                let can_leave = || plan.holds_empty_list() || self.call.alternative_to(&[self.pick.id]).is_usable();
                if plan.waits && plan.is_repeatable() && !self.is_listed() && can_leave() {
                    return Err(Cause::Unlisted);
                }
                let is_suspected =
                    liveness.as_ref().is_some_and(|liveness| liveness.standing() != Standing::Responsive);
                if plan.kind != CallKind::Watch || self.is_serving() {
                    Ok((is_suspected, None))
                } else if self.call.best_other_than(&[self.pick.id]).is_usable() {
                    Err(Cause::Unlisted)
                } else {
                    Ok((is_suspected, Some(now + ALTERNATIVE_CHECK_INTERVAL)))
                }
            }
        }
    }

    fn send_deadline(&self, stage: &Stage) -> Option<Instant> {
        self.call.driver.send_deadline().filter(|_| !matches!(stage, Stage::Sent(_)))
    }

    pub(super) fn check_send_deadline(&self, stage: &Stage, now: Instant) -> Result<(), Cause> {
        if self.send_deadline(stage).is_some_and(|deadline| deadline <= now) {
            return Err(Cause::TimedOut(self.plan().send_within.unwrap_or_default()));
        }
        Ok(())
    }

    /// Returns the time at which a dial that began at `since` has used half of the call's time limit for sending. The other half is
    /// reserved for a failover to another server.
    pub(super) fn failover_due(&self, since: Instant) -> Option<Instant> {
        since.checked_add(self.plan().send_within? / 2)
    }

    pub(super) fn dial_overdue_at(&self, since: Instant) -> Instant {
        since + self.call.router.dial_patience(self.plan().send_within)
    }

    /// Marks this attempt's server as possibly unresponsive, at a point where the request has not been sent yet.
    ///
    /// Returns `Cause::Avoided` to make the call switch to another server, if the call is allowed to switch and some server is not
    /// suspected of being unresponsive.
    pub(super) fn steer_away(&self) -> Result<(), Cause> {
        self.suspect_server();
        let plan = self.plan();
        let may_leave = !plan.keeps_dial() && plan.leaves_while_unsent();
        let has_better = || self.call.with_unsent_choice(&[self.pick.id], |it| self.call.best(it)) < Fitness::Suspected;
        if may_leave && has_better() { Err(Cause::Avoided) } else { Ok(()) }
    }

    pub(super) fn leave_silent_connection(&self) -> Result<(), Cause> {
        self.steer_away()?;
        if self.call.is_last_hedge() { Err(Cause::Avoided) } else { Ok(()) }
    }

    /// Returns `Cause::Avoided`, which moves an unsent attempt to another server, if the call has not yet tried some healthy server.
    fn prefer_untried(&self) -> Result<(), Cause> {
        // If the load balancer has chosen this server although the call had already tried it, there is no better server, so stay.
        // `best_other_than` might still find a healthy server, but in another traffic split, which the call would not be sent to.
        let has_come_back = self.call.driver.attempts().servers.tried.contains(&self.pick.id);
        if has_come_back
            || !self.plan().leaves_while_unsent()
            || self.call.best_other_than(&[self.pick.id]) > Fitness::Fresh
        {
            return Ok(());
        }
        *self.stage.lock() = Stage::Starting;
        self.call.driver.leaves(self.pick.id);
        Err(Cause::Avoided)
    }

    fn suspect_server(&self) {
        if !self.plan().is_direct() {
            self.call.router.suspect(&self.pick);
        }
    }

    fn set_suspected(&self, is_suspected: bool, is_connected: bool) {
        self.call.driver.set_busy(self.pick.id, is_suspected);
        if is_suspected {
            self.suspect_server();
        } else if is_connected && let Some(listed) = self.call.router.directory.lock().listed(&self.pick) {
            listed.health.answers(now());
            self.call.router.servers_changed.notify_waiters();
        }
    }

    fn is_listed(&self) -> bool {
        self.call.router.directory.lock().listed(&self.pick).is_some()
    }

    fn is_serving(&self) -> bool {
        self.call.router.directory.lock().listed(&self.pick).is_none_or(|listed| listed.is_serving(self.call.method()))
    }

    /// Returns `Cause::Avoided`, which moves an unsent attempt to another server, if its server has been removed from the list.
    pub(super) fn check_listed(&self) -> Result<(), Cause> {
        if !self.call.request.to.is_choice() || self.is_listed() { Ok(()) } else { Err(Cause::Avoided) }
    }

    /// Records that the attempt's server reports `service` as not serving, before the request is sent.
    ///
    /// If another server is serving and the call may fail over, returns `Cause::Avoided`, which makes the call switch servers.
    #[cfg(feature = "grpc")]
    pub(super) fn leave_unless_none_serves(&self, service: &str) -> Result<(), Cause> {
        // Record the `NOT_SERVING` status first, so that the load balancer does not choose this server again while another server is
        // serving.
        self.call.router.set_serving(self.server(), &format!("/{service}"), false);
        if self.call.alternative_to(&[self.pick.id]) < Fitness::NotServing { Err(Cause::Avoided) } else { Ok(()) }
    }
}

impl RoutedCall<'_> {
    /// Returns the health rank of the best server other than `servers`, or `Fitness::Down` if the call's policy does not allow hedging.
    pub(crate) fn alternative_to(&self, servers: &[ServerId]) -> Fitness {
        if self.plan().failover == Failover::Hedging { self.best_other_than(servers) } else { Fitness::Down }
    }

    /// Returns the health rank of the best server other than `servers`, whether or not the call's policy allows retries or hedging.
    pub(super) fn best_other_than(&self, servers: &[ServerId]) -> Fitness {
        self.with_choice(servers, |choice| self.best(choice))
    }

    fn best(&self, choice: Choice<'_>) -> Fitness {
        self.router.directory.lock().alternative(self.datacenter(), choice, now())
    }

    /// Returns true if the newest attempt is a hedged request, and is the last attempt that the call's limit allows.
    ///
    /// Such an attempt must not go to a server that seems unresponsive. The call would then have no attempt left for a server that later
    /// replaces the unresponsive ones.
    pub(super) fn is_last_hedge(&self) -> bool {
        let plan = self.plan();
        let attempts = self.driver.earlier_attempts().filter(|_| plan.commit == Commit::FirstFatalStatus);
        attempts.is_some_and(|attempts| attempts.count.is_hedging() && attempts.count.left(plan) == 0)
    }

    /// Returns true if there is a server for a hedged request.
    pub(super) fn can_hedge(&self) -> bool {
        let plan = self.plan();
        let skips_suspected = plan.commit == Commit::FirstFatalStatus && self.driver.attempts().count.left(plan) <= 1;
        let alternative = self.with_choice(&[], |choice| self.best(Choice { skips_suspected, ..choice }));
        // Do not hedge to a server that reports `NOT_SERVING` while some other server is serving, even if that server seems unresponsive.
        // The health report is certain, whereas the unresponsive server may only be slow.
        let any_server = Choice { method: self.method(), group: self.group.load(Relaxed), ..Choice::default() };
        alternative < Fitness::Down && (!alternative.is_not_serving() || self.best(any_server) >= Fitness::NotServing)
    }

    /// Returns which servers are left for a retry after `failure`, such as a healthy one, only servers that were already tried, or none.
    ///
    /// If all servers are unreachable, this may replace `failure` with a "no server" error. See
    /// [`Picker::remaining`](crate::attempts::Picker::remaining).
    pub(super) fn remaining(&self, failure: &mut FailedAttempt) -> Remaining {
        let (plan, Target::Datacenter(datacenter)) = (self.plan(), self.request.to) else { return Remaining::Tried };
        if failure.class(plan).remedy == Remedy::FindLeader {
            return if self.may_have_unasked_leader() { Remaining::Untried } else { Remaining::Tried };
        }
        let is_unforwarded = failure.cause.is_not_connected() && failure.class(plan).fact == Fact::Refused;
        if is_unforwarded && self.may_be_for_other_datacenter(&failure.cause) {
            return Remaining::Nothing;
        }
        let remaining = self.best_remaining(failure);
        if remaining == Remaining::Tried && self.is_final_in_split(&failure.cause) {
            return Remaining::Nothing;
        }
        // If all servers are down, and time out rather than refuse connections, report "no server" instead of the connection's error. A
        // Consul node that forwarded this read would retry it after a connection error, and each retry would wait for another timeout.
        let is_harmless = plan.is_repeatable() || failure.cause.is_unsent();
        if remaining == Remaining::Nothing && !failure.cause.is_refused_or_closed() && is_harmless {
            *failure = Cause::NoRoute(NoRoute::NoServer).into();
        }
        if !plan.holds_empty_list() && matches!(failure.cause, Cause::NoRoute(NoRoute::NoServer)) {
            self.router.metrics.unavailable.increment(1);
            tracing::debug!(datacenter, "a call fails at once, because no server of its datacenter is reachable");
        }
        remaining
    }

    /// After a server has rejected the call with "not the leader", returns true if there is a reachable server that has not rejected it
    /// since the call's last backoff, and so may be the leader.
    fn may_have_unasked_leader(&self) -> bool {
        self.with_choice(&[], |choice| {
            // The same follower is asked twice without a backoff only if the dials of all other servers have failed meanwhile. Return false
            // then, so that the call backs off. Otherwise it would alternate between those dials and that follower without ever pausing.
            let is_repeated = choice.followers.split_last().is_some_and(|(last, earlier)| earlier.contains(last));
            choice.may_seek_leader() && !is_repeated && self.best(choice) < Fitness::Follower
        })
    }

    fn best_remaining(&self, failure: &FailedAttempt) -> Remaining {
        let (datacenter, has_fixed_server) = (self.datacenter(), self.has_fixed_server());
        let best = self.with_choice(&[], |choice| self.router.directory.lock().best_fitness(datacenter, choice, now()));
        let attempts = self.driver.attempts();
        // Find out whether any server is left that the call has not tried. Unlike the choice of the next server, this ignores the call's
        // consistent-hashing key, and whether the call has ruled a server out for any other reason.
        let untried = Choice {
            avoid: &attempts.servers.tried,
            protocol: self.connection_kind(),
            method: self.method(),
            group: self.group.load(Relaxed),
            split: self.split(),
            waits_out_silence: self.waits_out_silence(),
            ..Choice::default()
        };
        let directory = self.router.directory.lock();
        let has_other = directory.best_fitness(datacenter, untried, now()).is_some_and(Fitness::is_untried);
        let is_ordered_write = self.plan().kind == CallKind::OrderedWrite;
        match (best, &failure.server) {
            (Some(Fitness::Down), _) => Remaining::Nothing,
            // Writes are pinned to this server, because an abandoned write may still be applied there. A retry at another server could
            // overtake that write.
            (_, Some((id, _))) if is_ordered_write && directory.is_pinned(datacenter, *id) => Remaining::Tried,
            _ if failure.cause.fact() == Fact::Refused && has_fixed_server => Remaining::Tried,
            (_, Some((id, _))) if has_other && directory.is_behind(datacenter, *id) => Remaining::WithLeader,
            (Some(Fitness::Fresh | Fitness::Refused), _) => Remaining::Healthy,
            _ if has_other => Remaining::Untried,
            _ => Remaining::Tried,
        }
    }

    /// Returns true if a server that could not forward the call may have been dialling another datacenter, and not its own leader. Waiting
    /// for an election would then not help.
    ///
    /// The client may not know the real name of its servers' datacenter. So if the error says that the failed dial went to one of this
    /// client's own servers, the call was not for another datacenter, whatever datacenter the request names.
    fn may_be_for_other_datacenter(&self, cause: &Cause) -> bool {
        let names_other = datacenter_of(self.request.content.encoded())
            .is_some_and(|named| named.to_str_lossy() != self.datacenter());
        // A write that goes to all datacenters must not be retried either, because some of them may already have applied it.
        self.plan().goes_to_all_datacenters()
            || names_other
                && !self.router.directory.lock().has_server_named(self.datacenter(), |name| cause.names_dialled(name))
    }

    /// Returns true if the failure is a failed dial that ends the call once it has tried every server of its traffic split.
    ///
    /// That applies to proxied traffic in a split that does not fail over to other splits.
    pub(super) fn is_final_in_split(&self, cause: &Cause) -> bool {
        self.plan().wait_for_ready == WaitForReady::UnlessSplitFails
            && matches!(cause, Cause::Dial(_))
            && self.router.directory.lock().error_of_split(self.split()).is_some()
    }
}
