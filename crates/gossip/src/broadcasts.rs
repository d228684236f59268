//! The queue of messages to gossip, each a limited number of times. It follows memberlist's `TransmitLimitedQueue`.
use std::{cmp::Reverse, collections::BTreeMap, sync::Arc};

use bytes::Bytes;
use foldhash::{HashMap, HashMapExt};

/// Sort key of the queue: messages that were sent less often come first, then longer ones, then newer ones.
type QueueKey = (u32, Reverse<usize>, Reverse<u64>);

/// Number of entries for which the map `by_subject` always retains capacity when it is shrunk after a burst of messages.
const SUBJECTS_KEPT: usize = 8;

/// An id that a caller attaches to a message, to learn when the message has left the queue.
pub(crate) type Ticket = u64;

#[derive(Debug)]
struct Queued {
    message: Bytes,
    /// What the message is about, such as a member's name. A later message with the same subject replaces this message in the queue.
    subject: Option<Arc<str>>,
    ticket: Option<Ticket>,
}

/// Messages to gossip, each until it was sent often enough for the size of the pool.
#[derive(Debug, Default)]
pub(crate) struct Broadcasts {
    queue: BTreeMap<QueueKey, Queued>,
    by_subject: HashMap<Arc<str>, QueueKey>,
    queued: u64,
    finished: Vec<Ticket>,
}

/// Number of times that each message is sent in a pool of `members`.
pub(crate) fn retransmit_limit(multiplier: u32, members: usize) -> u32 {
    multiplier * members.checked_ilog10().map_or(0, |exponent| exponent + 1)
}

impl Broadcasts {
    pub(crate) fn new() -> Self {
        Self { by_subject: HashMap::new(), ..Self::default() }
    }

    pub(crate) fn len(&self) -> usize {
        self.queue.len()
    }

    /// Returns true if a message with this subject is queued.
    pub(crate) fn has_subject(&self, subject: &str) -> bool {
        self.by_subject.contains_key(subject)
    }

    /// Queues a message. It replaces any queued message with the same subject, which is outdated now.
    pub(crate) fn push(&mut self, subject: Option<Arc<str>>, message: Bytes, ticket: Option<Ticket>) {
        if let Some(outdated) = subject.as_ref().and_then(|subject| self.by_subject.get(subject)).copied() {
            self.finish(outdated);
        }
        self.queued += 1;
        self.insert((0, Reverse(message.len()), Reverse(self.queued)), Queued { message, subject, ticket });
    }

    fn insert(&mut self, key: QueueKey, queued: Queued) {
        if let Some(subject) = &queued.subject {
            self.by_subject.insert(Arc::clone(subject), key);
        }
        self.queue.insert(key, queued);
    }

    fn remove(&mut self, key: QueueKey) -> Option<Queued> {
        let queued = self.queue.remove(&key)?;
        if let Some(subject) = &queued.subject {
            self.by_subject.remove(subject);
        }
        Some(queued)
    }

    fn finish(&mut self, key: QueueKey) {
        let ticket = self.remove(key).and_then(|queued| queued.ticket);
        self.finished.extend(ticket);
    }

    /// Appends to `out` the messages for one packet. They take at most `bytes_max` bytes, where each message counts as
    /// its length plus `overhead`. Messages that were sent `limit` times leave the queue. Returns the bytes used.
    pub(crate) fn take(&mut self, overhead: usize, bytes_max: usize, limit: u32, out: &mut Vec<Bytes>) -> usize {
        let Some(last) = self.queue.last_key_value().map(|((sent, ..), _)| *sent) else { return 0 };
        let (mut used, mut again) = (0, Vec::new());
        let mut tier = self.queue.first_key_value().map_or(0, |((sent, ..), _)| *sent);
        // A tier holds the messages that were sent equally often. Take the longest message that still fits from the
        // lowest tier, and move to the next tier when none fits.
        while tier <= last {
            let Some(free) = bytes_max.checked_sub(used + overhead).filter(|free| *free > 0) else { break };
            let fitting = (tier, Reverse(free), Reverse(u64::MAX))..(tier + 1, Reverse(usize::MAX), Reverse(u64::MAX));
            let Some(key) = self.queue.range(fitting).next().map(|(key, _)| *key) else {
                tier += 1;
                continue;
            };
            let Some(queued) = self.remove(key) else { break };
            used += overhead + queued.message.len();
            out.push(queued.message.clone());
            if key.0 + 1 >= limit {
                self.finished.extend(queued.ticket);
            } else {
                again.push(((key.0 + 1, key.1, key.2), queued));
            }
        }
        // Requeue only now, so that no message is taken twice for one packet.
        for (key, queued) in again {
            self.insert(key, queued);
        }
        self.release();
        used
    }

