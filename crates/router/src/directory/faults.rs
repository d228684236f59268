//! Outlier detection: what the final statuses of a server's calls say about it, compared with its siblings.
//!
//! Three records steer three kinds of calls:
//!
//! | record | is set by | steers |
//! |---|---|---|
//! | outlier | a rate of faults far above the best sibling's | calls that a balancer spreads |
//! | unavailable | `UNAVAILABLE` twice, three timeouts or given-up calls, or a refusal that a sibling did not give | sticky calls |
//! | missing method | `UNIMPLEMENTED` | the calls of that method |
//!
//! An outlier returns after a time, as in gRFC A50. Sticky calls need their own record, because the siblings get none of them, and so have
//! no rate to compare with. That record and a missing method leave their server about one in 16 of its turns, so that its recovery is noticed.
//!
//! Keys and `FirstListed` leave only an outlier that seems to be a proxy without its server.
use std::time::{Duration, Instant};

use super::{Directory, Listed, Pick, ServerId, ServerList};
use crate::status::{Code, FinalStatus};

/// Time of an outlier's first ejection. As in gRFC A50, each further ejection in a row lasts that much longer. A50's default is 30 s,
/// but it judges by at least 50 calls, where six faults suffice here.
const EJECTION_TIME: Duration = Duration::from_secs(10);
/// Longest ejection, as in gRFC A50.
const EJECTION_TIME_MAX: Duration = Duration::from_secs(300);
/// Calls for each server of a list after which a server that is unavailable, or lacks a method, gets a trial call.
const TRIAL_AFTER_ROUNDS: u64 = 16;
/// Weight of a call in the moving average of faults. With it, six faults in a row make a rate above [`RATE_GAP_MAX`].
const FAULT_WEIGHT: f64 = 0.125;
/// Amount by which an outlier's rate of faults exceeds the best sibling's rate.
const RATE_GAP_MAX: f64 = 0.5;
/// Responses in a row that say that the server is unavailable, after which sticky calls leave it.
const UNAVAILABLE_MAX: u8 = 2;
/// Such responses in a row, from a server that may be a proxy, after which keys and `FirstListed` leave an outlier. A working server that
/// fails three calls in ten has such a run once in 20,000 calls.
const PROXY_FAILURES_MAX: u8 = 8;
/// Calls that time out or are given up, with no success between them, after which sticky calls leave a server.
const TIMEOUTS_MAX: u8 = 3;
/// Least time that those calls must span if their callers have given them up, because a caller may do so for its own reasons.
const GIVEN_UP_FOR: Duration = Duration::from_secs(3);
/// Time within which calls count as given up together, as when their common caller is cancelled.
const GIVEN_UP_TOGETHER: Duration = Duration::from_millis(20);
/// Most methods that are remembered as missing on one server. A further one replaces the oldest.
const MISSING_METHODS_MAX: usize = 16;

/// An attempt that a server has received, and that has finished.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Finished<'a> {
    pub(crate) status: FinalStatus<'a>,
    /// The sample of latency, if this was a unary call. Only a success uses it.
    pub(crate) latency: Option<Duration>,
    pub(crate) origin: Origin,
}

/// Where a final status comes from, as far as its code does not show that. `UNAVAILABLE` can have each of these origins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Origin {
    /// The code says all that is known.
    Other,
    /// The server itself has said that it cannot take the call now.
    BusyServer,
    /// The same, but the server may be a proxy that cannot reach the real server.
    #[cfg_attr(not(feature = "grpc"), allow(dead_code, reason = "only gRPC has such proxies"))]
    PossibleProxy,
    LostConnection,
}

impl Origin {
    /// Returns the origin of a server's response with this code.
    pub(crate) fn of_response(code: Code) -> Self {
        if matches!(code, Code::Unavailable | Code::ResourceExhausted) { Self::BusyServer } else { Self::Other }
    }

    pub(super) fn says_unavailable(self) -> bool {
        matches!(self, Self::BusyServer | Self::PossibleProxy)
    }
}

