//! What the end of an attempt says about its server: its health, its errors, its pause between dials, and its metrics.
use std::{
    sync::atomic::Ordering::Relaxed,
    time::{Duration, Instant},
};

use super::{Attempt, attempt::Stage, dial_pause::DialPause};
use crate::{
    BreakerChange, Cause, Outcome,
    directory::{ReplyKind, ServerList},
    liveness::{Standing, now},
};

impl Attempt<'_> {
    /// Records the end of the attempt. `None`: it has succeeded.
    pub(super) fn record(&self, cause: Option<&Cause>) {
        let router = self.call.router;
        let now = now();
        let latency = now.saturating_duration_since(self.pick.began);
        let outcome = cause.map_or(Outcome::Answered(latency), |cause| self.outcome_of(cause, latency));
        let refusing = self.call.driver.attempts.get().map(|attempts| attempts.lock().refusing.clone());

        let mut directory = router.directory.lock();
        let mut for_health = outcome;
        if let Some(listed) = directory.listed(&self.pick) {
            let series = listed.series.get_or_insert_with(|| router.metrics.series(&self.pick.server));
            let is_refused = cause.is_some_and(|cause| self.call.driver.rules.policy.is_refusal(cause));
            series.attempted(if is_refused { Outcome::Busy } else { outcome });
            // An error is not a fast answer: it can only raise the server's latency.
            if let (Some(_), Outcome::Answered(latency)) = (cause, &mut for_health) {
                *latency = listed.health.latency(now).max(*latency);
            }
        }
        let change = directory.ended(&self.pick, for_health, now);
        if let Some(list) = directory.list_of(&self.pick) {
            match cause {
                Some(cause) => self.record_failure(list, cause, outcome, now),
                None if self.call.is_probe => {}
                None => list.accepted(self.pick.id, refusing.as_deref().unwrap_or_default()),
            }
        }
        drop(directory);

        if self.has_dialled.load(Relaxed) {
            self.record_dial(cause.filter(|_| outcome == Outcome::Failed), now);
        }
        let server = &self.pick.server;
        match change {
            Some(BreakerChange::LeftOut) => {
                tracing::info!(%server, "a server does not answer and gets no calls until it does")
            }
            Some(BreakerChange::Back) => tracing::info!(%server, "a server answers again"),
            None => {}
        }
    }

    fn outcome_of(&self, cause: &Cause, latency: Duration) -> Outcome {
        let rules = &self.call.driver.rules;
        let outcome = rules.policy.outcome_of(cause, latency);
        match (&*self.stage.lock(), cause) {
            // It is another attempt's dial that has failed.
            (Stage::Paused, _) => Outcome::Abandoned,
            // The caller's deadline is no failure of the server. The liveness of the connection shows whether that server is dead.
            (Stage::Sent(Some(liveness)), Cause::TimedOut(_)) if outcome == Outcome::Failed => {
                let is_left = rules.policy.leaves_after_timeout && liveness.standing() == Standing::Responsive;
                if is_left { Outcome::Busy } else { Outcome::Abandoned }
            }
            (Stage::Starting | Stage::Connecting(_), Cause::TimedOut(_)) => Outcome::Abandoned,
            // A connection that has not read a request has retired in good order, unless it is a new session that nobody has greeted.
            (Stage::Sent(_), Cause::Open(_)) if !rules.policy.greets && self.has_dialled.load(Relaxed) => outcome,
            (Stage::Sent(_), _) if cause.is_unsent() => Outcome::Abandoned,
            _ => outcome,
        }
    }

    fn record_failure(&self, list: &mut ServerList, cause: &Cause, outcome: Outcome, now: Instant) {
        let rules = &self.call.driver.rules;
        if rules.policy.changes_server_after(cause) {
            list.cycle(self.pick.id);
        }
        let Some(listed) = list.by_id(self.pick.id) else { return };
        match (cause, outcome) {
            // A new connection that is closed costs a caller as little as a refused one, so the server does not count as silent.
            (_, Outcome::Failed) if cause.is_refused() || cause.is_closed() && self.has_dialled.load(Relaxed) => {
                listed.health.refused();
            }
            (Cause::TimedOut(_), _) if !rules.waits => listed.health.took_at_least(now - self.pick.began, now),
            _ if rules.policy.reads_error_texts && cause.is_own_lack_of_leader() => {
                list.reported_no_leader(self.pick.id, now)
            }
            _ if self.call.is_probe => {}
            // A refusal counts once another server has accepted the call, unless no other server may be asked.
            _ if rules.policy.is_refusal(cause) && rules.retries() => {}
            _ if rules.policy.is_refusal(cause) => list.count_reply(self.pick.id, ReplyKind::Unavailable),
            #[cfg(feature = "grpc")]
            (Cause::Grpc(_, status), Outcome::Answered(_))
                if matches!(status.code(), tonic::Code::Unavailable | tonic::Code::ResourceExhausted) =>
            {
                list.count_reply(self.pick.id, ReplyKind::Unavailable);
            }
            // A reset of the stream, or a proxy's error page.
            #[cfg(feature = "grpc")]
            (Cause::Grpc(..), Outcome::Abandoned) if !cause.is_unsent() => {
                list.count_reply(self.pick.id, ReplyKind::Error)
            }
            (_, Outcome::Answered(_)) => list.count_reply(self.pick.id, ReplyKind::Error),
            _ => {}
        }
    }

    /// A new connection that loses its first call counts as a failed dial, because a proxy without a server accepts every connection.
    fn record_dial(&self, failure: Option<&Cause>, now: Instant) {
        let router = self.call.router;
        let is_connected = matches!(*self.stage.lock(), Stage::Sent(_));
        let mut pauses = router.dial_pauses.lock();
        if let Some(cause) = failure {
            let redial = self.call.driver.rules.policy.redial;
            let pause = DialPause::after(pauses.remove(&self.pick.id), cause, redial, now, router.random());
            pauses.insert(self.pick.id, pause);
            router.unreachable.notify_one();
        } else if is_connected {
            pauses.remove(&self.pick.id);
        }
    }
}
