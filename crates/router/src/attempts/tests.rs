//! What follows a failed attempt, for each policy.
use std::{
    io,
    time::{Duration, Instant},
};

use proconsul_mux::driver::dial::{Cause as DialCause, DialError, Step};
use proconsul_types::WireText;
use proconsul_yamux::OpenError;

use super::*;
use crate::{
    HOLD, Outgoing, Persistence, Policy,
    policy::PolicyExt,
    request::{RpcRequest, Target},
    router::CALL_BACKOFF,
};

const SEC: Duration = Duration::from_secs(1);
const NOW: Option<Duration> = Some(Duration::ZERO);
const LATER: Option<Duration> = Some(Duration::from_nanos(HOLD.as_nanos() as u64 / 16));

/// The properties of a call that these tests vary.
#[derive(Clone, Copy)]
pub(super) struct Rules<'p> {
    policy: &'p Policy,
    is_repeatable: bool,
    waits: bool,
    persistence: Persistence,
    timeout: Option<Duration>,
}

impl<'p> Rules<'p> {
    pub(super) fn plan(self) -> CallPlan<'p> {
        let call = Outgoing {
            repeatable: self.is_repeatable,
            waits: self.waits,
            timeout: self.timeout,
            ..Outgoing::default()
        };
        let request = RpcRequest::new(Target::Datacenter("dc1"), call, self.persistence.into());
        CallPlan::new(self.policy, &request, HOLD, CALL_BACKOFF, None)
    }
}

pub(super) fn read(policy: &Policy) -> Rules<'_> {
    Rules { policy, is_repeatable: true, waits: false, persistence: Persistence::Hold, timeout: None }
}

impl Attempts {
    fn after(
        &mut self,
        rules: &Rules<'_>,
        cause: &Cause,
        left: Remaining,
        now: Instant,
        random: u64,
    ) -> Option<Duration> {
        self.next(&rules.plan(), &cause.clone().into(), left, now, random).ok()
    }
}

fn refused() -> Cause {
    let cause = DialCause::Io(io::ErrorKind::ConnectionRefused.into());
    Cause::Dial(Arc::new(DialError { server: "a".into(), step: Step::Connect, cause }))
}

fn closed() -> Cause {
    let cause = DialCause::Io(io::ErrorKind::UnexpectedEof.into());
    Cause::Dial(Arc::new(DialError { server: "a".into(), step: Step::Connect, cause }))
}

/// Returns what follows the first failure of a read, and of a write.
fn next(policy: &Policy, cause: &Cause) -> [Option<Duration>; 2] {
    let now = Instant::now();
    let rules = [true, false].map(|is_repeatable| Rules { is_repeatable, ..read(policy) });
    rules.map(|rules| Attempts::new(now).after(&rules, cause, Remaining::Healthy, now, 0))
}

#[test]
fn only_a_call_that_was_not_applied_is_made_again_if_it_writes() {
    for (cause, expected) in [
        (refused(), [NOW, NOW]),
        (Cause::Open(OpenError::Over), [NOW, NOW]),
        (Cause::ClosedByPeer, [NOW, None]),
        (Cause::from(WireText::RATE_LIMITED), [NOW, None]),
        (Cause::from(WireText::error_making_call(&WireText::NO_LEADER)), [LATER, LATER]),
        (Cause::from(WireText::other("invalid session: No cluster leader")), [Some(CALL_BACKOFF.first), None]),
        (Cause::from(WireText::DATACENTER_NOT_AVAILABLE), [None, None]),
        (Cause::from(WireText::PERMISSION_DENIED), [None, None]),
        (Cause::TimedOut(SEC), [None, None]),
        (Cause::Busy(1), [None, None]),
    ] {
        assert_eq!(next(&Policy::CONSUL_SERVER, &cause), expected, "{cause:?}");
        let of_a_service = if matches!(cause, Cause::Answered(_)) { [None, None] } else { expected };
        assert_eq!(next(&Policy::SERVICE, &cause), of_a_service, "{cause:?}");
    }
}

#[test]
fn a_refusal_by_a_tokens_own_limit_is_neither_held_nor_repeated() {
    for policy in
        [Policy::CONSUL, Policy::CONSUL_SERVER, Policy::CONSUL_AGENT, Policy::CONSUL_NAMED, Policy::CONSUL_LEADER]
    {
        for text in [WireText::RATE_LIMITED, WireText::RATE_LIMITED_AT_LEADER] {
            let own = WireText::other(format!("{text} (limits.token_limits)"));
            for cause in [WireText::error_making_call(&own), own].map(Cause::from) {
                assert_eq!(next(&policy, &cause), [None, None], "{cause}");
            }
        }
    }
}

