//! A peer's end of a connection, and its messages. A server's address is its id.
use std::{ops::RangeInclusive, time::Duration};

use proconsul_raft::{
    Configuration, Entry, Server,
    wire::{AppendEntriesRequest, Decoder, Header, InstallSnapshotRequest, Request, VoteRequest},
};
use serde::de::DeserializeOwned;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex},
    time::sleep,
};

use crate::lab::{OURS, soon};

pub(crate) struct Link {
    pub(crate) stream: DuplexStream,
    decoder: Decoder,
    /// All bytes that were read.
    pub(crate) received: Vec<u8>,
    /// Rate at which it reads; `None`: at once.
    pub(crate) bytes_a_second: Option<u32>,
}

impl Link {
    /// Returns a link and the server's end of it.
    pub(crate) fn new() -> (Self, DuplexStream) {
        let (stream, other) = duplex(1 << 20);
        (Self { stream, decoder: Decoder::default(), received: Vec::new(), bytes_a_second: None }, other)
    }

    /// Reads until `take` yields; `None`: the server has closed the connection.
    pub(crate) async fn read<T>(&mut self, mut take: impl FnMut(&mut Decoder) -> Option<T>) -> Option<T> {
        loop {
            if let Some(taken) = take(&mut self.decoder) {
                return Some(taken);
            }
            let known = self.received.len();
            let mut stream = (&mut self.stream).take(self.bytes_a_second.map_or(u64::MAX, u64::from));
            let read = stream.read_buf(&mut self.received).await.ok().filter(|read| *read > 0)?;
            // A small request is not worth a tick of the clock.
            if let Some(rate) = self.bytes_a_second.filter(|_| read > 1000) {
                sleep(Duration::from_secs(read as u64) / rate).await;
            }
            self.decoder.push(&self.received[known..]);
        }
    }

    pub(crate) async fn send(&mut self, bytes: &[u8]) {
        soon(self.stream.write_all(bytes)).await.unwrap();
    }

    pub(crate) async fn response<T: DeserializeOwned>(&mut self) -> T {
        assert_eq!(self.value::<String>().await, "");
        self.value().await
    }

    pub(crate) async fn call<T: DeserializeOwned>(&mut self, request: Request) -> T {
        self.send(&encoded(&request)).await;
        self.response().await
    }

    async fn value<T: DeserializeOwned>(&mut self) -> T {
        soon(self.read(|decoder| decoder.value().unwrap())).await.expect("the server closed the connection")
    }
}

pub(crate) fn encoded(request: &Request) -> Vec<u8> {
    let mut bytes = Vec::new();
    request.encode(&mut bytes).unwrap();
    bytes
}

pub(crate) fn voter(id: &str) -> Server {
    Server { id: id.to_owned(), address: id.to_owned(), voter: true }
}

pub(crate) fn founders() -> Configuration {
    Configuration { servers: [OURS, "a", "b"].map(voter).into() }
}

/// Commands whose content is `TERM/INDEX`.
pub(crate) fn commands(term: u64, indexes: RangeInclusive<u64>) -> Vec<Entry> {
    indexes.map(|index| Entry { index, term, data: format!("{term}/{index}").into(), ..Entry::default() }).collect()
}

/// A leader's first entry.
pub(crate) fn noop(term: u64, index: u64) -> Entry {
    Entry { index, term, kind: Entry::NOOP, ..Entry::default() }
}

/// The founders' configuration in term 1, then commands of term 2 up to `last`.
pub(crate) fn log(last: u64) -> Vec<Entry> {
    let first = Entry { index: 1, term: 1, kind: Entry::CONFIGURATION, data: founders().encode(), ..Entry::default() };
    [vec![first], commands(2, 2..=last)].concat()
}

/// Request of the leader `a`. `previous` is a term and an index.
pub(crate) fn append(term: u64, previous: (u64, u64), entries: Vec<Entry>, commit: u64) -> AppendEntriesRequest {
    let (prev_log_term, prev_log_entry) = previous;
    AppendEntriesRequest { prev_log_term, prev_log_entry, entries, leader_commit_index: commit, ..heartbeat(term) }
}

pub(crate) fn heartbeat(term: u64) -> AppendEntriesRequest {
    AppendEntriesRequest { header: Header::new("a", "a"), term, ..AppendEntriesRequest::default() }
}

/// Request of a candidate that has the log up to `last` of term 2.
pub(crate) fn candidacy(id: &str, term: u64, last: u64) -> VoteRequest {
    VoteRequest { header: Header::new(id, id), term, last_log_term: 2, last_log_index: last, ..VoteRequest::default() }
}

/// Bytes of a snapshot from `a` in term 2 with the entries up to `last`, after a change of its request.
pub(crate) fn snapshot(last: u64, content: &[u8], change: impl FnOnce(&mut InstallSnapshotRequest)) -> Vec<u8> {
    let mut request = InstallSnapshotRequest {
        header: Header::new("a", "a"),
        snapshot_version: 1,
        term: 2,
        last_log_term: 2,
        last_log_index: last,
        configuration: founders().encode(),
        configuration_index: 1,
        size: content.len() as i64,
        ..InstallSnapshotRequest::default()
    };
    change(&mut request);
    [&encoded(&Request::InstallSnapshot(request)), content].concat()
}
