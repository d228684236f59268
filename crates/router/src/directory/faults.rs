//! Outlier detection, which compares the final statuses of a server's calls with the statuses at its siblings (the other servers of its
//! list).
//!
//! A "fault" is a status that counts against the server. A server can get three marks, each of which diverts a different kind of call:
//!
//! | record | is set by | steers |
//! |---|---|---|
//! | outlier | a rate of faults far above the best sibling's | calls that a balancer spreads |
//! | unavailable | `UNAVAILABLE` twice, three timeouts or given-up calls, or a refusal that a sibling did not give | sticky calls |
//! | missing method | `UNIMPLEMENTED` | the calls of that method |
//!
//! An outlier is ejected for a limited time, as in gRFC A50. Sticky calls, which all go to one server, need a separate mark: the siblings
//! get none of those calls, so there is no fault rate to compare with. A server that is marked as unavailable, or as missing a method,
//! still gets about one in 16 of its usual calls, so that the client notices its recovery.
//!
//! Calls with a key, and calls under `FirstListed`, avoid an outlier only if it seems to be a proxy that cannot reach its backend.
use std::time::{Duration, Instant};

use super::{Directory, ListedServer, Pick, ServerId, ServerList};
use crate::status::{Code, FinalStatus};

/// Duration of an outlier's first ejection. As in gRFC A50, each consecutive ejection lasts this much longer.
///
/// A50's default is 30 s, but A50 needs at least 50 calls to eject a server, whereas six faults suffice here.
const EJECTION_TIME: Duration = Duration::from_secs(10);
/// Longest ejection, as in gRFC A50.
const EJECTION_TIME_MAX: Duration = Duration::from_secs(300);
/// A server that calls avoid, because it was unavailable or lacked a method, still gets an occasional call to test whether it has
/// recovered. That is one call in this number times the number of servers.
const TRIAL_AFTER_ROUNDS: u64 = 16;
/// Weight of each call in a server's fault rate, the moving average that outlier detection uses. Six consecutive faults raise the rate from
/// zero to above [`RATE_GAP_MAX`].
const FAULT_WEIGHT: f64 = 0.125;
/// A server is an outlier if its fault rate exceeds the lowest fault rate in its list by more than this.
const RATE_GAP_MAX: f64 = 0.5;
/// Number of consecutive "unavailable" responses after which sticky calls, which all go to one server, move to another server.
const UNAVAILABLE_MAX: u8 = 2;
/// After this many consecutive `UNAVAILABLE` responses, an ejected server is taken for a proxy whose backend is down. Then even the calls
/// that are tied to it, by their hash key or by a fixed server order, go elsewhere.
///
/// A working server that fails three calls in ten has such a run once in 20,000 calls.
const PROXY_FAILURES_MAX: u8 = 8;
/// Number of calls that time out or are cancelled, with no success between them, after which sticky calls (which all go to one server) move
/// to another server.
const TIMEOUTS_MAX: u8 = 3;
/// Minimum time that cancelled calls must span before they suggest that the server hangs. A caller may cancel calls for reasons of its own.
const GIVEN_UP_FOR: Duration = Duration::from_secs(3);
/// Calls that are cancelled within this time of each other do not suggest that the server hangs, because one cancelled task may have made
/// them all.
const GIVEN_UP_TOGETHER: Duration = Duration::from_millis(20);
/// Maximum number of methods that are remembered as unimplemented on one server. A further method replaces the oldest.
const MISSING_METHODS_MAX: usize = 16;

/// An attempt that a server has received, and that has finished.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FinishedAttempt<'a> {
    pub(crate) status: FinalStatus<'a>,
    /// The latency, if this was a unary call. It is recorded only if the call succeeded.
    pub(crate) latency: Option<Duration>,
    pub(crate) origin: StatusOrigin,
}

