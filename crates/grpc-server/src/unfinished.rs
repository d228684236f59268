//! The limit on the bytes that a connection buffers for incomplete messages.
use std::{sync::Arc, task::Waker, time::Instant};

use parking_lot::Mutex;
use slab::Slab;
use tonic::Status;

/// The maximum total size of the incomplete messages that one connection to Consul's ports may have buffered, in bytes.
///
/// Beyond this limit, calls fail with `RESOURCE_EXHAUSTED`. The server considers the messages that have at least half
/// of the average size, and first fails the one that has received no data for the longest time.
pub const UNFINISHED_BYTES_MAX: usize = 256 * 1024 * 1024;

/// Unfinished messages of one connection.
#[derive(Debug, Default)]
pub(crate) struct UnfinishedMessages(Mutex<Messages>);

#[derive(Debug, Default)]
struct Messages {
    bytes: usize,
    all: Slab<MessageState>,
}

#[derive(Debug)]
struct MessageState {
    bytes: usize,
    /// The time at which the message last received bytes.
    received: Instant,
    /// The waker of the task that reads the message, or `None` once its call has been refused.
    reader: Option<Waker>,
}

/// One call's entry in [`UnfinishedMessages`]. Its bytes count towards the limit until it is dropped.
#[derive(Debug)]
pub(crate) struct UnfinishedMessage {
    messages: Arc<UnfinishedMessages>,
    key: Option<usize>,
}

impl UnfinishedMessage {
    pub(crate) fn new(messages: &Arc<UnfinishedMessages>) -> Self {
        Self { messages: Arc::clone(messages), key: None }
    }

    /// Sets the number of buffered bytes. `reader` is woken if the call is refused.
    pub(crate) fn set_bytes(&mut self, bytes: usize, reader: &Waker) {
        if bytes == 0 && self.key.is_none() {
            return; // the common case takes no lock
        }
        let mut messages = self.messages.0.lock();
        let message = MessageState { bytes, received: Instant::now(), reader: Some(reader.clone()) };
        let before = match self.key {
            Some(key) => std::mem::replace(&mut messages.all[key], message).bytes,
            None => {
                self.key = Some(messages.all.insert(message));
                0
            }
        };
        messages.bytes = messages.bytes - before + bytes;
        while messages.bytes > UNFINISHED_BYTES_MAX && messages.refuse_one() {}
    }

    /// Checks that the call may go on.
    ///
    /// # Errors
    /// The call was refused because its connection had exceeded [`UNFINISHED_BYTES_MAX`].
    pub(crate) fn check(&self) -> Result<(), Status> {
        let refused = self.key.is_some_and(|key| self.messages.0.lock().all[key].reader.is_none());
        if refused { Err(Status::resource_exhausted(REFUSED)) } else { Ok(()) }
    }
}

const REFUSED: &str =
    "message given up unfinished: its connection held 256 MiB of such messages (grpc::UNFINISHED_BYTES_MAX)";

impl Drop for UnfinishedMessage {
    fn drop(&mut self) {
        if let Some(key) = self.key {
            let mut messages = self.messages.0.lock();
            messages.bytes -= messages.all.remove(key).bytes;
        }
    }
}

impl Messages {
    /// Refuses the message that has received no data for the longest time, among those with at least half of the
    /// average size. Returns false if no message has any bytes.
    fn refuse_one(&mut self) -> bool {
        let with_bytes = || self.all.iter().filter(|(_, message)| message.bytes > 0);
        let share = self.bytes / with_bytes().count().max(1) / 2;
        let large = with_bytes().filter(|(_, message)| message.bytes >= share);
        let Some((key, _)) = large.min_by_key(|(_, message)| message.received) else { return false };
        let message = &mut self.all[key];
        self.bytes -= std::mem::take(&mut message.bytes);
        if let Some(reader) = message.reader.take() {
            reader.wake();
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use std::{
        sync::atomic::{AtomicUsize, Ordering::SeqCst},
        task::Wake,
    };

    use super::*;

    #[derive(Default)]
    struct Woken(AtomicUsize);

    impl Wake for Woken {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, SeqCst);
        }
    }

    #[test]
    fn the_longest_silent_message_is_refused_and_the_others_go_on() {
        let messages = Arc::new(UnfinishedMessages::default());
        let woken = Arc::new(Woken::default());
        let waker = Waker::from(Arc::clone(&woken));
        let mut calls: Vec<_> = (0..4).map(|_| UnfinishedMessage::new(&messages)).collect();
        calls[3].set_bytes(10, &waker); // silent for the longest, but small
        for call in &mut calls[..3] {
            call.set_bytes(UNFINISHED_BYTES_MAX / 3 - 10, &waker);
        }
        calls[0].set_bytes(UNFINISHED_BYTES_MAX / 3 - 9, &waker); // received more
        assert!(calls.iter().all(|call| call.check().is_ok()));
        calls[2].set_bytes(UNFINISHED_BYTES_MAX / 2, &waker);
        let refused: Vec<_> = calls.iter().map(|call| call.check().is_err()).collect();
        assert_eq!((refused, woken.0.load(SeqCst)), (vec![false, true, false, false], 1));
        drop(calls);
        let messages = messages.0.lock();
        assert_eq!((messages.bytes, messages.all.len()), (0, 0));
    }
}