/// How a call finds its server, which decides the records that steer it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Routing {
    Spread,
    Sticky,
    /// By a key, or by `FirstListed`.
    Fixed,
}

/// A change in the calls that a server gets, for the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FaultChange {
    Ejected,
    Unavailable,
    MissingMethod,
    Recovered,
}

#[cfg(feature = "driver")]
impl FaultChange {
    pub(crate) fn log(self, server: &super::Peer, status: &FinalStatus<'_>) {
        let (method, code) = (status.method, status.code.name());
        match self {
            Self::Ejected => {
                tracing::info!(%server, method, code, "a server has far more faults than the others, and gets few calls");
            }
            Self::Unavailable => {
                tracing::info!(%server, method, code, "a server is unavailable or times out, and sticky calls avoid it");
            }
            Self::MissingMethod => {
                tracing::info!(%server, method, "a server lacks a method, and gets few of its calls")
            }
            Self::Recovered => tracing::info!(%server, "a server that had faults answers again, and gets its calls"),
        }
    }
}

/// The records of one server.
#[derive(Debug, Default)]
pub(crate) struct Faults {
    /// Moving average of the finished calls, in which a fault is 1. `None`: no call has finished.
    rate: Option<f64>,
    is_latest_a_fault: bool,
    /// Time at which the latest call has finished.
    finished_at: Option<Instant>,
    /// An attempt has begun since then.
    owes_result: bool,
    pub(super) outlier: Option<Outlier>,
    /// Time of the latest lost connection that has counted as a fault.
    lost_at: Option<Instant>,
    unavailable_in_a_row: u8,
    proxy_failures_in_a_row: u8,
    timeouts: u8,
    given_up: Option<GivenUpCalls>,
    pub(super) unavailable_since: Option<Instant>,
    pub(super) missing_methods: Vec<MissingMethod>,
    /// Number of the list's attempts from which an unavailable server gets a trial call. Each of its attempts postpones that.
    trial_at: u64,
}

/// A server whose faults have ejected it, and which has not answered since.
#[derive(Clone, Copy, Debug)]
pub(super) struct Outlier {
    pub(super) since: Instant,
    ejected_until: Instant,
    ejections: u32,
    /// Beginning of the attempt that the outlier has got after its ejection, until that attempt has a response or ends.
    trial: Option<Instant>,
}

impl Outlier {
    /// Returns the record after another fault. The calls that were in flight at an ejection do not lengthen it.
    fn after_fault(earlier: Option<Self>, now: Instant) -> Self {
        let (since, ejections) = match earlier {
            Some(earlier) if now < earlier.ejected_until => return earlier,
            Some(earlier) => (earlier.since, earlier.ejections.saturating_add(1)),
            None => (now, 1),
        };
        Self { since, ejections, ejected_until: now + ejection_time(ejections), trial: None }
    }

    /// Until a returned outlier has answered, it gets one call at a time. So if it still hangs, it loses one call for each ejection.
    fn is_ejected(self, now: Instant) -> bool {
        now < self.ejected_until || self.trial.is_some_and(|began| now < began + ejection_time(self.ejections))
    }
}

fn ejection_time(ejections: u32) -> Duration {
    EJECTION_TIME.saturating_mul(ejections).min(EJECTION_TIME_MAX)
}

/// The calls that have timed out or were given up since the server's latest success.
#[derive(Clone, Copy, Debug)]
struct GivenUpCalls {
    count: u8,
    first_began: Instant,
    first_ended: Instant,
    /// They are enough to move the sticky calls.
    shows_hang: bool,
}

#[derive(Debug)]
pub(super) struct MissingMethod {
    pub(super) name: Box<str>,
    pub(super) since: Instant,
    /// Calls of this method that go to other servers before the next trial.
    calls_to_trial: u64,
}

