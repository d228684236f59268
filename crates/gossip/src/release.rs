//! Shrinks queues after a burst.
use std::collections::VecDeque;

/// The capacity that an empty queue retains when it is shrunk after a burst.
const KEPT: usize = 32;

/// Frees the excess capacity of an empty queue.
pub(crate) fn release<T>(queue: &mut VecDeque<T>) {
    if queue.is_empty() && queue.capacity() > KEPT {
        *queue = VecDeque::new();
    }
}
