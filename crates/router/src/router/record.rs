//! What the end of an attempt says about its server: its breaker, its faults, its pause between dials, and its metrics.
use std::{
    sync::atomic::Ordering::Relaxed,
    time::{Duration, Instant},
};

use super::{Attempt, attempt::Stage, write_order::WriteOrder};
use crate::{
    BreakerChange, Cause, Code, FinalStatus, Outcome, Peer, ServerId,
    directory::{Finished, Origin, Protocol, ServerList},
    liveness::{Standing, now},
    policy::{CallKind, Classification, Dialling, Evidence, Retries, ServerEffect, WaitForReady},
};

impl Attempt<'_> {
    /// Records a response that is no error so far. `is_open`: an [`OpenCall`](super::OpenCall) reports its final status later.
    pub(super) fn record_success(&self, is_open: bool) {
        let (router, plan, now) = (self.call.router, self.plan(), now());
        let latency = now.saturating_duration_since(self.pick.began);
        let status = FinalStatus::new(self.call.method(), Code::Ok);
        let is_probe = plan.kind == CallKind::Probe;
        let is_judged_now = !(is_probe || is_open && plan.evidence != Evidence::ResponseHead);
        let refusing = self.refusing_servers();
        let outcome = Outcome::Answered(latency);
        let (mut breaker_change, mut fault_change) = (None, None);

        let mut directory = router.directory.lock();
        let (has_breaker, is_fault) = (directory.has_breaker, is_judged_now && directory.is_server_fault(&status));
        if is_probe {
            breaker_change = directory.ended(&self.pick, outcome, now);
        }
        if let Some(list) = directory.list_of(&self.pick) {
            self.count_in_metrics(list, outcome);
            if !is_probe {
                breaker_change = list.attempt_ended(&self.pick, outcome, now).filter(|_| has_breaker);
            }
            self.blame(&refusing, list, now);
            if is_judged_now {
                let finished = Finished { status, latency: (!plan.waits).then_some(latency), origin: Origin::Other };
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
        self.call.finish((!is_open).then_some(status), now);
    }

    /// Records a failure, and returns true if it is an answer: the server has responded, and the status is no fault.
    pub(super) fn record_failure(&self, cause: &Cause, class: &Classification, status: FinalStatus<'_>) -> bool {
        let (router, now) = (self.call.router, now());
        let latency = now.saturating_duration_since(self.pick.began);
        let outcome = self.outcome_of(cause, class.server, latency);
        let breaker_change = self.record_outcome(cause, class, outcome, now);
        let is_answer = self.is_judged(cause, outcome) && {
            let finished = Finished { status, latency: None, origin: self.origin_of(cause, class) };
            let is_fault = router.judge(&self.pick, finished, now);
            if is_fault && class.fact.is_response() {
                self.move_watch();
            }
            !is_fault && class.fact.is_response()
        };
        let refusing = if is_answer && !class.is_refusal { self.refusing_servers() } else { Vec::new() };
        if let Some(list) = router.directory.lock().list_of(&self.pick) {
            self.blame(&refusing, list, now);
            self.count_in_metrics(list, if class.is_refusal && !is_answer { Outcome::Busy } else { outcome });
        }
        self.record_connection(breaker_change, (outcome == Outcome::Failed).then_some(cause), now);
        self.report(&status, latency);
        is_answer
    }

    /// Sends the next queries of a watch to another server, unless the watch has a key, or the servers have a fixed order.
    fn move_watch(&self) {
        if let Some(faulty) = self.call.request.faulty_servers
            && !self.call.has_fixed_server()
        {
            faulty.add(self.pick.id);
        }
    }

    /// Tells the server's breaker of a failure, and sends the caller's next calls elsewhere if the failure demands that.
    fn record_outcome(
        &self,
        cause: &Cause,
        class: &Classification,
        outcome: Outcome,
        now: Instant,
    ) -> Option<BreakerChange> {
        let router = self.call.router;
        let mut directory = router.directory.lock();
        let breaker_change = directory.attempt_ended(&self.pick, outcome, now);
        if let Some(list) = directory.list_of(&self.pick) {
            self.record_cause(list, cause, class.server, outcome, now);
        }
        drop(directory);
        let order = WriteOrder::of(self);
        // Without an order of writes, the directory itself has acted on an attempt that has got no response.
        let leaves = order.as_ref().map_or(class.server.is_servers_error(), |it| it.failed(cause, class, outcome, now));
        if leaves && let Some(list) = router.directory.lock().list_of(&self.pick) {
            if order.is_none() {
                list.cycle(self.pick.id);
            }
            if class.fact.is_response() {
                list.hasten_trials_of_refusing(now);
            }
        }
        breaker_change
    }

    fn origin_of(&self, cause: &Cause, class: &Classification) -> Origin {
        match class.code {
            // A refusal moves sticky calls once another server has accepted the call, unless no other server may be asked.
            _ if class.is_refusal && self.plan().retries == Retries::Transparent && !class.is_layers_answer => {
                Origin::BusyServer
            }
            _ if class.is_refusal => Origin::Other,
            _ if cause.is_of_possible_proxy() => Origin::PossibleProxy,
            code if class.fact.is_response() => Origin::of_response(code),
            Code::Unavailable => Origin::LostConnection,
            _ => Origin::Other,
        }
    }

    /// Records that a unary attempt is dropped without a response. The loser of a hedged call is dropped too, but a
    /// silent server is left to suspicion, which moves no caller for good.
    pub(super) fn record_drop(&self) {
        let is_responsive =
            matches!(&*self.stage.lock(), Stage::Sent(Some(liveness)) if liveness.standing() == Standing::Responsive);
        if is_responsive && self.plan().evidence == Evidence::FinalStatusOrDrop && !self.has_rival() {
            let timeout = FinalStatus::new(self.call.method(), Code::DeadlineExceeded);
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
            _ if self.plan().kind == CallKind::Probe || !self.is_sent() || cause.is_unsent() => false,
            // The engine itself has moved the call.
            Cause::CutOff | Cause::Unlisted => false,
            Cause::TimedOut(_) => !self.plan().waits,
            // A Consul server without a leader or a route has lost its place in the list, and leader checks follow its recovery.
            Cause::Answered(_) => outcome != Outcome::Busy,
            _ => true,
        }
    }

    fn refusing_servers(&self) -> Vec<ServerId> {
        self.call.driver.earlier_attempts().map_or_else(Vec::new, |attempts| attempts.servers.refusing.clone())
    }

    /// This server has accepted the call, so the refusals of other servers were about those servers, and not about the call.
    fn blame(&self, refusing: &[ServerId], list: &mut ServerList, now: Instant) {
        for id in refusing.iter().filter(|id| **id != self.pick.id) {
            list.refused_alone(*id, now);
        }
    }

    fn count_in_metrics(&self, list: &mut ServerList, outcome: Outcome) {
        if !self.plan().is_direct()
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
        if change.is_some() {
            log_breaker_change(&self.pick.server, change, failure);
            self.call.router.servers_changed.notify_waiters();
        }
    }

    /// Returns what a failed attempt says to its server's breaker.
    fn outcome_of(&self, cause: &Cause, effect: ServerEffect, latency: Duration) -> Outcome {
        let outcome = match effect {
            ServerEffect::None => Outcome::Abandoned,
            ServerEffect::Responded | ServerEffect::LosesPlace => Outcome::Answered(latency),
            ServerEffect::CannotServe | ServerEffect::LacksLeader | ServerEffect::Full => Outcome::Busy,
            ServerEffect::Late | ServerEffect::LateAndLosesPlace | ServerEffect::NoResponse => Outcome::Failed,
            ServerEffect::Frozen => Outcome::Frozen,
        };
        let is_untrusted_session = self.plan().dialling != Dialling::InBackground && self.has_dialled.load(Relaxed);
        match (&*self.stage.lock(), cause) {
            // It is another attempt's dial that has failed.
            (Stage::Paused, _) => Outcome::Abandoned,
            (Stage::Sent(Some(liveness)), _)
                if effect == ServerEffect::LateAndLosesPlace && liveness.standing() == Standing::Responsive =>
            {
                Outcome::Busy
            }
            // The caller's deadline is no failure of the server, unless its session has no liveness that would show its death.
            (Stage::Starting | Stage::Connecting(_) | Stage::Sent(Some(_)), Cause::TimedOut(_)) => Outcome::Abandoned,
            // A connection that has not read a request has retired in good order, unless it is a new session that nobody has greeted.
            (Stage::Sent(_), Cause::Open(_) | Cause::Dial(_)) if is_untrusted_session => outcome,
            (Stage::Sent(_), _) if cause.is_unsent() => Outcome::Abandoned,
            _ => outcome,
        }
    }

    /// Records what only the cause of a failure shows, and not its status.
    fn record_cause(&self, list: &mut ServerList, cause: &Cause, effect: ServerEffect, outcome: Outcome, now: Instant) {
        // A new connection that is closed costs a caller as little as a refused one, so the server does not count as silent.
        let is_refused = cause.is_refused() || cause.is_closed() && self.has_dialled.load(Relaxed);
        match list.by_id(self.pick.id) {
            Some(listed) if outcome == Outcome::Failed && is_refused => listed.health.refused(),
            Some(_) if effect == ServerEffect::LacksLeader => list.reported_no_leader(self.pick.id, now),
            _ => {}
        }
    }

    /// A new connection that loses its first call counts as a failed dial, because a proxy without a server accepts every connection.
    fn record_dial(&self, failure: Option<&Cause>, now: Instant) {
        let (router, plan) = (self.call.router, self.plan());
        let is_connected = self.is_sent();
        if failure.is_some() {
            router.unreachable.notify_one();
        }
        // Calls that fail fast report the pause's cause, and the loss of another call is no error for them.
        if let Some(cause) = failure.filter(|cause| cause.is_unsent() || plan.wait_for_ready != WaitForReady::Off) {
            let pause = router.pause_dials(self.pick.id, cause, plan.redial(), now);
            if let Some(listed) =
                router.directory.lock().listed(&self.pick).filter(|_| plan.dialling == Dialling::InBackground)
            {
                listed.health.dial_pause = Some(pause);
                // The other protocols know by themselves whether their connection is open.
                listed.disconnected(Protocol::Http1);
                router.dial_events.signal(self.pick.id);
            }
        } else if is_connected {
            router.dial_pauses.lock().remove(&self.pick.id);
        }
    }
}

/// Logs that a server is left out after this failure, or no longer.
pub(super) fn log_breaker_change(server: &Peer, change: Option<BreakerChange>, failure: Option<&Cause>) {
    match change {
        Some(BreakerChange::LeftOut) => {
            let cause = failure.map(|cause| tracing::field::display(crate::ErrorChain(cause)));
            tracing::info!(%server, cause, "a server does not answer and gets no calls until it does")
        }
        Some(BreakerChange::Back) => tracing::info!(%server, "a server answers again"),
        None => {}
    }
}