impl Listed {
    /// Returns true if the list's attempt with this number should prefer other servers.
    pub(super) fn repels(&self, routing: Routing, attempt: u64, method: &str, now: Instant) -> bool {
        let faults = &self.faults;
        let is_ejected = faults.outlier.is_some_and(|outlier| outlier.is_ejected(now));
        let lacks_method = || faults.missing_methods.iter().any(|it| it.calls_to_trial > 0 && *it.name == *method);
        match routing {
            Routing::Spread => is_ejected || lacks_method(),
            Routing::Sticky => faults.unavailable_since.is_some() && attempt < faults.trial_at || lacks_method(),
            Routing::Fixed => is_ejected && faults.proxy_failures_in_a_row >= PROXY_FAILURES_MAX,
        }
    }
}

impl Faults {
    /// Notes that the attempt which began at this time no longer waits for a response. If it was a trial, the next one may begin.
    pub(super) fn end_trial(&mut self, began: Instant) {
        if let Some(outlier) = &mut self.outlier {
            outlier.trial.take_if(|trial| *trial == began);
        }
    }

    fn is_marked(&self) -> bool {
        self.outlier.is_some() || self.unavailable_since.is_some()
    }

    /// Counts a call that has had no response in time.
    fn count_given_up(&mut self, began: Instant, now: Instant) {
        let first = GivenUpCalls { count: 0, first_began: began, first_ended: now, shows_hang: false };
        let calls = self.given_up.get_or_insert(first);
        calls.count = calls.count.saturating_add(1);
        calls.shows_hang = calls.count >= TIMEOUTS_MAX
            && calls.first_began + GIVEN_UP_FOR <= now
            && calls.first_ended + GIVEN_UP_TOGETHER < now;
    }

    fn update_unavailable(&mut self, now: Instant) {
        let is_marked = self.unavailable_in_a_row >= UNAVAILABLE_MAX
            || self.timeouts >= TIMEOUTS_MAX
            || self.given_up.is_some_and(|calls| calls.shows_hang);
        self.unavailable_since = is_marked.then(|| self.unavailable_since.unwrap_or(now));
    }

    /// Updates the record for sticky calls. Any answer ends a run of `UNAVAILABLE`, but only a success ends a run of timeouts: a server
    /// whose storage hangs may still reject bad requests at once.
    fn count_for_sticky_calls(
        &mut self,
        code: Code,
        is_fault: bool,
        is_unavailable: bool,
        began: Instant,
        now: Instant,
    ) {
        match code {
            _ if is_unavailable => self.unavailable_in_a_row = self.unavailable_in_a_row.saturating_add(1),
            Code::DeadlineExceeded if is_fault => {
                self.timeouts = self.timeouts.saturating_add(1);
                self.count_given_up(began, now);
            }
            _ if is_fault => {}
            Code::Ok => (self.unavailable_in_a_row, self.timeouts, self.given_up) = (0, 0, None),
            _ => self.unavailable_in_a_row = 0,
        }
        self.update_unavailable(now);
    }

    /// Notes that the server lacks a method, and returns true if that is new.
    fn lacks(&mut self, method: &str, calls_to_trial: u64, now: Instant) -> bool {
        if let Some(known) = self.missing_methods.iter_mut().find(|missing| *missing.name == *method) {
            known.calls_to_trial = calls_to_trial;
            return false;
        }
        if self.missing_methods.len() >= MISSING_METHODS_MAX {
            self.missing_methods.remove(0);
        }
        self.missing_methods.push(MissingMethod { name: method.into(), since: now, calls_to_trial });
        true
    }
}

impl Directory {
    /// Learns that the caller has dropped a unary call that had no response. That may be the caller's own timeout. It is only a guess,
    /// so it counts for sticky calls alone.
    pub(crate) fn gave_up(&mut self, pick: &Pick, timeout: &FinalStatus<'_>, now: Instant) -> Option<FaultChange> {
        if !self.is_server_fault(timeout) {
            return None;
        }
        let faults = &mut self.listed(pick)?.faults;
        let was_unavailable = faults.unavailable_since.is_some();
        faults.count_given_up(pick.began, now);
        faults.update_unavailable(now);
        (!was_unavailable && faults.unavailable_since.is_some() && pick.has_peers).then_some(FaultChange::Unavailable)
    }
}

