//! Raft's messages, and the files of its log.
mod consul; // Consul's log stores
mod disk; // a log's directory in memory
mod log; // segments
mod wire; // requests and replies

use bytes::Bytes;
use proconsul_msgpack::Time;
use proconsul_raft::{Configuration, Entry, Server};

pub use self::{
    consul::{consul_boltdb, consul_wal},
    log::raft_log,
    wire::raft_wire,
};
use super::Seed;

/// Seeds of the targets of Raft.
pub fn raft_seeds() -> Vec<Seed> {
    let of = |target| move |(name, input): (&str, Vec<u8>)| Seed { target, name: name.to_owned(), input };
    let targets = [
        ("raft_wire", wire::seeds()),
        ("raft_log", log::seeds()),
        ("consul_wal", consul::wal_seeds()),
        ("consul_boltdb", consul::boltdb_seeds()),
    ];
    targets.into_iter().flat_map(|(target, seeds)| seeds.into_iter().map(of(target))).collect()
}

/// A log with an entry of each kind.
fn sample_log() -> Vec<Entry> {
    let server = |id: &str, voter| Server { id: id.to_owned(), address: format!("{id}:8300"), voter };
    let configuration = Configuration { servers: vec![server("a", true), server("b", false)] };
    let appended_at = Time::from_unix(1_700_000_000, 5);
    let entry = |index, term, kind, data| Entry { index, term, kind, data, extensions: Bytes::new(), appended_at };
    vec![
        entry(1, 1, Entry::CONFIGURATION, configuration.encode()),
        entry(2, 2, Entry::NOOP, Bytes::new()),
        Entry { extensions: "chunk".into(), ..entry(3, 2, Entry::COMMAND, "command".into()) },
        entry(4, 3, Entry::BARRIER, Bytes::new()),
    ]
}
