//! Limits large responses, so that they do not delay small calls.
//!
//! The size of a response is not known before its handler has run. So a connection remembers which methods have had a
//! large response, and expects their next responses to be large too.
use std::collections::HashSet;

/// Size above which an answer is large: the initial window of a stream.
pub(super) const LARGE_ANSWER_BYTES: usize = proconsul_yamux::INITIAL_WINDOW_BYTES as usize;

/// Bytes of large answers in one turn after which further ones wait for the next turn. Other calls of the connection, and other
/// connections of the thread, go on in between.
pub(crate) const LARGE_BYTES_PER_TURN: usize = 1024 * 1024;

/// Large answers of one connection: the methods that give them, and the bytes in this turn.
#[derive(Debug, Default)]
pub(super) struct LargeAnswers {
    /// Rows of the methods that have given a large answer on this connection: at most as many as there are methods.
    #[expect(clippy::box_collection, reason = "most connections have none, and an idle one is to be small")]
    methods: Option<Box<HashSet<u16, foldhash::fast::RandomState>>>,
    /// Bytes of large answers in this turn.
    in_turn: usize,
}

impl LargeAnswers {
    /// Resets the count of bytes at the start of a turn.
    pub(super) fn begin_turn(&mut self) {
        self.in_turn = 0;
    }

    /// Returns true if `method` has given a large answer before.
    #[inline]
    pub(super) fn is_large(&self, method: u16) -> bool {
        self.methods.as_ref().is_some_and(|methods| methods.contains(&method))
    }

    /// Returns the bytes of large answers in this turn.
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
