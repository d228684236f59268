//! Defines the record that the connection registry keeps for each open connection: its peer, protocol, TLS details and byte counts.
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

/// Maximum length in bytes of the text that [`Entry::note`] stores for a connection.
pub const NOTE_BYTES_MAX: usize = 256;

/// The label that logs and listings show in place of a protocol's name while a connection's protocol has not been detected yet.
pub const DETECTING: &str = "detecting";

/// The sentinel that a connection's entry stores in place of its protocol's table index while the protocol has not been detected yet.
const NO_ROW: u8 = u8::MAX;

/// The record of one connection: its peer, route and byte counts.
///
/// The registry lists an entry only while the connection is open. An `Arc` of the entry remains usable after that.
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

/// The result of a TLS handshake, with what is needed to verify the client again after the TLS settings are reloaded.
#[derive(Debug)]
pub(super) struct Handshaken {
    pub(super) facts: TlsFacts,
    /// Identifies the client-certificate policy under which the handshake was accepted.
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

    /// Returns the connection's id, which is unique within its registry.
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

    /// Returns the route table's row for the connection's protocol, or `None` while the protocol has not been detected.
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

    /// Attaches a text to the connection. When the connection ends, the text is logged and recorded as the detail of the close reason.
    ///
    /// The text replaces any earlier note, and is truncated to [`NOTE_BYTES_MAX`].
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
        // The index always fits in a `u8`, because the route table is small. A test checks that.
        self.row.store(u8::try_from(index).unwrap_or(NO_ROW), SeqCst);
        index
    }

    #[cfg(feature = "tls")]
    pub(super) fn set_tls(&self, handshaken: Handshaken) {
        // A connection has only one handshake, so this `set` cannot fail.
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
        // If `kill` was called before the task's handle was stored, it had nothing to abort. Abort the task here instead.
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

    /// Evicts this connection, which has sent no request, to make room for a new connection.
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

/// The methods of [`Entry`] that are used to verify a client again after the TLS settings are reloaded.
pub trait EntryExt {
    /// Returns the client-certificate policy under which the TLS handshake was accepted, and what that handshake verified. Returns
    /// `None` for a plaintext connection.
    #[cfg(feature = "tls")]
    fn verified_client(&self) -> Option<(Incoming, &VerifiedPeer)>;

    /// Records that the current TLS settings would reject this client if it connected again.
    fn distrust(&self);

    /// Returns true if the client has been marked, with [`distrust`](Self::distrust), as one that the reloaded TLS settings would reject.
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
