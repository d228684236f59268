//! The state machine of a watch, which repeats a blocking query (a long poll). It decides whether a reply is a change, which index the next
//! query waits on, and how long to back off.
//!
//! It does no I/O: the caller passes in the times and the random numbers.
use std::time::Duration;

use proconsul_structs::query::QueryMeta;

use crate::Backoff;

/// A blocking query that returns unchanged data sooner than this counts as not having blocked. After several such replies in a row the
/// watch backs off, to avoid a busy loop.
const IMMEDIATE_ANSWER_MAX: Duration = Duration::from_millis(200);

/// Whether the reply to a blocking query is a change that the watch should report.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AnswerKind {
    /// The reply's content has changed. If the watch has the option `every_index`, a changed index counts too.
    News,
    /// The content is the same as in the previous reply.
    Nothing,
}

/// The state of a watch between its queries.
///
/// It follows Consul's rules for blocking queries. Each query blocks on the index of the previous reply. The index is
/// reset to 0 after an error, and when it goes backwards because the servers were restored from a backup or the new
/// server lags. An index of 0 in a reply is treated as 1, because a query with index 0 would never block.
#[derive(Clone, Debug)]
pub struct Watching {
    backoff: Backoff,
    /// The index on which the next query blocks. With 0, it does not block.
    index: u64,
    /// The index of the latest reply, and the hash of the latest content that a server has sent.
    seen: Option<Seen>,
    every_index: bool,
    /// The number of errors since the last reply.
    failures: u32,
    /// The number of consecutive blocking queries that returned at once with unchanged data. The watch backs off if this grows.
    quick: u32,
    /// The longest time for which a server should block each query. An unchanged reply that comes sooner may mean that the server has
    /// restored a snapshot. See [`with_wait`](Self::with_wait).
    wait: Duration,
    recheck: Recheck,
}

/// The progress of the extra non-blocking query that a watch makes when a blocking query returns early with unchanged data, which may mean
/// that a snapshot was restored. See [`Watching::with_wait`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Recheck {
    None,
    Due,
    Done,
}

#[derive(Clone, Copy, Debug)]
struct Seen {
    index: u64,
    content: u64,
}

impl Watching {
    /// Creates the state of a new watch. With `every_index`, a reply with the same content but a new index counts as a
    /// change.
    pub fn new(backoff: Backoff, every_index: bool) -> Self {
        Self {
            backoff,
            index: 0,
            seen: None,
            every_index,
            failures: 0,
            quick: 0,
            wait: Duration::ZERO,
            recheck: Recheck::None,
        }
    }

    /// Sets the wait time of the queries, which the watch needs to detect the restore of a snapshot.
    ///
    /// When Consul restores a snapshot, it ends each blocking query early with the result from before the restore. The
    /// restored data has a lower index, so the next query would block and miss it. Therefore, if an unchanged reply
    /// arrives before the wait time is over, the next query uses index 0.
    #[must_use]
    pub fn with_wait(self, wait: Duration) -> Self {
        Self { wait, ..self }
    }

    /// Returns the `min_query_index` for the next query.
    ///
    /// It is 0, so that the server replies at once, at the start, after an error, and after the index has gone
    /// backwards.
    pub fn index(&self) -> u64 {
        self.index
    }

    /// Records the reply to the latest query, which was sent with [`index`](Self::index) and took `took`.
    ///
    /// `content` is a hash of the reply without its `QueryMeta`. It is ignored if the server has marked the reply as
    /// not modified.
    pub fn answered(&mut self, meta: &QueryMeta, content: u64, took: Duration) -> AnswerKind {
        let index = meta.index.max(1);
        self.failures = 0;
        let went_backwards = self.seen.is_some_and(|seen| index < seen.index);
        let is_unchanged = self.seen.is_some_and(|seen| meta.not_modified || seen.content == content);
        self.recheck = match self.recheck {
            Recheck::Due => Recheck::Done,
            _ if self.index > 0 && is_unchanged && took < self.wait => Recheck::Due,
            _ => Recheck::None,
        };
        self.index = if went_backwards || self.recheck == Recheck::Due { 0 } else { index };
        let heard = match &mut self.seen {
            // The server omits the content only if the query's index showed that we already have it.
            Some(seen) if meta.not_modified => {
                seen.index = index;
                AnswerKind::Nothing
            }
            Some(seen) if seen.content == content => {
                let moved = std::mem::replace(&mut seen.index, index) != index;
                if moved && self.every_index { AnswerKind::News } else { AnswerKind::Nothing }
            }
            seen => {
                *seen = Some(Seen { index, content });
                AnswerKind::News
            }
        };
        self.quick = match heard {
            AnswerKind::Nothing if self.recheck == Recheck::Done => self.quick,
            AnswerKind::Nothing if took < IMMEDIATE_ANSWER_MAX => self.quick.saturating_add(1),
            _ => 0,
        };
        heard
    }

    /// Records that the latest query has failed. The next query does not block, so that missed changes are seen at
    /// once.
    pub fn failed(&mut self) {
        self.failures = self.failures.saturating_add(1);
        (self.index, self.recheck) = (0, Recheck::None);
    }

