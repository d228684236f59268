//! Records the end of an attempt in its server's state: the circuit breaker, outlier detection, the reconnect backoff and the metrics.
use std::{
    sync::atomic::Ordering::Relaxed,
    time::{Duration, Instant},
};

use super::{Attempt, attempt::Stage, write_order::WriteOrder};
use crate::{
    AttemptOutcome, BreakerChange, Cause, Code, FinalStatus, Peer, ServerId,
    directory::{Directory, FinishedAttempt, Protocol, ServerList, StatusOrigin},
    liveness::{Standing, now},
    policy::{CallKind, Classification, Dialling, Evidence, Remedy, Retries, ServerEffect, WaitForReady},
};

impl Attempt<'_> {
    /// Records a response that shows no error so far. `is_open` says that the response is not complete, and that an
    /// [`OpenCall`](super::OpenCall) will report its final status later.
    pub(super) fn record_success(&self, is_open: bool) {
        let (router, plan, now) = (self.call.router, self.plan(), now());
        let latency = now.saturating_duration_since(self.pick.began);
        let status = FinalStatus::new(self.call.method(), Code::Ok);
        let is_probe = plan.kind == CallKind::Probe;
        let is_judged_now = !(is_probe || is_open && plan.evidence != Evidence::ResponseHead);
        let refusing = self.refusing_servers();
        let outcome = AttemptOutcome::Answered(latency);
        let (mut breaker_change, mut fault_change) = (None, None);

        let mut directory = router.directory.lock();
        self.update_leader_hint(&mut directory, true);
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
                let finished =
                    FinishedAttempt { status, latency: (!plan.waits).then_some(latency), origin: StatusOrigin::Other };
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

    /// Records a failed attempt. Returns true if the server has responded with a status that does not count against it, such as
    /// `NOT_FOUND`.
    pub(super) fn record_failure(&self, cause: &Cause, class: &Classification, status: FinalStatus<'_>) -> bool {
        let (router, now) = (self.call.router, now());
        let latency = now.saturating_duration_since(self.pick.began);
        let outcome = self.outcome_of(cause, class.server, latency);
        let breaker_change = self.record_outcome(cause, class, outcome, now);
        let is_answer = self.is_judged(cause, outcome) && {
            let finished = FinishedAttempt { status, latency: None, origin: self.origin_of(cause, class) };
            let is_fault = router.judge(&self.pick, finished, now);
            if is_fault && class.fact.is_response() {
                self.move_watch();
            }
            !is_fault && class.fact.is_response()
        };
        let refusing = if is_answer && !class.is_refusal { self.refusing_servers() } else { Vec::new() };
        if let Some(list) = router.directory.lock().list_of(&self.pick) {
            self.blame(&refusing, list, now);
            self.count_in_metrics(list, if class.is_refusal && !is_answer { AttemptOutcome::Busy } else { outcome });
        }
        self.record_connection(breaker_change, (outcome == AttemptOutcome::Failed).then_some(cause), now);
        self.report(&status, latency);
        is_answer
    }

    /// If this call is one of a series of blocking queries, makes the next queries of that series avoid this server. Does nothing if a hash
    /// key or `Balance::FirstListed` dictates the server.
    fn move_watch(&self) {
        if let Some(faulty) = self.call.request.faulty_servers
            && !self.call.has_fixed_server()
        {
            faulty.add(self.pick.id);
        }
    }

    /// Reports a failure to the server's circuit breaker and, if the failure calls for it, makes the next calls start at another server.
    fn record_outcome(
        &self,
        cause: &Cause,
        class: &Classification,
        outcome: AttemptOutcome,
        now: Instant,
    ) -> Option<BreakerChange> {
        let router = self.call.router;
        let mut directory = router.directory.lock();
        let breaker_change = directory.attempt_ended(&self.pick, outcome, now);
        if class.remedy == Remedy::FindLeader {
            self.update_leader_hint(&mut directory, false);
        } else if class.is_result {
            self.update_leader_hint(&mut directory, true);
        }
        if let Some(list) = directory.list_of(&self.pick) {
            self.record_cause(list, cause, class.server, outcome, now);
        }
        drop(directory);
        let order = WriteOrder::of(self);
        // Decide whether the next calls should start at another server. Unless the client keeps its writes in order, that is done here only
        // after an error response. A missing response was already handled by the circuit breaker, in `attempt_ended`.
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

    /// Records whether this server is the Raft leader for the call's method, unless the call has a routing key. Such a call goes to that
    /// key's server, which says nothing about where other calls should go.
    fn update_leader_hint(&self, directory: &mut Directory, is_leader: bool) {
        if self.call.request.options.key.is_some() {
            return;
        }
        if is_leader {
            directory.leader_hints.accepted(self.call.method(), self.pick.id);
        } else {
            directory.leader_hints.refused(self.call.method(), self.pick.id);
        }
    }

    fn origin_of(&self, cause: &Cause, class: &Classification) -> StatusOrigin {
        match class.code {
            // Normally a rejection counts against a server only after a retry has succeeded elsewhere, which shows that the call was not at
            // fault. A call without retries can never show that. So its rejection at once marks the server as busy, which makes the calls
            // that stay with one server move to another.
            _ if class.is_refusal && self.plan().retries == Retries::Transparent && !class.is_layers_answer => {
                StatusOrigin::BusyServer
            }
            _ if class.is_refusal => StatusOrigin::Other,
            _ if cause.is_of_possible_proxy() => StatusOrigin::PossibleProxy,
            code if class.fact.is_response() => StatusOrigin::of_response(code),
            Code::Unavailable => StatusOrigin::LostConnection,
            _ => StatusOrigin::Other,
        }
    }

    /// Counts a unary attempt that its caller has dropped without a response as a timeout, for outlier detection.
    ///
    /// It does not count if another attempt is in flight, because the loser of a hedged call is dropped too. Nor does it count if the
    /// connection has stopped answering pings: such a server is already avoided, and only for as long as it stays silent.
    pub(super) fn record_drop(&self) {
        let is_responsive =
            matches!(&*self.stage.lock(), Stage::Sent(Some(liveness)) if liveness.standing() == Standing::Responsive);
        if is_responsive && self.plan().evidence == Evidence::FinalStatusOrDrop && !self.has_rival() {
            let timeout = FinalStatus::new(self.call.method(), Code::DeadlineExceeded);
            let change = self.call.router.directory.lock().gave_up(&self.pick, &timeout, now());
            if let Some(change) = change {
                change.log(&self.pick.server, &timeout);
            }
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
    fn is_judged(&self, cause: &Cause, outcome: AttemptOutcome) -> bool {
        match cause {
            // The router's own pings and checks, and requests that were never sent, do not count in outlier detection. The circuit breaker
            // deals with servers that cannot be reached.
            _ if self.plan().kind == CallKind::Probe || !self.is_sent() || cause.is_unsent() => false,
            // The server did not fail this attempt: the router cancelled it, in order to retry the call at another server.
            Cause::CutOff | Cause::Unlisted => false,
            _ if cause.is_not_leader() => false,
            Cause::TimedOut(_) => !self.plan().waits,
            // An error that says that a Consul server has no leader, or cannot forward (`Busy`), does not count in outlier detection. Calls
            // already prefer other servers, and periodic `Status.Leader` calls detect its recovery.
            Cause::Answered(_) => outcome != AttemptOutcome::Busy,
            _ => true,
        }
    }

    fn refusing_servers(&self) -> Vec<ServerId> {
        self.call.driver.earlier_attempts().map_or_else(Vec::new, |attempts| attempts.servers.refusing.clone())
    }

    /// Counts a rejection against each server in `refusing`. This attempt's server has accepted the same call, so the problem lay with
    /// those servers and not with the call.
    fn blame(&self, refusing: &[ServerId], list: &mut ServerList, now: Instant) {
        for id in refusing.iter().filter(|id| **id != self.pick.id) {
            list.refused_alone(*id, now);
        }
    }

    fn count_in_metrics(&self, list: &mut ServerList, outcome: AttemptOutcome) {
        if !self.plan().is_direct()
            && let Some(listed) = list.by_id(self.pick.id)
        {
            listed.series.get_or_insert_with(|| self.call.router.metrics.series(&self.pick.server)).attempted(outcome);
        }
    }

    /// Starts or clears the reconnect backoff if this attempt has dialled, and logs any change of the circuit breaker. `failure` is set if
    /// the attempt got no response.
    fn record_connection(&self, change: Option<BreakerChange>, failure: Option<&Cause>, now: Instant) {
        if self.has_dialled.load(Relaxed) {
            self.record_dial(failure, now);
        }
        if change.is_some() {
            log_breaker_change(&self.pick.server, change, failure);
            self.call.router.servers_changed.notify_waiters();
        }
    }

    /// Returns the outcome to report to the server's circuit breaker for a failed attempt.
    fn outcome_of(&self, cause: &Cause, effect: ServerEffect, latency: Duration) -> AttemptOutcome {
        let outcome = match effect {
            ServerEffect::None => AttemptOutcome::Abandoned,
            ServerEffect::Responded | ServerEffect::LosesPlace => AttemptOutcome::Answered(latency),
            ServerEffect::CannotServe | ServerEffect::LacksLeader | ServerEffect::Full => AttemptOutcome::Busy,
            ServerEffect::Late | ServerEffect::LateAndLosesPlace | ServerEffect::NoResponse => AttemptOutcome::Failed,
            ServerEffect::Frozen => AttemptOutcome::Frozen,
        };
        let is_untrusted_session = self.plan().dialling != Dialling::InBackground && self.has_dialled.load(Relaxed);
        match (&*self.stage.lock(), cause) {
            // This attempt has not dialled. The failed dial belonged to another attempt, which has already reported it.
            (Stage::Paused, _) => AttemptOutcome::Abandoned,
            (Stage::Sent(Some(liveness)), _)
                if effect == ServerEffect::LateAndLosesPlace && liveness.standing() == Standing::Responsive =>
            {
                AttemptOutcome::Busy
            }
            // An expired deadline does not count towards opening the server's circuit breaker, because liveness pings detect a dead server.
            // It counts only on a connection without such pings, such as a custom `Session` (`Stage::Sent(None)`).
            (Stage::Starting | Stage::Connecting(_) | Stage::Sent(Some(_)), Cause::TimedOut(_)) => {
                AttemptOutcome::Abandoned
            }
            // If the connection ended before the server read the request, the server was usually closing it gracefully, which is no
            // failure. It does count as a failure if this attempt has just dialled the connection, so that the server has never responded
            // on it.
            (Stage::Sent(_), Cause::Open(_) | Cause::Dial(_)) if is_untrusted_session => outcome,
            (Stage::Sent(_), _) if cause.is_unsent() => AttemptOutcome::Abandoned,
            _ => outcome,
        }
    }

    /// Records in the server's state two details of a failure that `AttemptOutcome` cannot express: that the server has refused the
    /// connection, or that it has reported having no Raft leader.
    fn record_cause(
        &self,
        list: &mut ServerList,
        cause: &Cause,
        effect: ServerEffect,
        outcome: AttemptOutcome,
        now: Instant,
    ) {
        // Treat a new connection that the peer closes like a refused connection. Both fail at once, unlike a server that lets calls time
        // out.
        let is_refused = cause.is_refused() || cause.is_closed() && self.has_dialled.load(Relaxed);
        match list.by_id(self.pick.id) {
            Some(listed) if outcome == AttemptOutcome::Failed && is_refused => listed.health.refused(),
            Some(_) if effect == ServerEffect::LacksLeader => list.reported_no_leader(self.pick.id, now),
            _ => {}
        }
    }

    /// Starts the reconnect backoff after a failed dial, or clears it after a successful dial.
    ///
    /// A new connection that loses its first call counts as a failed dial, because a proxy without a backend accepts every connection.
    fn record_dial(&self, failure: Option<&Cause>, now: Instant) {
        let (router, plan) = (self.call.router, self.plan());
        let is_connected = self.is_sent();
        if failure.is_some() {
            router.unreachable.notify_one();
        }
        // During a reconnect backoff, calls without wait-for-ready fail at once with the error that started the backoff. So for such calls,
        // start a backoff only if the request was never sent. Otherwise they would fail because some other call was lost.
        if let Some(cause) = failure.filter(|cause| cause.is_unsent() || plan.wait_for_ready != WaitForReady::Off) {
            let pause = router.pause_dials(self.pick.id, cause, plan.redial(), now);
            if let Some(listed) =
                router.directory.lock().listed(&self.pick).filter(|_| plan.dialling == Dialling::InBackground)
            {
                listed.health.dial_pause = Some(pause);
                // Only an HTTP/1 server has to be marked as disconnected. For the other protocols, the load balancer can ask the connection
                // itself whether it is open.
                listed.disconnected(Protocol::Http1);
                router.dial_events.signal(self.pick.id);
            }
        } else if is_connected {
            router.dial_pauses.lock().remove(&self.pick.id);
        }
    }
}

/// Logs that a server's circuit breaker has opened because of `failure`, or has closed again.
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
