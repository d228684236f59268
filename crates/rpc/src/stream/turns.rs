//! Lets a connection write a stream's items before the producer is asked for more.
//!
//! The next poll of a producer may compute for a long time. Another worker of the runtime writes meanwhile, but a connection that shares the
//! only thread with the producer needs a turn first. A turn after every item would cost a system call each, so a long burst gets fewer.
use std::{
    future::poll_fn,
    task::{Context, Poll},
    time::Duration,
};

use tokio::time::Instant;

/// Time after which the stream lets other tasks run.
const TURN_TIME: Duration = Duration::from_micros(200);

/// Number of first items that are each followed by a turn of the other tasks, as is the first item after a wait.
const PROMPT_ITEMS: usize = 8;

pub(crate) struct Turns {
    /// Counts the items, and falls back to [`PROMPT_ITEMS`] when the producer waits.
    items: usize,
    began: Instant,
}

impl Turns {
    pub(crate) fn new() -> Self {
        Self { items: 0, began: Instant::now() }
    }

    /// Gives the other tasks their turn if it is due, and then polls for the next item.
    pub(crate) async fn next<T>(&mut self, mut poll: impl FnMut(&mut Context<'_>) -> Poll<T>) -> T {
        if (1..=PROMPT_ITEMS).contains(&self.items) || self.began.elapsed() >= TURN_TIME {
            tokio::task::yield_now().await;
            self.began = Instant::now();
        }
        self.items = self.items.saturating_add(1);
        let next = poll_fn(|cx| {
            let next = poll(cx);
            if next.is_pending() {
                self.items = PROMPT_ITEMS.min(self.items);
            }
            next
        });
        next.await
    }
}
