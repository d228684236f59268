//! Runs every fuzz target with seeded random mutations of its corpus.
//!
//! No coverage guides the mutations, so this test needs neither a nightly toolchain nor an instrumented build. It is the smoke
//! test of CI; `cargo xtask fuzz` searches deeper. `PROCONSUL_FUZZ_RUNS` sets the number of inputs for each target, and
//! `PROCONSUL_SEED` selects other inputs.
use std::{
    env,
    num::NonZero,
    sync::{
        atomic::{AtomicUsize, Ordering::Relaxed},
        mpsc::{self, RecvTimeoutError},
    },
    thread,
    time::{Duration, Instant},
};

use fastrand::Rng;
use proconsul_fuzzing::{TARGETS, Target};

use crate::{corpus, structures};

/// Default number of inputs for each target. CI's step `fuzz` asks for more.
const RUNS_DEFAULT: u64 = 20;

/// Time after which a target is taken to hang on one input.
const HANG_LIMIT: Duration = Duration::from_secs(60);

/// Maximum number of bytes that one mutation inserts, removes or overwrites.
const RANGE_BYTES_MAX: usize = 64;

/// Bytes that are limits of integers, markers of MessagePack, or punctuation of the text formats.
const SPECIAL_BYTES: &[u8] = b"\x00\x01\x7f\x80\x91\xc0\xc1\xc6\xcf\xd3\xdb\xdd\xdf\xff\n\"\\$(){}[].,:=-9";

fn number(variable: &str, default: u64) -> u64 {
    env::var(variable).map_or(default, |text| text.parse().unwrap_or_else(|error| panic!("{variable}: {error}")))
}

/// Returns the inputs that the mutations for a target begin with.
fn originals(target: &str) -> Vec<Vec<u8>> {
    let mut inputs: Vec<_> = corpus::inputs(target).into_iter().map(|(_, bytes)| bytes).collect();
    if target == "structures" {
        inputs.extend(structures::recorded().iter().map(|(name, bytes)| [name.as_bytes(), b"\n", bytes].concat()));
    }
    inputs
}

/// Returns a copy of one of the originals with one to four mutations.
fn mutated(originals: &[Vec<u8>], random: &mut Rng) -> Vec<u8> {
    let mut input = originals[random.usize(..originals.len())].clone();
    for _ in 0..random.usize(1..=4) {
        let donor = &originals[random.usize(..originals.len())];
        mutate(&mut input, donor, random);
    }
    input
}

/// Changes `input` at one place. Half of the mutations keep the length, so that enclosing frames stay valid.
fn mutate(input: &mut Vec<u8>, donor: &[u8], random: &mut Rng) {
    let at = random.usize(..input.len().max(1));
    let length = random.usize(1..=RANGE_BYTES_MAX);
    let end = input.len().min(at + length);
    let special = SPECIAL_BYTES[random.usize(..SPECIAL_BYTES.len())];
    let donated = &donor[random.usize(..=donor.len())..];
    let donated = &donated[..donated.len().min(length)];
    let (replaced, replacement) = match (random.u8(..10), input.get(at)) {
        (0, Some(byte)) => (at..at + 1, vec![byte ^ (1 << random.u8(..8))]),
        (1, Some(byte)) => (at..at + 1, vec![byte.wrapping_add_signed(random.i8(-4..=4))]),
        (2, Some(_)) => (at..at + 1, vec![random.u8(..)]),
        (3, Some(_)) => (at..at + 1, vec![special]),
        // An integer of 2, 4 or 8 bytes, such as a declared length, gets an extreme value.
        (4, _) => {
            let end = input.len().min(at + (2 << random.u8(..3)));
            (at..end, vec![if random.bool() { 0xff } else { 0 }; end - at])
        }
        (5, _) => (at..end, Vec::new()),
        (6, _) => (at..at, input[at..end].to_vec()),
        (7, _) => (at..at, vec![special; length]),
        (8, _) => (at..end, donated.to_vec()),
        _ => (at..at, donated.to_vec()),
    };
    input.splice(replaced, replacement);
}

/// Runs a target on a thread of its own, which announces each input, so that a panic or a hang is reported with its input.
fn fuzz((target, body): Target, runs: u64, seed: u64) {
    let (originals, begun) = (originals(target), Instant::now());
    let (announce, announced) = mpsc::channel();
    let runner = thread::spawn(move || {
        let mut random = Rng::with_seed(seed);
        for _ in 0..runs {
            let input = mutated(&originals, &mut random);
            announce.send(input.clone()).unwrap();
            body(&input);
        }
    });
    let mut last = Vec::new();
    let failure = loop {
        match announced.recv_timeout(HANG_LIMIT) {
            Ok(input) => last = input,
            Err(RecvTimeoutError::Timeout) => break Some("hangs"),
            Err(RecvTimeoutError::Disconnected) => break runner.join().err().map(|_| "panics"),
        }
    };
    if let Some(failure) = failure {
        panic!("with PROCONSUL_SEED={seed}, {target} {failure} on b\"{}\"", last.escape_ascii());
    }
    println!("{target}: {runs} mutated inputs in {:.1} s", begun.elapsed().as_secs_f64());
}

#[test]
fn every_target_holds_over_mutations_of_its_corpus() {
    let (runs, seed) = (number("PROCONSUL_FUZZ_RUNS", RUNS_DEFAULT), number("PROCONSUL_SEED", 1));
    let next = AtomicUsize::new(0);
    thread::scope(|scope| {
        for _ in 0..thread::available_parallelism().map_or(1, NonZero::get) {
            scope.spawn(|| {
                while let Some(target) = TARGETS.get(next.fetch_add(1, Relaxed)) {
                    fuzz(*target, runs, seed);
                }
            });
        }
    });
}