    /// Returns the time to wait before the next query.
    ///
    /// One immediate reply without a change is normal: it follows an index that went backwards, or a change to
    /// something outside the result. The backoff starts with the second such reply in a row.
    pub fn pause(&self, random: u64) -> Duration {
        if self.recheck == Recheck::Done {
            return Duration::ZERO;
        }
        self.backoff.pause(self.failures.max(self.quick.saturating_sub(1)), random)
    }
}

#[cfg(test)]
mod tests {
    use super::{
        AnswerKind::{News, Nothing},
        *,
    };

    const BACKOFF: Backoff = Backoff { first: Duration::from_secs(1), most: Duration::from_secs(60) };
    const LONG: Duration = Duration::from_secs(30);

    fn meta(index: u64) -> QueryMeta {
        QueryMeta { index, ..QueryMeta::default() }
    }

    /// Feeds replies of the form (index, content) to a watch, and checks the kind of each and the index of the next
    /// query.
    fn check(every_index: bool, turns: &[((u64, u64), AnswerKind, u64)]) {
        let mut watching = Watching::new(BACKOFF, every_index);
        assert_eq!(watching.index(), 0, "the first answer comes at once");
        for (turn, ((index, content), heard, next)) in turns.iter().enumerate() {
            assert_eq!(watching.answered(&meta(*index), *content, LONG), *heard, "turn {turn}");
            assert_eq!(watching.index(), *next, "turn {turn}");
            assert_eq!(watching.pause(0), Duration::ZERO, "turn {turn}");
        }
    }

    #[test]
    fn changed_content_is_news_and_its_index_is_waited_for() {
        check(false, &[((5, 1), News, 5), ((8, 2), News, 8), ((9, 1), News, 9)]);
    }

    #[test]
    fn the_end_of_a_wait_is_no_news() {
        check(false, &[((5, 1), News, 5), ((5, 1), Nothing, 5)]);
    }

    #[test]
    fn a_state_that_was_restored_to_the_same_index_is_news() {
        check(false, &[((5, 1), News, 5), ((5, 2), News, 5), ((5, 2), Nothing, 5)]);
    }

    #[test]
    fn an_index_that_moved_for_others_is_no_news_unless_asked_for() {
        check(false, &[((5, 1), News, 5), ((8, 1), Nothing, 8), ((9, 2), News, 9)]);
        check(true, &[((5, 1), News, 5), ((8, 1), News, 8), ((8, 1), Nothing, 8)]);
    }

    #[test]
    fn an_index_that_goes_backwards_is_forgotten() {
        // The reply itself counts as a change if its content differs, and the next query does not block.
        check(false, &[((50, 1), News, 50), ((3, 2), News, 0), ((3, 2), Nothing, 3), ((4, 1), News, 4)]);
        check(false, &[((50, 1), News, 50), ((3, 1), Nothing, 0), ((3, 1), Nothing, 3)]);
        // The index has advanced again between the two queries.
        check(false, &[((50, 1), News, 50), ((3, 2), News, 0), ((4, 3), News, 4)]);
    }

    #[test]
    fn an_index_of_zero_is_one() {
        check(false, &[((0, 1), News, 1), ((0, 1), Nothing, 1), ((7, 2), News, 7), ((0, 1), News, 0)]);
    }

    #[test]
    fn content_that_is_left_out_is_what_was_seen() {
        let mut watching = Watching::new(BACKOFF, false);
        assert_eq!(watching.answered(&meta(5), 1, LONG), News);
        let unmodified = QueryMeta { not_modified: true, ..meta(5) };
        assert_eq!(watching.answered(&unmodified, 0, LONG), Nothing);
        assert_eq!(watching.answered(&meta(6), 1, LONG), Nothing, "the content of before");
        assert_eq!(watching.answered(&meta(7), 0, LONG), News, "a content that is left out is not kept");
    }

    #[test]
    fn after_an_error_the_question_does_not_wait_and_only_news_are_news() {
        let mut watching = Watching::new(BACKOFF, false);
        watching.answered(&meta(5), 1, LONG);
        watching.failed();
        assert_eq!(watching.index(), 0);
        assert_eq!(watching.answered(&meta(5), 1, LONG), Nothing);
        watching.failed();
        assert_eq!(watching.answered(&meta(5), 2, LONG), News, "restored to the same index with other content");
    }

    #[test]
    fn errors_are_followed_by_pauses_that_grow_until_an_answer() {
        let mut watching = Watching::new(BACKOFF, false);
        let pauses: Vec<u64> = (0..4)
            .map(|_| {
                watching.failed();
                watching.pause(0).as_secs()
            })
            .collect();
        assert_eq!(pauses, [1, 2, 4, 8]);
        watching.answered(&meta(1), 1, LONG);
        assert_eq!(watching.pause(0), Duration::ZERO);
    }

    #[test]
    fn a_server_that_does_not_wait_is_not_asked_in_a_circle() {
        let mut watching = Watching::new(BACKOFF, false);
        watching.answered(&meta(5), 1, Duration::ZERO);
        let pauses: Vec<u64> = (0..4)
            .map(|_| {
                assert_eq!(watching.answered(&meta(5), 1, Duration::ZERO), Nothing);
                watching.pause(0).as_secs()
            })
            .collect();
        assert_eq!(pauses, [0, 1, 2, 4], "the first one may be by chance");
        watching.answered(&meta(6), 2, Duration::ZERO);
        assert_eq!(watching.pause(0), Duration::ZERO, "news");
    }
}
