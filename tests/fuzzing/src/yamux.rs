//! Input of a yamux session.
use std::time::{Duration, Instant};

use proconsul_yamux::{Config, Event, Session, SessionError, Side, StreamKey};

use super::pieces::pieces;

/// Configuration with small bounds, so that a short input reaches them.
fn config() -> Config {
    Config { streams_max: 8, accept_backlog: 4, backlog_bytes_max: BACKLOG_BYTES, ..Config::default() }
}

const BACKLOG_BYTES: usize = 64 * 1024;

/// Maximum output bytes for a byte of input. A SYN with FIN is acknowledged and finished: two frames of 12 bytes for one.
const OUTPUT_PER_INPUT: usize = 2;

/// Bytes of a go-away frame.
const GO_AWAY_BYTES: usize = 12;

/// Input: the side with the number of streams to open, the seed of the split, then the bytes.
pub fn yamux(data: &[u8]) {
    let [facts, seed, bytes @ ..] = data else { return };
    let side = if facts & 1 == 0 { Side::Server } else { Side::Client };
    let opened = usize::from(facts >> 1) % 4;
    let whole = run(side, opened, std::iter::once(bytes));
    let cut = run(side, opened, pieces(*seed, bytes));
    assert_eq!(whole, cut, "where a read ends matters");
    assert!(
        whole.output.len() <= OUTPUT_PER_INPUT * bytes.len() + GO_AWAY_BYTES + 12 * opened,
        "{} bytes",
        whole.output.len()
    );
    run_with_embedder(side, opened, pieces(*seed, bytes));
}

/// Events, output and final state of a session.
#[derive(Debug, Default, PartialEq)]
struct Trace {
    events: Vec<OwnedEvent>,
    output: Vec<u8>,
    over: Option<SessionError>,
    streams: usize,
}

/// Owned copy of an event. Consecutive data events of a stream are merged.
#[derive(Debug, PartialEq)]
enum OwnedEvent {
    /// Stream, its data, and true if more data of the last frame follows.
    Data(StreamKey, Vec<u8>, bool),
    Other(StreamKey, &'static str),
    Session(&'static str, u32),
}

/// Feeds a session that finishes each stream that its peer finishes, and records its events and output.
fn run<'d>(side: Side, opened: usize, chunks: impl Iterator<Item = &'d [u8]>) -> Trace {
    let now = Instant::now();
    let mut session = Session::<u32>::new(side, config(), now);
    let mut trace = Trace::default();
    for _ in 0..opened {
        let _full = session.open(now, 0);
    }
    for mut chunk in chunks {
        loop {
            let happened = match session.receive(&mut chunk, now) {
                Ok(None) => break,
                Ok(Some(event)) => event,
                Err(error) => {
                    trace.over = Some(error);
                    break;
                }
            };
            let (finish, release) = match happened {
                Event::Finished(key) => (Some(key), None),
                Event::Reset(key) => (None, Some(key)),
                _ => (None, None),
            };
            trace.note(happened);
            if let Some(key) = finish {
                session.finish(key);
            }
            if let Some(key) = release {
                session.release(key);
            }
        }
        assert_eq!(trace.over, session.over());
        if trace.over.is_some() {
            break;
        }
        assert!(chunk.is_empty(), "input is left and no event");
        assert!(session.streams() <= 8, "{} streams", session.streams());
    }
    trace.streams = session.streams();
    trace.output = std::mem::take(session.output_mut());
    trace
}

impl Trace {
    fn note(&mut self, event: Event<'_>) {
        let happened = match event {
            Event::Data { stream, bytes, more } => {
                if let Some(OwnedEvent::Data(last, so_far, goes_on)) = self.events.last_mut()
                    && *last == stream
                {
                    so_far.extend_from_slice(bytes);
                    *goes_on = more;
                    return;
                }
                OwnedEvent::Data(stream, bytes.to_vec(), more)
            }
            Event::Opened(key) => OwnedEvent::Other(key, "opened"),
            Event::Acked(key) => OwnedEvent::Other(key, "acked"),
            Event::Writable(key) => OwnedEvent::Other(key, "writable"),
            Event::Finished(key) => OwnedEvent::Other(key, "finished"),
            Event::Reset(key) => OwnedEvent::Other(key, "reset"),
            Event::GoAway(code) => OwnedEvent::Session("go away", code.to_wire()),
            Event::Pong { id, .. } => OwnedEvent::Session("pong", id.0),
        };
        self.events.push(happened);
    }
}

/// Feeds a session whose embedder echoes data, acts on streams by itself, and lets time pass. Checks the bounds on streams and backlog.
fn run_with_embedder<'d>(side: Side, opened: usize, chunks: impl Iterator<Item = &'d [u8]>) {
    let mut now = Instant::now();
    let mut session = Session::<u32>::new(side, config(), now);
    let mut keys: Vec<StreamKey> = (0..opened).filter_map(|_| session.open(now, 0).ok()).collect();
    for (number, mut chunk) in chunks.enumerate() {
        while let Ok(Some(event)) = session.receive(&mut chunk, now) {
            match event {
                Event::Data { stream, bytes, .. } => {
                    let length = bytes.len();
                    session.write(stream, bytes);
                    session.consumed(stream, length);
                }
                Event::Opened(key) => keys.push(key),
                Event::Finished(key) => session.finish(key),
                Event::Reset(key) => {
                    session.release(key);
                }
                Event::Acked(_) | Event::Writable(_) | Event::GoAway(_) | Event::Pong { .. } => {}
            }
        }
        if let Some(key) = keys.get(number % keys.len().max(1)).copied() {
            match number % 5 {
                0 => {
                    session.write(key, &[7; 4096]);
                }
                1 => session.finish(key),
                2 => session.reset(key),
                3 => session.consumed(key, 100_000),
                _ => {
                    session.ping(now);
                }
            }
        }
        now += Duration::from_secs(3);
        let _over = session.handle_timeout(now);
        assert!(session.streams() <= 8, "{} streams", session.streams());
        // The bound is checked before a write is added, so one chunk may exceed it.
        assert!(session.backlog_bytes_total() <= BACKLOG_BYTES + 4096 + 64, "{} bytes", session.backlog_bytes_total());
        session.output_mut().clear();
    }
}
