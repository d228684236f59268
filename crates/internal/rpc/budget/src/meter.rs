//! Counts the units of work that a call reports on this thread, and interrupts the call by unwinding if it exceeds its time limit and is
//! safe to restart.
use std::{
    cell::Cell,
    panic::{AssertUnwindSafe, catch_unwind, resume_unwind},
    thread,
    time::{Duration, Instant},
};

use crate::pool;

/// The time slice for which a call may run on its connection's thread. A call that needs longer moves to the thread pool.
pub const TURN: Duration = Duration::from_millis(1);

/// A call's time limit is checked once for this many units of reported work (about one table row each).
///
/// Timing starts at the first check, so a call that reports fewer units never reads the clock and is never aborted.
const UNITS_PER_CHECK: u64 = 256;

/// This many units of reported work (about one table row each) are assumed to take at least a microsecond.
///
/// So a call that announces an expensive operation can be aborted for exceeding its time limit before it performs that operation.
const UNITS_PER_MICROSECOND: u64 = 64;

/// Says at which points a call that exceeds its time limit may be aborted by unwinding, to be restarted on the thread pool. That is allowed
/// only where a restart is harmless.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Interruptible {
    Everywhere,
    /// The call may be aborted and restarted only while it runs a closure passed to [`repeatable`], which has no side effects.
    WhereMarked,
    Nowhere,
}

/// How long a call may compute before it is aborted or moved to another thread.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Limit {
    Time(Duration),
    /// The work runs on the thread pool, and has the time limit of the lane (priority level) that it is currently in.
    Lane,
}

/// The time limit and the progress of the work that this thread is currently doing.
#[derive(Clone, Copy, Debug)]
struct Scope {
    limit: Limit,
    interruptible: Interruptible,
    /// The value of the thread's counter of reported CPU work when the time-limited closure began.
    first_unit: u64,
    /// The time from which the limit is measured. To save clock reads, it is set only at the first check of the limit.
    began: Option<Instant>,
    is_over: bool,
}

struct Meter {
    spent: Cell<u64>,
    next_check: Cell<u64>,
    scope: Cell<Option<Scope>>,
}

thread_local! {
    static METER: Meter = const { Meter { spent: Cell::new(0), next_check: Cell::new(u64::MAX), scope: Cell::new(None) } };
}

/// The panic payload with which a call that has exceeded its time limit is unwound. Its type distinguishes that from a real panic.
struct Interruption;

/// The result of running a piece of work under a time limit.
pub(crate) enum Metered<T> {
    InTime(T),
    /// The work has finished with this result, but exceeded its time limit at a point where it could not be interrupted.
    Late(T),
    Interrupted,
}

#[inline]
pub(crate) fn spend(units: u64) {
    let is_due = METER.with(|meter| {
        let spent = meter.spent.get().wrapping_add(units);
        meter.spent.set(spent);
        spent >= meter.next_check.get()
    });
    if is_due {
        check();
    }
}

/// Returns the total CPU work that code on this thread has reported with `spend`. The difference of two readings measures work without a
/// clock.
#[inline]
pub fn spent() -> u64 {
    METER.with(|meter| meter.spent.get())
}

#[cold]
fn check() {
    let must_stop = METER.with(|meter| {
        let Some(mut scope) = meter.scope.get() else { return false };
        let (spent, now) = (meter.spent.get(), Instant::now());
        let elapsed = now.saturating_duration_since(*scope.began.get_or_insert(now));
        let used = elapsed.max(Duration::from_micros(spent.wrapping_sub(scope.first_unit) / UNITS_PER_MICROSECOND));
        scope.is_over = match scope.limit {
            Limit::Time(limit) => used >= limit,
            Limit::Lane => !pool::may_continue(used),
        };
        meter.next_check.set(spent.saturating_add(UNITS_PER_CHECK));
        meter.scope.set(Some(scope));
        scope.is_over && scope.interruptible == Interruptible::Everywhere
    });
    // Do not start a second unwind: a destructor that runs during unwinding may call `spend` too, and unwinding out of that destructor
    // would abort the process.
    if must_stop && cfg!(panic = "unwind") && !thread::panicking() {
        resume_unwind(Box::new(Interruption));
    }
}

/// Runs `work` under a time limit, and aborts it by unwinding if it exceeds the limit where `interruptible` allows that.
///
/// An enclosing limit is suspended meanwhile, so only the innermost closure is aborted.
#[inline]
pub(crate) fn metered<T>(limit: Limit, interruptible: Interruptible, work: impl FnOnce() -> T) -> Metered<T> {
    let (outer, outer_check) = METER.with(|meter| {
        let first_unit = meter.spent.get();
        let scope = Scope { limit, interruptible, first_unit, began: None, is_over: false };
        (meter.scope.replace(Some(scope)), meter.next_check.replace(first_unit.saturating_add(UNITS_PER_CHECK)))
    });
    let result = catch_unwind(AssertUnwindSafe(work));
    let is_over = METER.with(|meter| {
        meter.next_check.set(outer_check);
        meter.scope.replace(outer).is_some_and(|scope| scope.is_over)
    });
    match result {
        Ok(value) if is_over => Metered::Late(value),
        Ok(value) => Metered::InTime(value),
        Err(payload) if payload.is::<Interruption>() => Metered::Interrupted,
        Err(panic) => resume_unwind(panic),
    }
}

/// Returns true if the current call runs on the thread pool for costly work, and not on its connection's thread.
pub fn is_on_pool() -> bool {
    METER.with(|meter| meter.scope.get().is_some_and(|scope| matches!(scope.limit, Limit::Lane)))
}

/// Runs `work`, and interrupts it after about `limit`, in which case the result is `None`. The work must be safe to restart, and can be
/// interrupted only where it calls `spend`.
///
/// ```
/// # use proconsul_budget::{TURN, spend, within};
/// assert_eq!(within(TURN, || (0..10).inspect(|_| spend(1)).count()), Some(10));
/// assert_eq!(within(TURN, || (0..u64::MAX).for_each(|_| spend(1))), None);
/// ```
#[inline]
pub fn within<T>(limit: Duration, work: impl FnOnce() -> T) -> Option<T> {
    match metered(Limit::Time(limit), Interruptible::Everywhere, work) {
        Metered::InTime(value) | Metered::Late(value) => Some(value),
        Metered::Interrupted => None,
    }
}

/// Reports as much CPU work as a call may do on its connection's thread ([`TURN`]). Call it before a blocking operation, so that a
/// restartable call is aborted and runs on the thread pool instead.
pub fn give_up_turn() {
    spend(TURN.as_micros() as u64 * UNITS_PER_MICROSECOND);
}

/// Runs `beginning`, the first part of a call that writes, and marks it as safe to abort and repeat. Neither it nor anything before it in
/// the call may have side effects.
///
/// If the call exceeds its millisecond on the connection's thread within `beginning`, the whole call restarts on the thread pool.
pub fn repeatable<T>(beginning: impl FnOnce() -> T) -> T {
    /// Sets the running call's abort policy to `to`, if that policy is currently `from`. Returns true if it has done so.
    fn switch(from: Interruptible, to: Interruptible) -> bool {
        METER.with(|meter| {
            let scope = meter.scope.get().filter(|scope| scope.interruptible == from);
            scope.map(|scope| meter.scope.set(Some(Scope { interruptible: to, ..scope }))).is_some()
        })
    }
    let is_marked = switch(Interruptible::WhereMarked, Interruptible::Everywhere);
    let value = beginning();
    if is_marked {
        switch(Interruptible::Everywhere, Interruptible::WhereMarked);
    }
    value
}