#[test]
fn pauses_grow_until_the_hold_time_is_over() {
    let began = Instant::now();
    let (mut now, mut pauses) = (began, 0);
    let mut attempts = Attempts::new(now);
    while let Some(pause) = attempts.after(&read(&Policy::SERVICE), &refused(), Remaining::Tried, now, 0) {
        now += pause;
        pauses += 1;
    }
    assert_eq!((now - began, pauses), (HOLD, 8));
}

#[test]
fn an_agent_holds_a_call_for_as_long_as_consuls_agent_retries_it() {
    let (longer, wait) = (HOLD * 3 / 2, SEC * 300);
    for (cause, expected) in [
        (refused(), [Duration::ZERO; 2]),
        (closed(), [longer, wait]),
        (Cause::ClosedByPeer, [longer, wait]),
        (Cause::from(WireText::other("rpc error making call: EOF")), [longer, wait]),
        (Cause::from(WireText::RATE_LIMITED), [longer, wait]),
        (Cause::from(WireText::NO_LEADER), [longer, wait]),
    ] {
        let held = [false, true].map(|waits| {
            let rules = Rules { waits, timeout: Some(wait), ..read(&Policy::CONSUL_AGENT) };
            let began = Instant::now();
            // What a query has waited before its first failure counts.
            let has_waited = waits && !expected[1].is_zero();
            let (mut attempts, mut now) = (Attempts::new(began), began + wait / 3 * u32::from(has_waited));
            while let Some(pause) = attempts.after(&rules, &cause, Remaining::Tried, now, 0) {
                now += pause;
            }
            now - began
        });
        assert_eq!(held, expected, "{cause}");
    }
}

#[test]
fn an_agent_does_not_hold_a_call_again_that_its_server_has_held() {
    let (began, no_leader) = (Instant::now(), Cause::from(WireText::NO_LEADER));
    let rules = read(&Policy::CONSUL_AGENT);
    assert_eq!(Attempts::new(began).after(&rules, &no_leader, Remaining::Tried, began + HOLD * 3 / 2, 0), None);
}

#[test]
fn retries_for_a_leader_last_one_and_a_half_hold_times_whatever_the_pauses_and_the_first_attempt() {
    let no_leader = Cause::from(WireText::NO_LEADER);
    for (policy, first_attempt, expected) in [
        (Policy::CONSUL_AGENT, Duration::ZERO, HOLD * 3 / 2),
        (Policy::CONSUL_AGENT, HOLD, HOLD * 3 / 2),
        (Policy::CONSUL_LEADER, Duration::ZERO, HOLD * 3 / 2),
        (Policy::CONSUL_LEADER, HOLD, HOLD * 5 / 2),
    ] {
        for random in [0, u64::MAX] {
            let began = Instant::now();
            let (mut attempts, mut now) = (Attempts::new(began), began + first_attempt);
            while let Some(pause) = attempts.after(&read(&policy), &no_leader, Remaining::Tried, now, random) {
                now += pause;
            }
            assert_eq!(now - began, expected, "{policy:?}");
        }
    }
}

#[test]
fn an_agent_asks_another_server_after_a_lost_leader_and_holds_only_a_blocking_query() {
    let (now, cause) = (Instant::now(), Cause::from(WireText::LEADER_NOT_TRACKED));
    for (left, waits, expected) in
        [(Remaining::Healthy, false, NOW), (Remaining::Tried, false, None), (Remaining::Tried, true, LATER)]
    {
        let rules = Rules { waits, timeout: Some(SEC * 300), ..read(&Policy::CONSUL_AGENT) };
        assert_eq!(Attempts::new(now).after(&rules, &cause, left, now, 0), expected);
    }
}

#[test]
fn only_a_library_holds_a_call_that_its_server_could_not_forward() {
    let cause = Cause::from(WireText::error_getting_client("failed to get conn: EOF"));
    let policies = [Policy::CONSUL, Policy::CONSUL_NAMED, Policy::CONSUL_AGENT, Policy::CONSUL_SERVER];
    assert_eq!(policies.map(|policy| next(&policy, &cause)[1]), [LATER, LATER, None, None]);
}

