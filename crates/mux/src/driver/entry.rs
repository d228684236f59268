//! Facts about one live connection.
use std::{
    net::SocketAddr,
    sync::{
        OnceLock,
        atomic::{
            AtomicBool, AtomicU8, AtomicU64,
            Ordering::{Relaxed, SeqCst},
        },
    },
    time::Instant,
};

use parking_lot::Mutex;
#[cfg(feature = "tls")]
use proconsul_tls::{Incoming, internal::VerifiedPeer};
use tokio::task::AbortHandle;

use super::{PeerCertificate, own::OWN_ROW};
use crate::{
    Row,
    routes::{ROW_COUNT, rows},
};

/// Longest note that is kept for a connection, in bytes.
pub const NOTE_BYTES_MAX: usize = 256;

/// Label of a connection whose route is not known yet.
pub const DETECTING: &str = "detecting";

/// Index that stands for no row.
const NO_ROW: u8 = u8::MAX;

/// A connection of the port: its peer, route and byte counts. The registry holds the entries of live connections; an entry lasts
/// as long as it is referenced.
#[derive(Debug)]
pub struct Entry {
    id: u64,
    peer: SocketAddr,
    since: Instant,
    row: AtomicU8,
    tls: OnceLock<Box<Handshaken>>,
    read: AtomicU64,
    written: AtomicU64,
    task: OnceLock<AbortHandle>,
    killed: AtomicBool,
    is_displaced: AtomicBool,
    is_distrusted: AtomicBool,
    note: Mutex<Option<Box<str>>>,
}

/// Result of a TLS handshake.
#[derive(Clone, Debug)]
pub struct TlsFacts {
    /// `1.2` or `1.3`.
    pub version: &'static str,
    /// ALPN name, if one was agreed on.
    pub alpn: Option<&'static str>,
    /// Server name that the client asked for, at most as long as a DNS name.
    pub sni: Option<Box<str>>,
    /// True if an earlier session was resumed.
    pub resumed: bool,
    /// The client's certificate, if it sent one that can be parsed.
    pub certificate: Option<PeerCertificate>,
}

/// A finished handshake, with all that is needed to verify its client again.
#[derive(Debug)]
pub(super) struct Handshaken {
    pub(super) facts: TlsFacts,
    /// The kind of handshake whose policy has applied.
    #[cfg(feature = "tls")]
    pub(super) policy: Incoming,
    #[cfg(feature = "tls")]
    pub(super) client: VerifiedPeer,
}

impl Entry {
    pub(super) fn new(id: u64, peer: SocketAddr, since: Instant) -> Self {
        Self {
            id,
            peer,
            since,
            row: AtomicU8::new(NO_ROW),
            tls: OnceLock::new(),
            read: AtomicU64::new(0),
            written: AtomicU64::new(0),
            task: OnceLock::new(),
            killed: AtomicBool::new(false),
            is_displaced: AtomicBool::new(false),
            is_distrusted: AtomicBool::new(false),
            note: Mutex::new(None),
        }
    }

    /// Returns the connection's number, unique within this process.
    pub fn id(&self) -> u64 {
        self.id
    }

    /// Returns the peer's address.
    pub fn peer(&self) -> SocketAddr {
        self.peer
    }

    /// Returns the time when the connection was accepted.
    pub fn since(&self) -> Instant {
        self.since
    }

    /// Returns the row of the connection's route; `None` until it is known.
    pub fn row(&self) -> Option<&'static Row> {
        rows().chain([&OWN_ROW]).nth(usize::from(self.row.load(SeqCst)))
    }

    /// Returns the label of the connection's route, or [`DETECTING`].
    pub fn label(&self) -> &'static str {
        self.row().map_or(DETECTING, |row| row.label)
    }

    /// Returns the result of the connection's TLS handshake, if it had one.
    pub fn tls(&self) -> Option<&TlsFacts> {
        self.tls.get().map(|handshaken| &handshaken.facts)
    }

    /// Returns the bytes that the handler read, without TLS overhead.
    pub fn bytes_in(&self) -> u64 {
        self.read.load(Relaxed)
    }

    /// Returns the bytes that the handler wrote, without TLS overhead.
    pub fn bytes_out(&self) -> u64 {
        self.written.load(Relaxed)
    }

    /// Sets the note that is kept and logged with the reason when the connection ends. A later note replaces it. It is cut to
    /// [`NOTE_BYTES_MAX`].
    pub fn note(&self, text: impl Into<String>) {
        let mut text = text.into();
        let end = (0..=NOTE_BYTES_MAX.min(text.len())).rev().find(|at| text.is_char_boundary(*at));
        text.truncate(end.unwrap_or(0));
        *self.note.lock() = Some(text.into_boxed_str());
    }

    pub(super) fn take_note(&self) -> Option<Box<str>> {
        self.note.lock().take()
    }

    pub(super) fn set_row(&self, row: &'static Row) -> usize {
        let index = rows().position(|one| one == row).unwrap_or(ROW_COUNT);
        // The table has fewer rows than a byte has values; a test checks that.
        self.row.store(u8::try_from(index).unwrap_or(NO_ROW), SeqCst);
        index
    }

    #[cfg(feature = "tls")]
    pub(super) fn set_tls(&self, handshaken: Handshaken) {
        // A connection has one handshake.
        let _again = self.tls.set(Box::new(handshaken));
    }

    /// Adds to the bytes read. Only the connection's own task calls this, so load and store need not be one operation.
    pub(super) fn count_read(&self, bytes: usize) {
        self.read.store(self.read.load(Relaxed) + bytes as u64, Relaxed);
    }

    pub(super) fn count_written(&self, bytes: usize) {
        self.written.store(self.written.load(Relaxed) + bytes as u64, Relaxed);
    }

    pub(super) fn set_task(&self, task: AbortHandle) {
        let _once = self.task.set(task);
        // A kill before this point had no task to abort.
        if self.is_killed() {
            self.kill();
        }
    }

    pub(super) fn kill(&self) {
        self.killed.store(true, SeqCst);
        if let Some(task) = self.task.get() {
            task.abort();
        }
    }

    /// Closes a silent connection, to make room for another.
    pub(super) fn displace(&self) {
        self.set_displaced(true);
        self.kill();
    }

    /// Sets whether the connection is being closed to make room for another.
    pub(super) fn set_displaced(&self, is_displaced: bool) {
        self.is_displaced.store(is_displaced, SeqCst);
    }

    pub(super) fn is_displaced(&self) -> bool {
        self.is_displaced.load(SeqCst)
    }

    pub(super) fn is_killed(&self) -> bool {
        self.killed.load(SeqCst)
    }
}

/// The methods of an [`Entry`] for verifying its client again.
pub trait EntryExt {
    /// Returns the client of the connection's TLS handshake, and the kind of handshake whose policy has accepted it.
    #[cfg(feature = "tls")]
    fn verified_client(&self) -> Option<(Incoming, &VerifiedPeer)>;

    /// Records that a new handshake would refuse the client.
    fn distrust(&self);

    /// Returns true after [`distrust`](Self::distrust).
    fn is_distrusted(&self) -> bool;
}

impl EntryExt for Entry {
    #[cfg(feature = "tls")]
    fn verified_client(&self) -> Option<(Incoming, &VerifiedPeer)> {
        self.tls.get().map(|handshaken| (handshaken.policy, &handshaken.client))
    }

    fn distrust(&self) {
        self.is_distrusted.store(true, SeqCst);
    }

    fn is_distrusted(&self) -> bool {
        self.is_distrusted.load(SeqCst)
    }
}