/// Where a final status comes from, as far as its code does not show that. `UNAVAILABLE` can have each of these origins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StatusOrigin {
    /// Nothing is known beyond the status code.
    Other,
    /// The server itself has said that it cannot take the call now.
    BusyServer,
    /// The server has responded that it is unavailable, but it may be a proxy that cannot reach its backend.
    #[cfg_attr(not(feature = "grpc"), allow(dead_code, reason = "only gRPC has such proxies"))]
    PossibleProxy,
    LostConnection,
}

impl StatusOrigin {
    /// Classifies a response that a server has sent: `UNAVAILABLE` and `RESOURCE_EXHAUSTED` mean that the server is busy, and other codes
    /// say nothing about it.
    pub(crate) fn of_response(code: Code) -> Self {
        if matches!(code, Code::Unavailable | Code::ResourceExhausted) { Self::BusyServer } else { Self::Other }
    }

    pub(super) fn says_unavailable(self) -> bool {
        matches!(self, Self::BusyServer | Self::PossibleProxy)
    }
}

/// How a call chooses its server. This decides which of a server's problems (ejection as an outlier, being unavailable, lacking the method)
/// make the call go to another server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SelectionMode {
    /// The call is load balanced.
    Spread,
    /// The call is not load balanced. It stays with the one server that this client uses for all such calls, until that server fails.
    Sticky,
    /// The server is determined by the call's hash key, or by the order of the list under the policy `FirstListed`.
    Fixed,
}

/// A change in a server's outlier detection state, which the router logs.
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

/// The outlier detection state of one server.
#[derive(Debug, Default)]
pub(crate) struct Faults {
    /// The fault rate: a moving average of the finished calls, in which a fault counts as 1 and any other status as 0. It is `None` until a
    /// call has finished.
    rate: Option<f64>,
    is_latest_a_fault: bool,
    /// Time at which the latest call has finished.
    finished_at: Option<Instant>,
    /// True if an attempt has begun at this server since its latest call finished, so that its recorded fault rate may be out of date.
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
    /// While calls avoid this server as unavailable, it gets one call to test its recovery when the total number of attempts at all servers
    /// of its list reaches this value. Each attempt at this server moves the value ahead again.
    trial_at: u64,
}

/// The state of a server that was ejected for its faults, and has not finished a call without a fault since.
#[derive(Clone, Copy, Debug)]
pub(super) struct Outlier {
    pub(super) since: Instant,
    ejected_until: Instant,
    ejections: u32,
    /// The start time of the probe call that the outlier got after its ejection expired. It is cleared when that call gets a response or
    /// ends.
    trial: Option<Instant>,
}

impl Outlier {
    /// Returns the outlier's state after another fault. A fault during an ejection, as from a call that was already in flight, does not
    /// lengthen the ejection.
    fn after_fault(earlier: Option<Self>, now: Instant) -> Self {
        let (since, ejections) = match earlier {
            Some(earlier) if now < earlier.ejected_until => return earlier,
            Some(earlier) => (earlier.since, earlier.ejections.saturating_add(1)),
            None => (now, 1),
        };
        Self { since, ejections, ejected_until: now + ejection_time(ejections), trial: None }
    }

    /// Returns true if calls should avoid the outlier: its ejection has not expired, or its probe call is in flight.
    ///
    /// After an ejection, the outlier gets one call at a time. So if it still hangs, only one call is lost for each ejection period.
    /// A trial call that hangs blocks further trials for as long as the latest ejection lasted.
    fn is_ejected(self, now: Instant) -> bool {
        now < self.ejected_until || self.trial.is_some_and(|began| now < began + ejection_time(self.ejections))
    }
}

fn ejection_time(ejections: u32) -> Duration {
    EJECTION_TIME.saturating_mul(ejections).min(EJECTION_TIME_MAX)
}

