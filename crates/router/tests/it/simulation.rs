//! Simulated clusters with faults. `cargo xtask sim` runs more of them.
use std::{env, thread};

use crate::simulated::{Mutant, Violation, log_of, run};

/// Runs of `cargo test`. CI's step `seeds` makes more.
const SEEDS: u64 = 100;

fn number(name: &str) -> Option<u64> {
    let value = env::var(name).ok()?;
    Some(value.parse().unwrap_or_else(|_| panic!("{name} is no number: {value:?}")))
}

/// Runs the seeds on all processors, and returns the first that breaks a promise.
fn first_violation(seeds: std::ops::Range<u64>) -> Option<(u64, Violation)> {
    let threads = thread::available_parallelism().map_or(1, usize::from);
    let run_part = |part: usize| {
        let mut seeds = seeds.clone().skip(part).step_by(threads);
        seeds.find_map(|seed| Some((seed, run(seed, None).err()?)))
    };
    thread::scope(|scope| {
        let parts: Vec<_> = (0..threads).map(|part| scope.spawn(move || run_part(part))).collect();
        parts.into_iter().filter_map(|part| part.join().expect("no run panics")).min_by_key(|(seed, _)| *seed)
    })
}

#[test]
fn calls_survive_faults() {
    let from = number("SIM_FROM").unwrap_or(0);
    let seeds = number("SIM_SEEDS").unwrap_or(SEEDS);
    if let Some((seed, violation)) = first_violation(from..from + seeds) {
        println!("{}", log_of(seed));
        panic!("seed {seed}: {violation:?}; repeat it with `cargo xtask sim --from {seed} --seeds 1`");
    }
}

#[test]
fn equal_seeds_give_equal_runs() {
    for seed in 0..5 {
        assert_eq!(run(seed, None), run(seed, None));
    }
}

#[test]
fn faults_in_the_code_are_found() {
    for (mutant, expected) in
        [(Mutant::NoBreaker, "NotLeftOut"), (Mutant::WriteSentTwice, "AppliedTwice"), (Mutant::WaiterNotTold, "Hangs")]
    {
        // With some seeds another check finds the fault first.
        let mut violations = (0..100).filter_map(|seed| run(seed, Some(mutant)).err());
        assert!(violations.any(|violation| format!("{violation:?}").starts_with(expected)), "{mutant:?}");
    }
}
