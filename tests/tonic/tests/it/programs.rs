//! Seeded programs of concurrent calls, with tonic as the judge.
//!
//! A seed picks what the handler and the caller of each call do. The program runs on tonic alone, in the three pairings of tonic and
//! proconsul-rpc, and on a service trait. What arrives and how each call ends must be the same everywhere, so no call's result depends on
//! what another call does. `from-tonic.md` lists the deliberate differences that a program can see: the status of a panic, and when a chat
//! of a service trait opens.
//!
//! `PROGRAM_SEEDS=FIRST..END` selects other seeds than the quick set.
mod callers; // what a caller does, and what it observes
mod handlers; // what a handler does, and what it observes
mod plan; // a program, from its seed
mod stacks; // the pairings of clients and servers

use std::{env, ops::Range, sync::Arc, time::Duration};

use futures_util::{StreamExt, stream};
use tokio::runtime::{Builder, Handle, Runtime};

use self::{callers::Outcome, handlers::World, plan::Program, stacks::Stack};

const QUICK_SEEDS: Range<u64> = 0..120;
/// Programs that run at a time. Each has its own server and connection.
const PROGRAMS_AT_ONCE: usize = 4;
/// Differing programs after which a run stops, as each may have waited for [`PATIENCE`].
const DIFFERENCES_MAX: usize = 4;
/// Further runs on tonic before a difference counts. On a busy machine, tonic itself cuts the large upload of a caller that has dropped its
/// replies, in about one run of six. The other stacks run once.
const JUDGE_RERUNS_MAX: usize = 12;
/// Time after which something that should happen at once counts as stuck.
const PATIENCE: Duration = Duration::from_secs(30);

#[test]
fn every_program_has_the_results_that_it_has_on_tonic() {
    let (callers, handlers) = (runtime(), runtime());
    let compared = stream::iter(seeds()).map(|seed| compare(seed, handlers.handle())).buffered(PROGRAMS_AT_ONCE);
    let differences: Vec<_> =
        callers.block_on(compared.filter_map(async |found| found).take(DIFFERENCES_MAX).collect());
    // A handler that is stuck must not hold up the report.
    [callers, handlers].into_iter().for_each(Runtime::shutdown_background);
    assert!(differences.is_empty(), "{}", differences.join("\n\n"));
}

fn runtime() -> Runtime {
    Builder::new_multi_thread().worker_threads(2).enable_all().build().unwrap()
}

fn seeds() -> Range<u64> {
    let Ok(text) = env::var("PROGRAM_SEEDS") else { return QUICK_SEEDS };
    let (first, end) = text.split_once("..").expect("PROGRAM_SEEDS is FIRST..END");
    first.parse().unwrap()..end.parse().unwrap()
}

/// Runs a seed's program on every stack, and describes the calls whose outcome is not the one on tonic.
async fn compare(seed: u64, handlers: &Handle) -> Option<String> {
    let program = Arc::new(Program::of(seed));
    let on_tonic = run(Stack::Tonic, &program, handlers).await;
    let mut lines = Vec::new();
    if on_tonic.iter().any(Outcome::is_stuck) {
        lines.push(format!("tonic cannot judge this program: {on_tonic:?}"));
    }
    for stack in [Stack::OurServer, Stack::OurClient, Stack::OurGrpc, Stack::ServiceTrait] {
        let outcomes = run(stack, &program, handlers).await;
        let mut differing: Vec<_> = (0..outcomes.len()).filter(|call| outcomes[*call] != on_tonic[*call]).collect();
        for _ in 0..JUDGE_RERUNS_MAX {
            if differing.is_empty() || outcomes.iter().chain(&on_tonic).any(Outcome::is_stuck) {
                break;
            }
            let again = run(Stack::Tonic, &program, handlers).await;
            differing.retain(|call| outcomes[*call] != again[*call]);
        }
        let describe =
            |call: usize| format!("{stack:?}, call {call}: {:?}, but on tonic {:?}", outcomes[call], on_tonic[call]);
        lines.extend(differing.into_iter().map(describe));
    }
    let calls = program.calls.iter().enumerate().map(|(number, call)| format!("\n  {number}: {call:?}"));
    (!lines.is_empty())
        .then(|| format!("PROGRAM_SEEDS={seed}..{}\n{}{}", seed + 1, lines.join("\n"), calls.collect::<String>()))
}

async fn run(stack: Stack, program: &Arc<Program>, handlers: &Handle) -> Vec<Outcome> {
    let world = Arc::new(World::new(Arc::clone(program)));
    let (_server, stub) = stack.start(Arc::clone(&world), handlers).await;
    callers::run(&world, &stub).await
}