impl ServerList {
    fn calls_between_trials(&mut self) -> u64 {
        TRIAL_AFTER_ROUNDS * self.active().len() as u64
    }

    /// Counts an attempt at the server in this position, which brings the trials of the other servers closer.
    pub(super) fn count_attempt(&mut self, at: usize, method: &str, now: Instant) {
        self.calls += 1;
        let trial_at = self.calls + self.calls_between_trials();
        let faults = &mut self.servers[at].faults;
        (faults.trial_at, faults.owes_result) = (trial_at, true);
        if let Some(outlier) = &mut faults.outlier
            && !outlier.is_ejected(now)
        {
            outlier.trial = Some(now);
        }
        let missing = self.active().iter_mut().flat_map(|listed| &mut listed.faults.missing_methods);
        for missing in missing.filter(|missing| *missing.name == *method) {
            missing.calls_to_trial = missing.calls_to_trial.saturating_sub(1);
        }
    }

    /// Notes that the server in this position has had a turn, and by that a part of the outliers' turns.
    ///
    /// A failing server must not keep those, or it would get more calls than under plain round robin. But a server that hangs shows
    /// its fault only later. So each server owes what it has inherited: an answer cancels that debt, and a fault collects it.
    pub(super) fn count_inherited_turn(&mut self, at: usize) {
        let id = self.servers[at].id;
        let mut weight_of = |counts: &dyn Fn(&Listed) -> bool| -> u64 {
            let servers = self.active().iter().filter(|listed| counts(listed) && listed.takes_calls());
            servers.map(|listed| u64::from(listed.turn.weight)).sum()
        };
        let outliers = weight_of(&|listed| listed.faults.outlier.is_some());
        if outliers == 0 {
            return;
        }
        let answering = weight_of(&|listed| listed.id != id && !listed.faults.is_latest_a_fault);
        let Listed { turn, faults, .. } = &mut self.servers[at];
        turn.inherit(outliers, answering);
        if faults.is_latest_a_fault {
            turn.settle(true);
        }
    }

    /// Learns from an attempt that has finished. `is_unavailable`: it counts towards moving sticky calls.
    pub(crate) fn count_finished(
        &mut self,
        &Pick { id, began, .. }: &Pick,
        Finished { status, latency, origin }: Finished<'_>,
        is_fault: bool,
        is_unavailable: bool,
        now: Instant,
    ) -> Option<FaultChange> {
        let calls_to_trial = self.calls_between_trials();
        // Consul's callers declare their blocking queries. Any call of a user's service may be a long poll.
        let may_be_long_poll = self.balance.is_some();
        let listed = self.by_id(id)?;
        match status.code {
            Code::Ok if !is_fault => {
                let sample = latency.filter(|latency| !may_be_long_poll || listed.load.admit_sample(*latency));
                listed.load.succeeded(sample, now);
            }
            _ => listed.load.failed(),
        }
        let previous_result = listed.faults.finished_at.replace(now);
        listed.faults.owes_result = false;
        // A denial comes before any handler, so it does not even show that the handlers work.
        if status.is_refusal && !is_fault && !is_unavailable {
            return None;
        }
        let faults = &mut listed.faults;
        if origin == Origin::LostConnection {
            // The calls that a crash takes with it count as one fault. Otherwise the server would be ejected after its restart.
            if faults.lost_at.is_some_and(|lost_at| began < lost_at) {
                return None;
            }
            faults.lost_at = Some(now);
        }
        // An older server in a rolling upgrade lacks one method, and serves all others well.
        if is_fault && status.code == Code::Unimplemented {
            return faults.lacks(status.method, calls_to_trial, now).then_some(FaultChange::MissingMethod);
        }
        faults.missing_methods.retain(|missing| *missing.name != *status.method);

        let (was_marked, was_unavailable) = (faults.is_marked(), faults.unavailable_since.is_some());
        let earlier_rate = faults.rate.unwrap_or_default();
        faults.rate = Some(earlier_rate + (f64::from(u8::from(is_fault)) - earlier_rate) * FAULT_WEIGHT);
        faults.is_latest_a_fault = is_fault;
        listed.turn.settle(is_fault);
        faults.proxy_failures_in_a_row =
            if origin == Origin::PossibleProxy { faults.proxy_failures_in_a_row.saturating_add(1) } else { 0 };
        faults.count_for_sticky_calls(status.code, is_fault, is_unavailable, began, now);
        let becomes_unavailable = !was_unavailable && faults.unavailable_since.is_some();
        if is_fault && self.compare_rates(id, previous_result, now) {
            return Some(FaultChange::Ejected);
        }
        let faults = &mut self.by_id(id)?.faults;
        if !is_fault {
            // One answer returns an outlier. Its rate is still high, so its next fault ejects it again.
            faults.outlier = None;
        }
        let has_recovered = was_marked && !faults.is_marked();
        if !is_fault && !is_unavailable && !was_unavailable {
            self.leave_unavailable_server(id);
        }
        match (becomes_unavailable && self.sticky == Some(id) && self.servers.len() > 1, has_recovered) {
            (true, _) => Some(FaultChange::Unavailable),
            (false, true) => Some(FaultChange::Recovered),
            (false, false) => None,
        }
    }

