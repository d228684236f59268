//! Replays of logs that Consul 1.21.4 wrote, against its verdicts and its snapshots.
//!
//! A recording comes from one server that took random requests for a few names over HTTP. It is a gzipped MessagePack list of
//! [`Round`]s, without the certificate authority and the server's token. The first round has only the snapshot to start from.

use super::*;
use crate::Snapshot;
use crate::snapshot::tests::{records, restored, saved};
use proconsul_msgpack::Value;
use proconsul_structs::raft::MessageType;
use std::io::Read;

/// Entries of the log, and the `state.bin` of a snapshot after them.
type Round = (Vec<Step>, GoStr);
/// Index of an entry, its bytes, and the text of its refusal, which is empty if it was accepted.
type Step = (u64, GoStr, GoStr);

/// Counts of one replay.
#[derive(Debug, Default, PartialEq)]
struct Tally {
    accepted: usize,
    refused_alike: usize,
    /// Refusals with another text: of several faults Consul names one at random.
    refused_otherwise: usize,
}

fn replay(recording: &[u8]) -> Tally {
    let mut bytes = Vec::new();
    flate2::read::GzDecoder::new(recording).read_to_end(&mut bytes).unwrap();
    let rounds: Vec<Round> = proconsul_msgpack::from_slice(&bytes).unwrap();
    let (mut state, mut tally) = (restored(&rounds[0].1).unwrap(), Tally::default());
    for (steps, snapshot) in &rounds {
        for (index, entry, refusal) in steps {
            let entry = Entry::decode(entry).unwrap();
            state.index = *index;
            match (verdict(state.tables.advance(*index, &entry).outcome), refusal.is_empty()) {
                (Outcome::Error(ours), false) if refusal.ends_with(ours.to_string().as_bytes()) => {
                    tally.refused_alike += 1
                }
                (Outcome::Error(_), false) => tally.refused_otherwise += 1,
                (ours @ Outcome::Error(_), true) | (ours, false) => {
                    panic!("{index}: {ours:?}, not {refusal:?}: {entry:?}")
                }
                (_, true) => tally.accepted += 1,
            }
        }
        assert_same_records(&state, snapshot);
    }
    tally
}

/// Turns a failed transaction into a refusal with its first error.
fn verdict(outcome: Outcome) -> Outcome {
    let Outcome::Txn(response) = &outcome else { return outcome };
    let first = response.errors.iter().flatten().next().map(|error| WireText::other(error.what.to_string()));
    first.map_or(outcome, Outcome::Error)
}

fn assert_same_records(state: &Snapshot, snapshot: &[u8]) {
    let [ours, theirs] =
        [&saved(state)[..], snapshot].map(|bytes| records(bytes).into_iter().filter(is_compared).collect::<Vec<_>>());
    for (ours, theirs) in ours.iter().zip(&theirs) {
        assert_eq!(ours, theirs, "after entry {}", state.index);
    }
    assert_eq!(ours.len(), theirs.len(), "after entry {}", state.index);
}

/// True for all records but most indexes, whose differences `ARCHITECTURE.md` describes.
fn is_compared((kind, record): &(MessageType, Value)) -> bool {
    let key = record.get("Key").and_then(Value::as_str);
    *kind != MessageType::Index || matches!(key, Some("config-entries" | "service-virtual-ips"))
}

#[test]
fn config_entries_and_intentions_get_consuls_verdicts() {
    let tally = replay(include_bytes!("replay/config.gz"));
    assert_eq!(tally, Tally { accepted: 1408, refused_alike: 472, refused_otherwise: 18 });
}

#[test]
fn a_changing_catalog_gets_consuls_verdicts_and_virtual_addresses() {
    let tally = replay(include_bytes!("replay/catalog.gz"));
    assert_eq!(tally, Tally { accepted: 607, refused_alike: 133, refused_otherwise: 0 });
}