/// The calls that have timed out or were cancelled since the server's latest success.
#[derive(Clone, Copy, Debug)]
struct GivenUpCalls {
    count: u8,
    first_began: Instant,
    first_ended: Instant,
    /// True if the timed-out and cancelled calls are numerous and spread out enough to suggest that the server hangs. Calls that normally
    /// stay with one server then avoid it.
    shows_hang: bool,
}

#[derive(Debug)]
pub(super) struct MissingMethod {
    pub(super) name: Box<str>,
    pub(super) since: Instant,
    /// Number of calls of this method that must go to other servers before this server is probed with one again.
    calls_to_trial: u64,
}

impl ListedServer {
    /// Returns true if outlier detection diverts this call to other servers. `attempt` is the current value of the list's attempt counter.
    pub(super) fn repels(&self, routing: SelectionMode, attempt: u64, method: &str, now: Instant) -> bool {
        let faults = &self.faults;
        let is_ejected = faults.outlier.is_some_and(|outlier| outlier.is_ejected(now));
        let lacks_method = || faults.missing_methods.iter().any(|it| it.calls_to_trial > 0 && *it.name == *method);
        match routing {
            SelectionMode::Spread => is_ejected || lacks_method(),
            SelectionMode::Sticky => faults.unavailable_since.is_some() && attempt < faults.trial_at || lacks_method(),
            SelectionMode::Fixed => is_ejected && faults.proxy_failures_in_a_row >= PROXY_FAILURES_MAX,
        }
    }
}

impl Faults {
    /// Records that the attempt that started at `began` has a response or has ended. If it was the single test call that a server gets when
    /// its outlier ejection expires, the server may get another.
    pub(super) fn end_trial(&mut self, began: Instant) {
        if let Some(outlier) = &mut self.outlier {
            outlier.trial.take_if(|trial| *trial == began);
        }
    }

    fn is_marked(&self) -> bool {
        self.outlier.is_some() || self.unavailable_since.is_some()
    }

    /// Counts a call that timed out, or was cancelled before it had a response.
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

    /// Updates the counts of consecutive `UNAVAILABLE` responses and timeouts. They decide when the calls that normally stay with one
    /// server (sticky calls) leave this one.
    ///
    /// Any other status that is not the server's fault ends a run of `UNAVAILABLE`. Only a success ends a run of timeouts, because a server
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
    /// Records that the caller has cancelled a unary call that had no response yet.
    ///
    /// The caller may have cancelled because its own timeout expired, which would suggest that the server hangs. That is uncertain, so it
    /// can only divert the calls that normally stay with one server, and never ejects the server as an outlier.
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

    /// Counts an attempt at the server with the index `at`. A server that calls avoid gets a test call after a certain number of attempts
    /// at other servers, so this also advances those countdowns.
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

    /// Records that round robin has chosen the server with the index `at`, for a call that may have been meant for a server that is ejected
    /// as an outlier.
    ///
    /// A server that is failing too must not take over those calls, or it would get more than under plain round robin. But a server that
    /// hangs shows its failure only later. So the extra share is recorded: a call that ends well clears the record, and a server error
    /// makes round robin skip the server for that share.
    pub(super) fn count_inherited_turn(&mut self, at: usize) {
        let id = self.servers[at].id;
        let mut weight_of = |counts: &dyn Fn(&ListedServer) -> bool| -> u64 {
            let servers = self.active().iter().filter(|listed| counts(listed) && listed.takes_calls());
            servers.map(|listed| u64::from(listed.turn.weight)).sum()
        };
        let outliers = weight_of(&|listed| listed.faults.outlier.is_some());
        if outliers == 0 {
            return;
        }
        let answering = weight_of(&|listed| listed.id != id && !listed.faults.is_latest_a_fault);
        let ListedServer { turn, faults, .. } = &mut self.servers[at];
        turn.inherit(outliers, answering);
        if faults.is_latest_a_fault {
            turn.settle(true);
        }
    }

