//! Requests and replies of other servers.
use proconsul_raft::{
    Configuration, Entry,
    wire::{
        AppendEntriesRequest, AppendEntriesResponse, COUNTER_MAX, Decoder, Header, InstallSnapshotRequest, Request,
        VoteRequest, WireError, encode_reply,
    },
};

use super::{super::pieces::pieces, sample_log};

/// Input: the seed of the split, then one direction of a connection. It is read as requests, and as replies.
///
/// Messages and failure do not depend on the split. A valid request has entries without a gap, and stays valid when it is passed on.
pub fn raft_wire(data: &[u8]) {
    let Some((seed, bytes)) = data.split_first() else { return };
    let whole = requests([bytes]);
    assert_eq!(whole, requests(pieces(*seed, bytes)), "where a read ends matters");
    assert_eq!(replies([bytes]), replies(pieces(*seed, bytes)), "where a read ends matters");
    for request in whole.0.iter().filter(|request| request.validate().is_ok()) {
        let sent = encoded(request);
        let (again, _) = requests([&sent[..]]);
        assert_eq!((encoded(&again[0]), again[0].validate()), (sent, Ok(())));
        let Request::AppendEntries(request) = request else { continue };
        for (entry, index) in request.entries.iter().zip(request.prev_log_entry + 1..) {
            assert!(entry.index == index && index <= COUNTER_MAX && entry.term <= request.term);
            assert!(entry.kind != Entry::CONFIGURATION || Configuration::decode(&entry.data).is_ok());
        }
    }
}

/// Messages of a stream, and true if an error ended it.
type Decoded<T> = (Vec<T>, bool);

fn decode<'b, T>(
    pieces: impl IntoIterator<Item = &'b [u8]>,
    mut next: impl FnMut(&mut Decoder) -> Result<Option<T>, WireError>,
) -> Decoded<T> {
    let (mut decoder, mut messages) = (Decoder::default(), Vec::new());
    for piece in pieces {
        decoder.push(piece);
        while let Some(message) = next(&mut decoder).transpose() {
            let Ok(message) = message else { return (messages, true) };
            messages.push(message);
        }
    }
    (messages, false)
}

fn requests<'b>(pieces: impl IntoIterator<Item = &'b [u8]>) -> Decoded<Request> {
    let mut snapshot_bytes = 0;
    decode(pieces, |decoder| {
        if snapshot_bytes > 0 {
            snapshot_bytes -= decoder.raw(snapshot_bytes).len();
        }
        let request = decoder.request()?;
        if let Some(Request::InstallSnapshot(request)) = &request {
            snapshot_bytes = usize::try_from(request.size).unwrap_or_default();
        }
        Ok(request)
    })
}

fn replies<'b>(pieces: impl IntoIterator<Item = &'b [u8]>) -> Decoded<(String, AppendEntriesResponse)> {
    let mut error = None;
    decode(pieces, |decoder| {
        if error.is_none() {
            let Some(text) = decoder.value()? else { return Ok(None) };
            error = Some(text);
        }
        Ok(decoder.value()?.and_then(|response| Some((error.take()?, response))))
    })
}

fn encoded(request: &Request) -> Vec<u8> {
    let mut bytes = Vec::new();
    request.encode(&mut bytes).expect("it is short");
    bytes
}

pub(super) fn seeds() -> Vec<(&'static str, Vec<u8>)> {
    let (log, header) = (sample_log(), || Header::new("a", "a:8300"));
    let append = |previous, entries: &[Entry]| {
        let heartbeat = AppendEntriesRequest { header: header(), term: 3, ..Default::default() };
        let entries = entries.to_vec();
        encoded(&Request::AppendEntries(AppendEntriesRequest {
            prev_log_entry: previous,
            prev_log_term: previous,
            entries,
            ..heartbeat
        }))
    };
    let vote = VoteRequest { header: header(), term: 4, last_log_index: 4, last_log_term: 3, ..Default::default() };
    let snapshot = InstallSnapshotRequest {
        header: header(),
        snapshot_version: 1,
        term: 3,
        last_log_index: 4,
        last_log_term: 3,
        configuration: log[0].data.clone(),
        size: 5,
        ..Default::default()
    };
    let reply = |error: &str| {
        let response =
            AppendEntriesResponse { header: header(), term: 3, success: error.is_empty(), ..Default::default() };
        let mut bytes = Vec::new();
        encode_reply(&mut bytes, error, &response).expect("it is short");
        bytes
    };
    let timeout_now = encoded(&Request::TimeoutNow(header()));
    let seeds = [
        ("heartbeat", append(0, &[])),
        ("configuration", append(0, &log[..1])),
        ("entries", append(2, &log[2..])),
        ("gap", append(1, &log[3..])),
        ("pre-vote", encoded(&Request::PreVote(vote.clone()))),
        ("vote", encoded(&Request::Vote(vote))),
        ("snapshot", [&encoded(&Request::InstallSnapshot(snapshot))[..], b"state", &timeout_now].concat()),
        ("timeout-now", timeout_now),
        ("replies", [reply(""), reply("short read")].concat()),
        ("huge-list", b"\x00\x81\xa7Entries\xdd\xff\xff\xff\xff\x80".to_vec()),
    ];
    seeds.into_iter().zip(0..).map(|((name, bytes), split)| (name, [vec![split], bytes].concat())).collect()
}
