//! What the end of an attempt says about its server: its breaker, its faults, its pause between dials, and its metrics.
use std::{
    sync::atomic::Ordering::Relaxed,
    time::{Duration, Instant},
};

use proconsul_types::metric;
use proconsul_yamux::OpenError;

use super::{Attempt, attempt::Stage};
use crate::{
    BreakerChange, Cause, Code, FinalStatus, Outcome, ServerId,
    attempts::DialPause,
    cause::Fact,
    directory::{Finished, Origin, ServerList},
    liveness::{Standing, now},
    policy::{Protocol, ServerEffect},
};

/// Shortest time limit whose expiry says something about the server and not about the caller.
const TELLING_TIMEOUT: Duration = Duration::from_secs(1);

/// Returns what a failed attempt says to its server's breaker.
pub(super) fn outcome_of(cause: &Cause, latency: Duration) -> Outcome {
    match cause {
        _ if matches!(cause.fact(), Fact::Answered | Fact::Refused) => Outcome::Answered(latency),
        Cause::Open(OpenError::TooManyStreams(_) | OpenError::Unacknowledged(_)) => Outcome::Busy,
        Cause::Frozen(_) => Outcome::Frozen,
        Cause::TimedOut(limit) if *limit < TELLING_TIMEOUT => Outcome::Abandoned,
        Cause::CutOff | Cause::Unlisted | Cause::Avoided => Outcome::Abandoned,
        // Nothing was sent, for a reason of this side.
        Cause::Busy(_) | Cause::TooManyCalls(_) | Cause::TooManyConnections(_) | Cause::Closed | Cause::Encode(_) => {
            Outcome::Abandoned
        }
        // One stream has failed, and its connection works.
        #[cfg(feature = "grpc")]
        Cause::Grpc(_, status) if status.code() != tonic::Code::Unavailable => Outcome::Abandoned,
        _ => Outcome::Failed,
    }
}

