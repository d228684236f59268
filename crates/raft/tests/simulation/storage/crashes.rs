//! Random changes with a fault at each of their disk operations in turn. A change that returned stays; another is whole or absent.
use std::io::ErrorKind;

use fastrand::Rng;
use proconsul_raft::internal::{read_file, remove_durably, write_durably};

use super::*;
use crate::{
    disk::{Drive, Faults, Trap},
    life::Life,
};

#[derive(Debug)]
enum Step {
    Append(Vec<Entry>),
    Vote(Vote),
    Truncate(u64),
    Purge(Position),
    Reset(Position),
    Snapshot(Position, Vec<u8>),
}

impl Step {
    fn choose(rng: &mut Rng, model: &Stored) -> Self {
        let (last, term) = (model.last(), model.last().term + rng.u64(..2));
        let within = model.entries.get(rng.usize(..=model.entries.len())).map_or(model.start, Entry::position);
        match rng.u8(..12) {
            0 => Self::Vote(Vote { term: model.vote.term + 1, candidate: rng.lowercase().into() }),
            1 => Self::Truncate(within.index),
            2 => Self::Purge(within),
            3 => Self::Reset(at(term, within.index + rng.u64(..5))),
            4 | 5 => Self::Snapshot(within, vec![rng.u8(..); rng.usize(..100)]),
            _ => {
                Self::Append((1..=rng.u64(1..5)).map(|step| entry(term, last.index + step, rng.usize(..90))).collect())
            }
        }
    }

    fn run(&self, log: &mut Log, snapshots: &Snapshots) -> io::Result<()> {
        match self {
            Self::Append(entries) => log.append(entries, entries[0].index),
            Self::Vote(vote) => log.save_vote(vote),
            Self::Truncate(index) => log.truncate_after(*index),
            Self::Purge(upto) => log.purge(*upto),
            Self::Reset(start) => log.reset(*start),
            Self::Snapshot(last, state) => save_snapshot(snapshots, *last, state).map(drop),
        }
    }

    fn applied(&self, mut model: Stored) -> Stored {
        match self {
            Self::Append(entries) => model.entries.extend_from_slice(entries),
            Self::Vote(vote) => model.vote = vote.clone(),
            Self::Truncate(index) => model.entries.retain(|entry| entry.index <= *index),
            Self::Purge(upto) => {
                if let Some(at) = model.entries.iter().position(|entry| entry.position() == *upto) {
                    (model.start, model.entries) = (*upto, model.entries.split_off(at + 1));
                }
            }
            Self::Reset(start) => (model.start, model.entries) = (*start, Vec::new()),
            Self::Snapshot(last, _) if model.snapshot.as_ref().is_some_and(|newest| newest.0 > *last) => {}
            Self::Snapshot(last, state) => model.snapshot = Some((*last, state.clone())),
        }
        model
    }
}

/// Opens the directory and makes changes until one fails. `allowed` has the states that the next start may find.
fn live(drive: &Drive, rng: &mut Rng, steps: usize, allowed: &mut Vec<Stored>, case: &str) -> io::Result<()> {
    let life = Life::default();
    let (mut log, snapshots, mut model) = open(&drive.mount(&life), RAFT)?;
    // A purge may keep more than it was told to.
    let found = allowed.iter().any(|allowed| Step::Purge(allowed.start).applied(model.clone()) == *allowed);
    assert!(found, "{case}: found {model:?}, not one of {allowed:?}");
    *allowed = vec![model.clone()];
    for _ in 0..steps {
        let step = Step::choose(rng, &model);
        model = step.applied(model);
        allowed.push(model.clone());
        match step.run(&mut log, &snapshots) {
            Ok(()) => {}
            Err(error) if error.kind() == ErrorKind::StorageFull => {
                drive.faults().full = false;
                step.run(&mut log, &snapshots).expect(case);
            }
            Err(error) => {
                assert!(!drive.faults().full, "{case}: a full disk is reported as {error}");
                assert!(
                    matches!(step, Step::Snapshot(..)) || step.run(&mut log, &snapshots).is_err(),
                    "{case}: the log goes on"
                );
                return Err(error);
            }
        }
        *allowed = vec![model.clone()];
        assert_eq!(log.reader().read(model.start.index + 1..u64::MAX, usize::MAX)?, model.entries, "{case}");
    }
    Ok(())
}

fn at_every_operation(trap: Trap) {
    for seed in 0..8 {
        let operations = (0..1000).find(|&operation| {
            let (case, variant) =
                (format!("seed {seed}, {trap:?} at operation {operation}"), seed << 32 | u64::from(operation));
            let (drive, mut rng, mut allowed) = (Drive::new(variant), Rng::with_seed(variant), vec![Stored::default()]);
            drive.faults().trap = Some((operation, trap));
            let first = live(&drive, &mut Rng::with_seed(seed), 12, &mut allowed, &case);
            let passed = drive.faults().trap.is_some();
            assert!(first.is_ok() || !passed, "{case}: {first:?}");
            // The recovery is interrupted too. All that a start has seen must survive the next power cut.
            for (trap, steps) in [(Some((rng.u32(..12), Trap::Crash)), 1), (None, 0), (None, 2), (None, 0)] {
                if rng.bool() {
                    drive.cut_power();
                }
                *drive.faults() = Faults { trap, ..Faults::default() };
                let lived = live(&drive, &mut rng, steps, &mut allowed, &case);
                assert!(lived.is_ok() || trap.is_some(), "{case}: {lived:?}");
            }
            passed
        });
        assert!(operations > Some(50), "{operations:?}");
    }
}

#[test]
fn a_crash_at_any_operation_loses_nothing() {
    at_every_operation(Trap::Crash);
}

#[test]
fn a_change_may_be_repeated_after_a_full_disk() {
    at_every_operation(Trap::Full);
}

#[test]
fn a_failed_sync_is_never_trusted() {
    at_every_operation(Trap::Error);
}

#[test]
fn a_small_file_is_whole_or_absent_after_a_power_cut() {
    let path = Path::new("/new/data/node-id");
    for seed in 0..200 {
        let drive = Drive::new(seed);
        let disk = drive.mount(&Life::default());
        drive.faults().trap = Some((seed as u32 % 14, Trap::Crash));
        let written = write_durably(&*drive.mount(&Life::default()), path, &[1; 36]);
        assert_eq!(written.is_ok(), drive.faults().trap.take().is_some());
        drive.cut_power();
        let found = read_file(&*disk, path).unwrap();
        assert!(found == Some(vec![1; 36]) || (found.is_none() && written.is_err()), "seed {seed}: {found:?}");
        remove_durably(&*disk, path).unwrap();
        drive.cut_power();
        assert_eq!(read_file(&*disk, path).unwrap(), None);
    }
}
