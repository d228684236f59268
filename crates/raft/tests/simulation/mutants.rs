//! Deliberate bugs, which the checks must find. Each is made around the server: in its files, its state machine or its messages.
//!
//! A bug changes only what a server does, and never the faults, the options or the length of a run: those follow from the seed.
use std::{io, sync::Arc};

use proconsul_raft::{
    Configuration, Image, Options,
    internal::{Log, Snapshots, Vote},
    storage::Disk,
};

use crate::cluster::Cluster;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Mutant {
    LyingDisk,
    ForgottenVote,
    IncompleteSnapshot,
    UnconfirmedRead,
    DoubtAsRefusal,
    /// A start resets the log in favour of the snapshot of a restore that failed.
    OrphanSnapshot,
    /// A server of another cluster is taken for a voter of this one.
    TrustedStranger,
    /// One server's state machine refuses large writes that are committed.
    OwnLimit,
    /// A server comes back under another id.
    ChangedId,
    /// A survivor keeps its tail after `peers.json`, and refuses the leader.
    NoRollback,
    /// A leader assumes that its followers have its own timeout.
    EqualMultipliers,
}

/// Changes a server's files or options before its start.
pub(crate) fn before_start(
    cluster: &Cluster,
    disk: &Arc<dyn Disk>,
    options: &mut Options,
    founders: &Configuration,
) -> io::Result<()> {
    let open = || Log::open(disk.clone(), &options.directory, options.segment_bytes);
    match cluster.mutant {
        Some(Mutant::ForgottenVote) => {
            let (mut log, recovered) = open()?;
            log.save_vote(&Vote { term: recovered.last.term, candidate: String::new() })
        }
        Some(Mutant::OrphanSnapshot) => {
            let ((mut log, recovered), failed) = (open()?, cluster.oracle().failed_restore());
            let Some((at, keys)) = failed.filter(|(at, _)| at.term < recovered.last.term) else { return Ok(()) };
            let mut file = Snapshots::open(disk.clone(), &options.directory)?.create(at, founders.clone(), at)?;
            keys.write(&mut file)?;
            file.finish()?;
            log.reset(at)
        }
        Some(Mutant::ChangedId) if open()?.1.last.index > 0 => {
            options.id.push('?');
            Ok(())
        }
        _ => Ok(()),
    }
}