    /// Updates the server's load and outlier detection state with a finished attempt. `is_unavailable` means that the status says that the
    /// server cannot take calls; a run of those diverts the calls that normally stay with one server.
    pub(crate) fn count_finished(
        &mut self,
        &Pick { id, began, .. }: &Pick,
        FinishedAttempt { status, latency, origin }: FinishedAttempt<'_>,
        is_fault: bool,
        is_unavailable: bool,
        now: Instant,
    ) -> Option<FaultChange> {
        let calls_to_trial = self.calls_between_trials();
        // Consul's blocking queries are marked as such, but any call to a user's service may be a long poll, whose duration must not count
        // as latency.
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
        // Ignore a rejection such as a permission error. No handler ran, so it is evidence neither that the server is failing nor that it
        // is healthy.
        if status.is_refusal && !is_fault && !is_unavailable {
            return None;
        }
        let faults = &mut listed.faults;
        if origin == StatusOrigin::LostConnection {
            // All calls that are lost in one crash count as one fault. Otherwise the server would be ejected after its restart.
            if faults.lost_at.is_some_and(|lost_at| began < lost_at) {
                return None;
            }
            faults.lost_at = Some(now);
        }
        // During a rolling upgrade, an older server may lack one method and serve all others well. So only the calls of that method avoid
        // it.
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
            if origin == StatusOrigin::PossibleProxy { faults.proxy_failures_in_a_row.saturating_add(1) } else { 0 };
        faults.count_for_sticky_calls(status.code, is_fault, is_unavailable, began, now);
        let becomes_unavailable = !was_unavailable && faults.unavailable_since.is_some();
        if is_fault && self.compare_rates(id, previous_result, now) {
            return Some(FaultChange::Ejected);
        }
        let faults = &mut self.by_id(id)?.faults;
        if !is_fault {
            // One call without a fault ends an ejection. The server's fault rate is still high, so its next fault ejects it again.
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

    /// Compares the servers' fault rates after a fault of the server `id`, and returns true if that server has become an outlier.
    ///
    /// The baseline is the lowest fault rate among the servers that could take the calls. So if all servers fail alike, as when their
    /// database is down, none is an outlier, and an ejected server returns once the others are as bad.
    ///
    /// Like gRFC A50's minimum request volume, an ejection needs a baseline with recent results. A server whose handlers hang keeps its old
    /// fault rate. So a server with an unfinished attempt is part of the baseline only if it has finished a call since the failing server's
    /// `previous_result`.
    fn compare_rates(&mut self, id: ServerId, previous_result: Option<Instant>, now: Instant) -> bool {
        // Old results are left out of the comparison only for an application's own service, whose calls may hang for ever. Calls to Consul
        // all have a timeout, so a hanging Consul server's error rate soon rises by itself.
        let recent_since = previous_result.filter(|_| self.balance.is_some());
        let siblings = self.active().iter().filter(|listed| listed.takes_calls());
        // A server that has not finished any call yet counts as having an error rate of 0 if it is idle. If its first calls are still in
        // flight it may be hanging, so it is ignored.
        let rate_of = |listed: &ListedServer| listed.faults.rate.or((listed.load.in_flight == 0).then_some(0.0));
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

    /// Marks a server as unavailable because it rejected a call that another server then accepted. One such rejection is enough to divert
    /// the calls that normally stay with one server.
    pub(crate) fn refused_alone(&mut self, id: ServerId, now: Instant) {
        if let Some(listed) = self.by_id(id) {
            listed.faults.unavailable_in_a_row = UNAVAILABLE_MAX;
            listed.faults.unavailable_since.get_or_insert(now);
        }
    }

    /// If the list's first server is marked as unavailable, moves it out of that position, because the server `answering` has just shown
    /// that it works. Calls that stay with one server use the first, so they switch for good. Nothing moves under `FirstListed`, or in a
    /// list that keeps writes in order.
    ///
    /// Until then the first server keeps its position and is only avoided, so those calls return to it after an outage of all servers.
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