    /// Compares the servers after a fault of one of them, and returns true if that server has become an outlier.
    ///
    /// The standard is the best sibling that could take the calls. So if all servers fail alike, as when their database is down, none is
    /// an outlier, and an earlier outlier returns once the others are as bad.
    ///
    /// As with gRFC A50's request volume, an ejection needs a standard with recent results. A sibling whose handlers hang keeps its old
    /// rate, so a sibling that owes a result counts only if it has had one since the failing server's `previous_result`.
    fn compare_rates(&mut self, id: ServerId, previous_result: Option<Instant>, now: Instant) -> bool {
        // Consul's calls all have a time limit, so a server that hangs soon has faults of its own.
        let recent_since = previous_result.filter(|_| self.balance.is_some());
        let siblings = self.active().iter().filter(|listed| listed.takes_calls());
        // A sibling that has had no call deserves some. One whose first calls are still in flight may be hanging.
        let rate_of = |listed: &Listed| listed.faults.rate.or((listed.load.in_flight == 0).then_some(0.0));
        let best = siblings.clone().filter_map(rate_of).fold(1.0, f64::min);
        let recent = siblings.filter(|listed| !listed.faults.owes_result || listed.faults.finished_at >= recent_since);
        let standard = recent.filter_map(rate_of).fold(1.0, f64::min);
        let mut is_new = false;
        for listed in &mut self.servers {
            let faults = &mut listed.faults;
            let rate = faults.rate.unwrap_or_default();
            if rate - best <= RATE_GAP_MAX {
                faults.outlier = None;
            } else if listed.id == id && rate - standard > RATE_GAP_MAX {
                is_new = faults.outlier.is_none();
                faults.outlier = Some(Outlier::after_fault(faults.outlier, now));
            }
        }
        is_new
    }

    /// Marks a server that has refused a call which a sibling has then accepted. One such refusal moves sticky calls.
    pub(crate) fn refused_alone(&mut self, id: ServerId, now: Instant) {
        if let Some(listed) = self.by_id(id) {
            listed.faults.unavailable_in_a_row = UNAVAILABLE_MAX;
            listed.faults.unavailable_since.get_or_insert(now);
        }
    }

    /// Moves sticky calls for good, now that a server which had not failed alike has answered. Until then they only avoid their own server,
    /// and so they return to it after an outage of all servers.
    fn leave_unavailable_server(&mut self, answering: ServerId) {
        if let Some(first) = self.servers.first()
            && first.id != answering
            && !self.keeps_write_order
            && first.faults.unavailable_since.is_some()
        {
            self.cycle(first.id);
        }
    }
}
