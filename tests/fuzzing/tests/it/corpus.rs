//! Runs the fuzz targets on every toolchain, with their corpora and with truncated and changed copies. cargo-fuzz runs them for longer.
use std::{
    collections::BTreeMap,
    fs,
    num::NonZero,
    panic,
    path::{Path, PathBuf},
    sync::atomic::{AtomicUsize, Ordering::Relaxed},
    thread,
    time::{Duration, Instant},
};

use proconsul_fuzzing::TARGETS;
use proconsul_types::internal::quick_set;

fn corpus() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/fuzz/corpus")
}

pub(crate) fn inputs(target: &str) -> Vec<(PathBuf, Vec<u8>)> {
    let dir = corpus().join(target);
    let entries = fs::read_dir(&dir).unwrap_or_else(|error| panic!("{}: {error}", dir.display()));
    let mut inputs: Vec<_> = entries
        .map(|entry| {
            let path = entry.unwrap().path();
            let bytes = fs::read(&path).unwrap();
            (path, bytes)
        })
        .collect();
    inputs.sort();
    inputs
}

/// Returns the input, truncated copies, and copies with one byte changed. Long inputs are cut and changed at about 128 places.
fn variants(bytes: &[u8]) -> impl Iterator<Item = Vec<u8>> {
    let step = 1 + bytes.len() / 128;
    let cuts = (0..bytes.len()).step_by(step).map(|cut| bytes[..cut].to_vec());
    // A byte that is replaced by itself would only repeat the input.
    let bent = (0..bytes.len()).step_by(step).flat_map(move |at| {
        [0x00, 0x7f, 0xc1, 0xff].into_iter().filter(move |byte| *byte != bytes[at]).map(move |byte| {
            let mut bent = bytes.to_vec();
            bent[at] = byte;
            bent
        })
    });
    std::iter::once(bytes.to_vec()).chain(cuts).chain(bent)
}

/// Runs a target with the variants of a file. Returns their number.
fn replay(target: &str, body: fn(&[u8]), path: &Path, bytes: &[u8]) -> usize {
    let mut count = 0;
    for input in quick_set::of(variants(bytes)) {
        if let Err(cause) = panic::catch_unwind(|| body(&input)) {
            eprintln!("{target} with {} bent to {input:02x?}", path.display());
            panic::resume_unwind(cause);
        }
        count += 1;
    }
    count
}

/// Every thread takes the next file until none is left, so that all processors are used to the end.
#[test]
fn every_target_holds_over_its_corpus() {
    let mut files = Vec::new();
    for (target, body) in TARGETS {
        let inputs = inputs(target);
        assert!(inputs.len() >= 10, "{target} has {} inputs", inputs.len());
        files.extend(inputs.into_iter().map(|(path, bytes)| (*target, *body, path, bytes)));
    }
    let next = AtomicUsize::new(0);
    let work = || {
        let mut done: BTreeMap<&str, (usize, Duration)> = BTreeMap::new();
        while let Some((target, body, path, bytes)) = files.get(next.fetch_add(1, Relaxed)) {
            let begun = Instant::now();
            let count = replay(target, *body, path, bytes);
            let (inputs, time) = done.entry(target).or_default();
            *inputs += count;
            *time += begun.elapsed();
        }
        done
    };
    let threads = thread::available_parallelism().map_or(1, NonZero::get);
    let done = thread::scope(|scope| {
        let workers: Vec<_> = (0..threads).map(|_| scope.spawn(work)).collect();
        workers.into_iter().map(|worker| worker.join()).collect::<Vec<_>>()
    });
    let mut total: BTreeMap<&str, (usize, Duration)> = BTreeMap::new();
    for (target, (inputs, time)) in
        done.into_iter().flat_map(|done| done.unwrap_or_else(|cause| panic::resume_unwind(cause)))
    {
        let sum = total.entry(target).or_default();
        *sum = (sum.0 + inputs, sum.1 + time);
    }
    for (target, (inputs, time)) in total {
        println!("{target}: {inputs} inputs in {:.1} s", time.as_secs_f64());
    }
}

#[test]
fn every_corpus_has_a_target() {
    for entry in fs::read_dir(corpus()).unwrap() {
        let name = entry.unwrap().file_name();
        assert!(TARGETS.iter().any(|(target, _)| name == **target), "{}", name.display());
    }
}
