//! Clusters of real servers on a virtual network, disk and clock, with faults that follow from a seed.
//!
//! `SIM_SEEDS` and `SIM_FROM` choose the runs, as `cargo xtask sim raft` does. `SIM_LOG=debug` prints the servers' logs.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a test that fails panics")]
mod bad_days; // a full disk, a costly entry or a slow follower, and nothing else
mod clients; // writes and reads
mod cluster; // hosts and processes
mod coverage; // counts of faults
mod disk; // the virtual disk
mod faults; // faults and an operator's acts
mod foreign; // another cluster on the same addresses
mod life; // the end of a process, and its pauses
mod machine; // the replicated state
mod mutants; // deliberate bugs
mod network; // the virtual network
mod oracle; // the promises
mod recovery; // restores and peers.json
mod run; // one run
mod scenario; // the kinds of runs
mod storage; // log, vote and snapshots by themselves

use std::{env, sync::mpsc, thread, time::Duration};

use crate::{
    coverage::{COVERED, Counts},
    mutants::Mutant,
    run::run,
    scenario::Scenario,
};

/// Number of runs in `cargo test`.
const QUICK_SEEDS: u64 = 20;
/// Number of runs in CI's step `seeds`. Each rare event and each deliberate bug must show in them.
const SEEDS: u64 = 1000;
/// Real time after which a run counts as a loop that never lets the virtual clock move.
const RUN_TIME_MAX: Duration = Duration::from_secs(120);
/// Number of failed runs after which no more are made.
const FAILURES_MAX: usize = 20;

#[test]
fn clusters_survive_faults() {
    let number = |name, default| env::var(name).map_or(default, |text| text.parse().expect(name));
    let (from, runs) = (number("SIM_FROM", 0), number("SIM_SEEDS", QUICK_SEEDS));
    if let Ok(filter) = env::var("SIM_LOG") {
        tracing_subscriber::fmt().with_env_filter(filter).without_time().with_ansi(false).init();
    }
    let (seeds, threads) = (from..from + runs, thread::available_parallelism().map_or(1, usize::from));
    let start = |worker| {
        let ((done, outcomes), mut seeds) = (mpsc::sync_channel(64), seeds.clone().skip(worker).step_by(threads));
        thread::spawn(move || seeds.all(|seed| done.send(run(seed, None)).is_ok()));
        outcomes
    };
    let workers: Vec<_> = (0..threads).map(start).collect();
    let (mut counts, mut failures) = (Counts::new(), Vec::new());
    for (seed, worker) in seeds.zip(workers.iter().cycle()) {
        let outcome = worker
            .recv_timeout(RUN_TIME_MAX)
            .unwrap_or_else(|error| panic!("seed {seed} does not end: {error}; {failures:#?}"));
        outcome.counts.into_iter().for_each(|(event, count)| *counts.entry(event).or_default() += count);
        if let Some(violation) = outcome.violation {
            if failures.is_empty() {
                println!("{}", outcome.history.join("\n"));
            }
            failures.push(format!("seed {seed}: {violation}"));
            if failures.len() == FAILURES_MAX {
                break;
            }
        }
    }
    assert!(failures.is_empty(), "{}\nRepeat one: cargo xtask sim raft --seeds 1 --from SEED", failures.join("\n"));
    counts.iter().for_each(|(event, count)| println!("{count:>10}  {event}"));
    let missing: Vec<_> = COVERED.iter().filter(|event| !counts.contains_key(**event)).collect();
    assert!(runs < SEEDS || missing.is_empty(), "no run had {missing:?}");
}

#[test]
fn a_seed_gives_the_same_history_twice() {
    for seed in 0..10 {
        let (first, second) = (run(seed, None), run(seed, None));
        let difference = first.history.iter().zip(&second.history).find(|(first, second)| first != second);
        assert!(first == second, "seed {seed}: {difference:#?}");
    }
}

/// The search for each bug begins at the seed that found it last time, and goes on through the other seeds of the same scenario. A
/// change to Raft or to the simulation can move those seeds, which makes this test slow: copy the ones that it prints into the table.
#[test]
fn the_checks_find_deliberate_bugs() {
    for (mutant, violation, first) in [
        (Mutant::LyingDisk, "states differ", 982),
        (Mutant::ForgottenVote, "two votes", 402),
        (Mutant::IncompleteSnapshot, "states differ", 0),
        (Mutant::UnconfirmedRead, "old consistent read", 23),
        (Mutant::DoubtAsRefusal, "refused write shows", 215),
        (Mutant::OrphanSnapshot, "a restore destroys later writes", 288),
        (Mutant::TrustedStranger, "another cluster", 10),
        (Mutant::OwnLimit, "states differ", 5),
        (Mutant::ChangedId, "no progress", 4),
        (Mutant::NoRollback, "no progress", 72),
        (Mutant::EqualMultipliers, "two leases", 276),
    ] {
        let found = (first..SEEDS)
            .chain(0..first)
            .filter(|seed| Scenario::of(*seed) == Scenario::of(first))
            .find(|seed| run(*seed, Some(mutant)).violation.is_some_and(|found| found.starts_with(violation)));
        println!("{mutant:?} is found by seed {}", found.unwrap_or_else(|| panic!("{mutant:?} passes")));
    }
}
