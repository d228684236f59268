//! Checks every structure with truncated and changed copies of the recorded encodings.
use std::{fs, panic, path::Path};

use proconsul_fuzzing::structure;
use proconsul_structs::registry;
use proconsul_types::internal::quick_set;

/// Approximate number of truncated copies of a recording, and of changed copies for each replacement byte.
const STEPS: usize = 5;

/// Returns the recorded encodings in MessagePack, each with the name of its type.
pub(crate) fn recorded() -> Vec<(String, Vec<u8>)> {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/golden/wire/encodings.jsonl");
    let encoding = |line: &str| {
        let line: serde_json::Value = serde_json::from_str(line).unwrap();
        let hex = line["msgpack_hex"].as_str()?;
        let bytes = (0..hex.len()).step_by(2).map(|at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap()).collect();
        Some((line["type"].as_str().unwrap().to_owned(), bytes))
    };
    fs::read_to_string(file).unwrap().lines().filter_map(encoding).collect()
}

#[test]
fn recorded_structures_hold_when_cut_and_bent() {
    let mut count = 0;
    for (name, bytes) in recorded() {
        let row = registry::find(&name).unwrap();
        for input in quick_set::of(variants(&bytes)) {
            if let Err(cause) = panic::catch_unwind(|| structure(row, &input)) {
                eprintln!("{} bent to {}", row.name, input.escape_ascii());
                panic::resume_unwind(cause);
            }
            count += 1;
        }
    }
    println!("{count} inputs");
    assert!(count > quick_set::count(10_000));
}

/// Returns the bytes, truncated copies, and copies with one byte changed.
fn variants(bytes: &[u8]) -> impl Iterator<Item = Vec<u8>> {
    let step = 1 + bytes.len() / STEPS;
    let cuts = (0..bytes.len()).step_by(step).map(|cut| bytes[..cut].to_vec());
    let bent = [0x00, 0x80, 0xc0, 0xcf, 0xdd].into_iter().enumerate().flat_map(move |(offset, byte)| {
        (offset..bytes.len()).step_by(step).map(move |at| {
            let mut bent = bytes.to_vec();
            bent[at] = byte;
            bent
        })
    });
    std::iter::once(bytes.to_vec()).chain(cuts).chain(bent)
}
