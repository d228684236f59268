//! Limits large responses, so that they do not delay small calls.
//!
//! The size of a response is not known before its handler has run. So a connection remembers which methods have had a
//! large response, and expects their next responses to be large too.
use std::collections::HashSet;

/// A response counts as large if it exceeds this size, which is the initial flow-control window of a stream.
pub(super) const LARGE_ANSWER_BYTES: usize = proconsul_yamux::INITIAL_WINDOW_BYTES as usize;

/// Once one poll of a connection has produced this many bytes of large responses, further calls that may have large responses wait for the
/// next poll. Other calls and other connections run in between.
pub(crate) const LARGE_BYTES_PER_TURN: usize = 1024 * 1024;

/// Tracks which methods have had large responses on one connection, and how many bytes of large responses the current poll has produced.
#[derive(Debug, Default)]
pub(super) struct LargeAnswers {
    /// The indexes of the methods that have had a large response on this connection. The size of the method table limits this set.
    #[expect(clippy::box_collection, reason = "most connections have none, and an idle one is to be small")]
    methods: Option<Box<HashSet<u16, foldhash::fast::RandomState>>>,
    /// The bytes of large responses that the current poll of the connection has produced.
    in_turn: usize,
}

impl LargeAnswers {
    /// Resets the byte count at the start of each poll of the connection.
    pub(super) fn begin_turn(&mut self) {
        self.in_turn = 0;
    }

    /// Returns true if `method` has given a large answer before.
    #[inline]
    pub(super) fn is_large(&self, method: u16) -> bool {
        self.methods.as_ref().is_some_and(|methods| methods.contains(&method))
    }

    /// Returns the bytes of large responses that the current poll of the connection has produced.
    pub(super) fn in_turn(&self) -> usize {
        self.in_turn
    }

    /// Records that a call of `method` was answered with `bytes` bytes.
    #[inline]
    pub(super) fn answered(&mut self, method: u16, bytes: usize) {
        if bytes > LARGE_ANSWER_BYTES {
            self.in_turn += bytes;
            self.methods.get_or_insert_default().insert(method);
        }
    }
}