#[test]
fn a_read_that_has_outlasted_its_hold_time_on_a_stalled_connection_only_tries_the_other_servers() {
    let (began, rules) = (Instant::now(), read(&Policy::CONSUL_AGENT));
    let next = |left| Attempts::new(began).after(&rules, &Cause::ClosedByPeer, left, began + HOLD * 2, 0);
    assert_eq!([Remaining::Healthy, Remaining::Tried].map(next), [NOW, None]);
}

#[test]
fn a_write_that_consul_resends_is_made_again_only_after_its_connection_has_closed() {
    let now = Instant::now();
    let persistence = Persistence::HoldAndResend;
    let rules = Rules { is_repeatable: false, persistence, ..read(&Policy::CONSUL_AGENT) };
    for (cause, expected) in [
        (Cause::ClosedByPeer, NOW),
        (Cause::from(WireText::other("rpc error making call: EOF")), NOW),
        (Cause::from(WireText::other("invalid name: No cluster leader")), None),
        (Cause::TimedOut(SEC), None),
    ] {
        assert_eq!(Attempts::new(now).after(&rules, &cause, Remaining::Healthy, now, 0), expected, "{cause}");
    }
}

#[test]
fn a_follower_holds_only_the_limit_that_no_other_server_can_avoid() {
    let is_held = |text| next(&Policy::CONSUL_LEADER, &Cause::from(text)).map(|pause| pause.is_some());
    assert_eq!(is_held(WireText::RATE_LIMITED), [false; 2]);
    assert_eq!(is_held(WireText::RATE_LIMITED_AT_LEADER), [true; 2]);
}

#[test]
fn an_agent_reports_the_limit_of_the_leader_at_once() {
    assert_eq!(next(&Policy::CONSUL_AGENT, &Cause::from(WireText::RATE_LIMITED_AT_LEADER)), [None; 2]);
}

#[test]
fn an_agent_holds_a_write_only_briefly_while_all_servers_close_its_connections() {
    for cause in [closed(), Cause::Open(OpenError::Over)] {
        let held = [Persistence::Hold, Persistence::HoldAsRead].map(|persistence| {
            let rules = Rules { is_repeatable: false, persistence, ..read(&Policy::CONSUL_AGENT) };
            let began = Instant::now();
            let (mut attempts, mut now) = (Attempts::new(began), began);
            while let Some(pause) = attempts.after(&rules, &cause, Remaining::Tried, now, 0) {
                now += pause;
            }
            now - began
        });
        assert_eq!(held, [SEC, HOLD * 3 / 2], "{cause}");
    }
}

#[test]
fn a_servers_hold_time_counts_and_a_blocking_query_outlasts_failures_that_are_minutes_apart() {
    let began = Instant::now();
    let no_leader = Cause::from(WireText::NO_LEADER);
    let rules = read(&Policy::CONSUL);
    assert_eq!(Attempts::new(began).after(&rules, &no_leader, Remaining::Tried, began + HOLD, 0), None);
    let mut attempts = Attempts::new(began);
    for now in (1..4).map(|minute| began + SEC * 60 * minute) {
        assert_eq!(attempts.after(&Rules { waits: true, ..rules }, &no_leader, Remaining::Tried, now, 0), LATER);
    }
}

#[test]
fn a_call_that_is_not_retried_has_a_reason() {
    let (now, service) = (Instant::now(), read(&Policy::SERVICE));
    for (rules, cause, left, expected) in [
        (
            Rules { is_repeatable: false, ..service },
            Cause::ClosedByPeer,
            Remaining::Healthy,
            GiveUpReason::NotRepeatable,
        ),
        (service, Cause::TimedOut(SEC), Remaining::Healthy, GiveUpReason::NoRemedy),
        (Rules { persistence: Persistence::Once, ..service }, refused(), Remaining::Healthy, GiveUpReason::NoRetries),
        (service, refused(), Remaining::Nothing, GiveUpReason::Down),
        (
            Rules { persistence: Persistence::EachServerOnce, ..service },
            refused(),
            Remaining::Tried,
            GiveUpReason::NoServerLeft,
        ),
        (read(&Policy::CONSUL_AGENT), WireText::LEADER_NOT_TRACKED.into(), Remaining::Tried, GiveUpReason::HoldOver),
    ] {
        assert_eq!(Attempts::new(now).next(&rules.plan(), &cause.into(), left, now, 0), Err(expected));
    }
}
