//! Seeded programs of concurrent calls, with tonic as the judge.
//!
//! A seed picks what the handler and the caller of each call do. The program runs on tonic alone, in the three pairings of tonic and
//! proconsul-rpc, and on a service trait. What arrives and how each call ends must be the same everywhere, so no call's result depends on
//! what another call does. `from-tonic.md` lists the deliberate differences that a program can see: the status of a panic, and when a chat
//! of a service trait opens.
//!
//! No run is repeated. What a handler must receive follows from the program, and not from the run on tonic.
//!
//! Every fourth program overloads a server with a small limit on memory. Its handlers pause, stop polling, or call their own server. Every
//! call that is admitted must still end as on tonic, and the server may refuse a call only while it is at its limit. A
//! program whose calls may be refused also runs on a server with one worker, whose metrics show that for each refusal.
//!
//! `PROGRAM_SEEDS=FIRST..END` selects other seeds than the quick set.
mod callers; // what a caller does, and what it observes
pub(crate) mod handlers; // what a handler does, and what it observes
pub(crate) mod meter; // a server's refusals, and the memory that it holds
pub(crate) mod plan; // a program, from its seed
pub(crate) mod stacks; // the pairings of clients and servers
mod uploads; // the end of an upload that outlives its replies

use std::{env, ops::Range, sync::Arc, time::Duration};

use futures_util::{StreamExt, stream};
use tokio::runtime::{Builder, Handle, Runtime};

use self::{
    callers::Outcome,
    handlers::World,
    meter::MemoryMeter,
    plan::{Call, Caller, Ending, Kind, Program, Reading, Work},
    stacks::{Handlers, Stack},
};

const QUICK_SEEDS: Range<u64> = 0..120;
/// Programs that run at a time. Each has its own server and connection.
const PROGRAMS_AT_ONCE: usize = 4;
/// Differing programs after which a run stops, as each may have waited for [`PATIENCE`].
const DIFFERENCES_MAX: usize = 4;
/// Time after which something that should happen at once counts as stuck.
const PATIENCE: Duration = Duration::from_secs(30);

#[test]
fn every_program_has_the_results_that_it_has_on_tonic() {
    let (callers, handlers) = (runtime(), runtime());
    let compared = stream::iter(seeds()).map(|seed| judge(seed, handlers.handle())).buffered(PROGRAMS_AT_ONCE);
    let differences: Vec<_> =
        callers.block_on(compared.filter_map(async |found| found).take(DIFFERENCES_MAX).collect());
    // A handler that is stuck must not hold up the report.
    [callers, handlers].into_iter().for_each(Runtime::shutdown_background);
    assert!(differences.is_empty(), "{}", differences.join("\n\n"));
}

/// The judge must report the fault whether or not the run on tonic has it too.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_judge_reports_an_upload_that_is_cut() {
    let call = Call {
        kind: Kind::Chat,
        caller: Caller::DropsReplies,
        work: Work::Nothing,
        reading: Reading::InTask,
        ending: Ending::Completes,
        requests: vec![100, 300_000, 100],
        replies: vec![100],
    };
    let program = Arc::new(Program { calls: vec![call], overload: None });
    for faulty in [&[][..], &[Stack::OurClient], &[Stack::ServiceTrait], &[Stack::Tonic, Stack::OurGrpc]] {
        let lines = compare(&program, faulty, &Handle::current()).await;
        let reported: Vec<_> = lines.iter().map(|line| line.split(',').next().unwrap()).collect();
        let expected = faulty.iter().filter(|stack| **stack != Stack::Tonic).map(|stack| format!("{stack:?}"));
        assert_eq!(reported, Vec::from_iter(expected), "{lines:?}");
    }
}

fn runtime() -> Runtime {
    Builder::new_multi_thread().worker_threads(2).enable_all().build().unwrap()
}

fn seeds() -> Range<u64> {
    let Ok(text) = env::var("PROGRAM_SEEDS") else { return QUICK_SEEDS };
    let (first, end) = text.split_once("..").expect("PROGRAM_SEEDS is FIRST..END");
    first.parse().unwrap()..end.parse().unwrap()
}