    /// Shrinks `by_subject` after a burst of messages has drained.
    fn release(&mut self) {
        let few = 2 * self.by_subject.len().max(SUBJECTS_KEPT);
        if self.by_subject.capacity() > 4 * few {
            self.by_subject.shrink_to(few);
        }
    }

    /// Drops the messages that were sent most often until `keep` are left.
    pub(crate) fn prune(&mut self, keep: usize) {
        while self.queue.len() > keep {
            let Some(last) = self.queue.last_key_value().map(|(key, _)| *key) else { return };
            self.finish(last);
        }
    }

    /// Returns the tickets (ids chosen by the caller) of the messages that have left the gossip queue since the last call.
    pub(crate) fn finished(&mut self) -> std::vec::Drain<'_, Ticket> {
        self.finished.drain(..)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn taken(queue: &mut Broadcasts, bytes_max: usize, limit: u32) -> Vec<String> {
        let mut out = Vec::new();
        queue.take(2, bytes_max, limit, &mut out);
        out.iter().map(|message| String::from_utf8_lossy(message).into_owned()).collect()
    }

    fn push(queue: &mut Broadcasts, subject: &str, message: &'static str) {
        queue.push((!subject.is_empty()).then(|| subject.into()), Bytes::from_static(message.as_bytes()), Some(7));
    }

    #[test]
    fn what_was_sent_least_comes_first_and_the_longest_of_it() {
        let mut queue = Broadcasts::new();
        push(&mut queue, "", "old");
        assert_eq!(taken(&mut queue, 100, 4), ["old"]);
        push(&mut queue, "", "a");
        push(&mut queue, "", "longer");
        push(&mut queue, "", "b");
        assert_eq!(taken(&mut queue, 100, 4), ["longer", "b", "a", "old"]);
        assert_eq!(taken(&mut queue, 8, 4), ["longer"], "the rest has no room");
        assert_eq!(taken(&mut queue, 5, 4), ["b"], "the longest that fits");
        assert_eq!(taken(&mut queue, 2, 4), [""; 0]);
    }

    #[test]
    fn a_message_is_sent_as_often_as_the_limit_says() {
        let mut queue = Broadcasts::new();
        push(&mut queue, "", "x");
        for _ in 0..3 {
            assert_eq!(taken(&mut queue, 100, 3), ["x"]);
        }
        assert_eq!(taken(&mut queue, 100, 3), [""; 0]);
        assert_eq!(queue.finished().collect::<Vec<_>>(), [7]);
    }

    #[test]
    fn a_newer_message_on_a_subject_replaces_the_older() {
        let mut queue = Broadcasts::new();
        push(&mut queue, "node", "suspect");
        push(&mut queue, "node", "alive");
        push(&mut queue, "other", "dead");
        assert_eq!(queue.finished().collect::<Vec<_>>(), [7]);
        assert_eq!(taken(&mut queue, 100, 9), ["alive", "dead"]);
        push(&mut queue, "node", "suspect");
        assert_eq!(taken(&mut queue, 100, 9), ["suspect", "dead"]);
        queue.prune(1);
        assert_eq!(taken(&mut queue, 100, 9), ["suspect"], "the one that was sent most is dropped");
    }

    #[test]
    fn the_limit_grows_with_the_logarithm_of_the_pool() {
        let limits = [1, 9, 10, 99, 100, 1000].map(|members| retransmit_limit(4, members));
        assert_eq!(limits, [4, 4, 8, 8, 12, 16]);
    }
}