impl Attempt<'_> {
    /// Records a response that is no error so far. `is_open`: an [`OpenCall`](crate::engine::OpenCall) reports its final status later.
    pub(super) fn record_success(&self, is_open: bool) {
        let (router, rules, now) = (self.call.router, &self.call.driver.rules, now());
        let latency = now.saturating_duration_since(self.pick.began);
        let status = FinalStatus::new(self.call.method, Code::Ok);
        let is_judged_now = !self.call.is_probe && (!is_open || rules.policy.protocol() == Protocol::Consul);
        let refusing = self.refusing_servers();
        let outcome = Outcome::Answered(latency);
        let (mut breaker_change, mut fault_change) = (None, None);

        let mut directory = router.directory.lock();
        let (has_breaker, is_fault) = (directory.has_breaker, is_judged_now && directory.is_server_fault(&status));
        if self.call.is_probe {
            breaker_change = directory.ended(&self.pick, outcome, now);
        }
        if let Some(list) = directory.list_of(&self.pick) {
            self.count_in_metrics(list, outcome);
            if !self.call.is_probe {
                breaker_change = list.attempt_ended(&self.pick, outcome, now).filter(|_| has_breaker);
            }
            self.blame(&refusing, list, now);
            if is_judged_now {
                let finished = Finished { status, latency: (!rules.waits).then_some(latency), origin: Origin::Other };
                fault_change = list.count_finished(&self.pick, finished, is_fault, false, now);
            }
        }
        drop(directory);
        if let Some(change) = fault_change.filter(|_| self.pick.has_peers) {
            change.log(&self.pick.server, &status);
        }
        self.record_connection(breaker_change, None, now);
        if !is_open {
            self.report(&status, latency);
        }
        self.call.finish(Some(status).filter(|_| !is_open), now);
    }

    /// Records a failure, and returns true if it is an answer: the server has responded, and the status is no fault.
    pub(super) fn record_failure(&self, cause: &Cause, status: FinalStatus<'_>) -> bool {
        let (router, rules, now) = (self.call.router, &self.call.driver.rules, now());
        let effect = rules.policy.rules().effect_on_server(cause);
        let latency = now.saturating_duration_since(self.pick.began);
        let outcome = self.outcome_of(cause, effect, latency);
        let has_response = matches!(cause.fact(), Fact::Answered | Fact::Refused);
        let changes_server = self.changes_server(cause, effect, outcome);

        let mut directory = router.directory.lock();
        let breaker_change = directory.attempt_ended(&self.pick, outcome, now);
        if let Some(list) = directory.list_of(&self.pick) {
            self.record_cause(list, cause, outcome, now);
            // A denial or a rate limit comes at once, and so says nothing about the writes that the server still holds.
            if changes_server && self.call.is_ordered && !cause.is_acl_denial() && !cause.is_rate_limit() {
                list.leave(self.pick.id, now);
            } else if changes_server {
                list.cycle(self.pick.id);
            }
            if changes_server && has_response {
                list.hasten_trials_of_refusing(now);
            }
        }
        drop(directory);
        if self.is_sent() && cause.fact() == Fact::Lost && !changes_server {
            self.record_given_up(now);
        }
        let mut is_answer = false;
        if self.is_judged(cause, outcome) {
            let origin = match status.code {
                // A refusal moves sticky calls once another server has accepted the call, unless no other server may be asked.
                _ if status.is_refusal && !rules.retries() && !cause.is_layers_answer() => Origin::BusyServer,
                _ if status.is_refusal => Origin::Other,
                _ if cause.is_of_possible_proxy() => Origin::PossibleProxy,
                code if has_response => Origin::of_response(code),
                Code::Unavailable => Origin::LostConnection,
                _ => Origin::Other,
            };
            let is_fault = router.judge(&self.pick, Finished { status, latency: None, origin }, now);
            is_answer = has_response && !is_fault;
        }
        let refusing = if is_answer && !status.is_refusal { self.refusing_servers() } else { Vec::new() };
        if let Some(list) = router.directory.lock().list_of(&self.pick) {
            self.blame(&refusing, list, now);
            self.count_in_metrics(list, if status.is_refusal && !is_answer { Outcome::Busy } else { outcome });
        }
        self.record_connection(breaker_change, Some(cause).filter(|_| outcome == Outcome::Failed), now);
        self.report(&status, latency);
        is_answer
    }

    /// Returns true if this failure sends the caller's next calls to another server.
    fn changes_server(&self, cause: &Cause, effect: ServerEffect, outcome: Outcome) -> bool {
        let is_servers_error = matches!(effect, ServerEffect::LosesPlace | ServerEffect::CannotServe);
        if !self.call.driver.rules.policy.rules().keeps_write_order() {
            // The directory itself acts on the outcome.
            return is_servers_error;
        }
        match cause {
            _ if self.is_hedge => false,
            // A read dials beside a silent session, on which Consul's caller would still be waiting.
            Cause::Dial(_) => self.call.is_ordered || !self.pool().has_silent_write_session(self.server()),
            _ => is_servers_error || matches!(outcome, Outcome::Busy | Outcome::Failed | Outcome::Frozen),
        }
    }

    /// Records that nobody waits for a sent request any longer. If it is an ordered write, later writes must follow it.
    pub(super) fn record_given_up(&self, now: Instant) {
        if self.call.is_ordered && !self.call.router.policy.has_one_server() {
            let connection = self.liveness().map(|liveness| liveness.lifetime());
            if !super::consul::cut_off::goes_to_local_leader(self.call.request, self.server()) {
                self.call.router.directory.lock().write_is_unlimited(&self.pick, now);
            }
            self.call.router.directory.lock().write_given_up(&self.pick, connection, now);
            if let Some(retransmissions) = self.pool().retransmissions() {
                retransmissions.write_given_up(&self.server().datacenter, self.server().address);
            }
            metrics::counter!(metric::ROUTER_GIVEN_UP_WRITES.name).increment(1);
            let (server, method) = (self.server(), self.call.method);
            tracing::debug!(%server, method, "a sent write was given up, so the next writes stay with its server");
        }
    }

    /// Records that a unary attempt is dropped without a response. The loser of a hedged call is dropped too, but a
    /// silent server is left to suspicion, which moves no caller for good.
    pub(super) fn record_drop(&self) {
        let is_responsive =
            matches!(&*self.stage.lock(), Stage::Sent(Some(liveness)) if liveness.standing() == Standing::Responsive);
        if is_responsive && self.call.driver.rules.is_service_call() && !self.call.is_probe && !self.has_rival() {
            let timeout = FinalStatus::new(self.call.method, Code::DeadlineExceeded);
            let change = self.call.router.directory.lock().gave_up(&self.pick, &timeout, now());
            change.into_iter().for_each(|change| change.log(&self.pick.server, &timeout));
        }
    }

    /// Reports the attempt's final status to its span and to the metrics.
    pub(super) fn report(&self, status: &FinalStatus<'_>, latency: Duration) {
        if let Some(span) = self.span.get() {
            span.finish(status.code);
        }
        if let Some(reporter) = &self.call.reporter {
            reporter.attempt_finished(status, latency);
        }
    }

    /// Returns true if the status of a failed attempt is evidence for outlier detection.
    fn is_judged(&self, cause: &Cause, outcome: Outcome) -> bool {
        match cause {
            // The breaker judges servers that cannot be reached.
            _ if self.call.is_probe || !self.is_sent() || cause.is_unsent() => false,
            // The engine itself has moved the call.
            Cause::CutOff | Cause::Unlisted => false,
            Cause::TimedOut(_) => !self.call.driver.rules.waits,
            // A Consul server without a leader or a route has lost its place in the list, and leader checks follow its recovery.
            Cause::Answered(_) => outcome != Outcome::Busy,
            _ => true,
        }
    }

    fn refusing_servers(&self) -> Vec<ServerId> {
        self.call.driver.earlier_attempts().map_or_else(Vec::new, |attempts| attempts.refusing().to_vec())
    }

    /// This server has accepted the call, so the refusals of other servers were about those servers, and not about the call.
    fn blame(&self, refusing: &[ServerId], list: &mut ServerList, now: Instant) {
        for id in refusing.iter().filter(|id| **id != self.pick.id) {
            list.refused_alone(*id, now);
        }
    }

    fn count_in_metrics(&self, list: &mut ServerList, outcome: Outcome) {
        if !self.call.router.policy.has_one_server()
            && let Some(listed) = list.by_id(self.pick.id)
        {
            listed.series.get_or_insert_with(|| self.call.router.metrics.series(&self.pick.server)).attempted(outcome);
        }
    }

    /// Starts or ends the pause between dials, and logs a change of the breaker. `failure`: the attempt has got no response.
    fn record_connection(&self, change: Option<BreakerChange>, failure: Option<&Cause>, now: Instant) {
        if self.has_dialled.load(Relaxed) {
            self.record_dial(failure, now);
        }
        let server = &self.pick.server;
        match change {
            Some(BreakerChange::LeftOut) => {
                let cause = failure.map(|cause| tracing::field::display(crate::ErrorChain(cause)));
                tracing::info!(%server, cause, "a server does not answer and gets no calls until it does")
            }
            Some(BreakerChange::Back) => tracing::info!(%server, "a server answers again"),
            None => {}
        }
    }

    fn outcome_of(&self, cause: &Cause, effect: ServerEffect, latency: Duration) -> Outcome {
        let rules = &self.call.driver.rules;
        let outcome = if effect == ServerEffect::CannotServe { Outcome::Busy } else { outcome_of(cause, latency) };
        match (&*self.stage.lock(), cause) {
            // It is another attempt's dial that has failed.
            (Stage::Paused, _) => Outcome::Abandoned,
            // The caller's deadline is no failure of the server. The liveness of the connection shows whether that server is dead.
            (Stage::Sent(Some(liveness)), Cause::TimedOut(_)) if outcome == Outcome::Failed => {
                let is_left =
                    effect == ServerEffect::LosesPlaceIfResponsive && liveness.standing() == Standing::Responsive;
                if is_left { Outcome::Busy } else { Outcome::Abandoned }
            }
            (Stage::Starting | Stage::Connecting(_), Cause::TimedOut(_)) => Outcome::Abandoned,
            // A connection that has not read a request has retired in good order, unless it is a new session that nobody has greeted.
            (Stage::Sent(_), Cause::Open(_) | Cause::Dial(_))
                if rules.policy.protocol() == Protocol::Consul && self.has_dialled.load(Relaxed) =>
            {
                outcome
            }
            (Stage::Sent(_), _) if cause.is_unsent() => Outcome::Abandoned,
            _ => outcome,
        }
    }

    /// Records what only the cause of a failure shows, and not its status.
    fn record_cause(&self, list: &mut ServerList, cause: &Cause, outcome: Outcome, now: Instant) {
        let rules = &self.call.driver.rules;
        let Some(listed) = list.by_id(self.pick.id) else { return };
        match (cause, outcome) {
            // A new connection that is closed costs a caller as little as a refused one, so the server does not count as silent.
            (_, Outcome::Failed) if cause.is_refused() || cause.is_closed() && self.has_dialled.load(Relaxed) => {
                listed.health.refused();
            }
            _ if rules.policy.protocol() == Protocol::Consul && cause.is_own_lack_of_leader() => {
                list.reported_no_leader(self.pick.id, now)
            }
            _ => {}
        }
    }

    /// A new connection that loses its first call counts as a failed dial, because a proxy without a server accepts every connection.
    fn record_dial(&self, failure: Option<&Cause>, now: Instant) {
        let (router, rules) = (self.call.router, &self.call.driver.rules);
        let is_connected = self.is_sent();
        if failure.is_some() {
            router.unreachable.notify_one();
        }
        let mut pauses = router.dial_pauses.lock();
        // Calls that fail fast report the pause's cause, and the loss of another call is no error for them.
        if let Some(cause) = failure.filter(|cause| cause.is_unsent() || !rules.fails_fast()) {
            let last = pauses.remove(&self.pick.id);
            pauses.insert(self.pick.id, DialPause::after(last, cause, rules.policy.redial, now, router.random()));
        } else if is_connected {
            pauses.remove(&self.pick.id);
        }
    }
}