/// Returns the report for a seed whose program has an unexpected outcome.
async fn judge(seed: u64, handlers: &Handle) -> Option<String> {
    let program = Arc::new(Program::of(seed));
    let lines = compare(&program, &[], handlers).await;
    let calls = program.calls.iter().enumerate().map(|(number, call)| format!("\n  {number}: {call:?}"));
    let calls = calls.chain(program.overload.map(|overload| format!("\n  {overload:?}")));
    (!lines.is_empty())
        .then(|| format!("PROGRAM_SEEDS={seed}..{}\n{}{}", seed + 1, lines.join("\n"), calls.collect::<String>()))
}

/// Runs a program on every stack, and describes the calls whose outcome is not the expected one. The `faulty` stacks cut their uploads.
async fn compare(program: &Arc<Program>, faulty: &[Stack], handlers: &Handle) -> Vec<String> {
    let run = async |stack: Stack, handlers: Handle| {
        let world = Arc::new(World { cuts_uploads: faulty.contains(&stack), ..World::new(Arc::clone(program)) });
        let handling = Arc::clone(&world);
        let handle = Handlers::new(move |requests| Arc::clone(&handling).handle(requests));
        let serving = stack.serve(handle, program.overload.map(|overload| overload.memory_max));
        let (_server, address) = handlers.spawn(serving).await.unwrap();
        let mut stubs = vec![stack.connect(&address).await];
        while stubs.len() < program.calls.len() {
            stubs.push(if shares_connection(program, stack) {
                stubs[0].clone()
            } else {
                stack.connect(&address).await
            });
        }
        world.server.get_or_init(|| (stack, address));
        let may_refuse = program.overload.is_some() && shares_connection(program, stack);
        tokio::select! {
            outcomes = callers::run(&world, &stubs) => outcomes,
            never = Box::pin(callers::probe(&stubs[0])), if may_refuse => match never {},
        }
    };
    let on_tonic = run(Stack::Tonic, handlers.clone()).await;
    if on_tonic.iter().any(Outcome::is_stuck) {
        return vec![format!("tonic cannot judge this program: {on_tonic:?}")];
    }
    let expected: Vec<_> = on_tonic.into_iter().zip(&program.calls).map(|(seen, call)| seen.expected(call)).collect();
    let mut lines = Vec::new();
    for stack in [Stack::OurServer, Stack::OurClient, Stack::OurGrpc, Stack::ServiceTrait] {
        let Some(overload) = program.overload.filter(|_| shares_connection(program, stack)) else {
            lines.extend(differences(stack, &run(stack, handlers.clone()).await, &expected, 0));
            continue;
        };
        for workers in [1, 2] {
            let meter = MemoryMeter::new(overload.memory_max);
            let metered = meter.runtime(workers);
            let outcomes = run(stack, metered.handle().clone()).await;
            metered.shutdown_background();
            lines.extend(differences(stack, &outcomes, &expected, meter.refusals()));
            if let count @ 1.. = meter.refusals_below_limit(workers) {
                lines.push(format!("{stack:?}, {workers} workers: {count} calls were refused below the limit"));
            }
        }
    }
    lines
}

/// Describes the unexpected outcomes. The server has counted so many `refusals`, and no more calls may end as refused.
fn differences(stack: Stack, outcomes: &[Outcome], expected: &[Outcome], mut refusals: u64) -> Vec<String> {
    let mut lines = Vec::new();
    for (call, (outcome, expected)) in outcomes.iter().zip(expected).enumerate() {
        if outcome.is_refused() && refusals > 0 {
            refusals -= 1;
        } else if outcome != expected {
            lines.push(format!("{stack:?}, call {call}: {outcome:?}, but expected {expected:?}"));
        }
    }
    lines
}

fn shares_connection(program: &Program, stack: Stack) -> bool {
    program.overload.is_none_or(|overload| overload.shares_connection && !stack.has_tonics_server())
}
