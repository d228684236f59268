//! Keeps long decoding and encoding off the task of a connection, which also answers pings and serves the other calls.
//!
//! Most messages take less time than a change of threads, so they stay in that task. Two kinds go to tokio's blocking threads: large
//! messages, and all messages of a method whose small ones have been slow, because its serde code computes or waits. Nothing is known
//! about a method's first message, so on a runtime with several threads it goes there too.
use std::{
    cell::{Cell, RefCell},
    panic::resume_unwind,
    sync::{
        Arc,
        atomic::{AtomicU8, Ordering::Relaxed},
    },
    time::Duration,
};

use bytes::Bytes;
use proconsul_msgpack::{BRIEF_BYTES_MAX, EncodeError};
use proconsul_netrpc::{Arity, Encode, Fault};
use serde::Serialize;
use tokio::{
    runtime::{Handle, RuntimeFlavor},
    sync::Semaphore,
    time::Instant,
};

use super::Signature;
use crate::{Message, codec::MESSAGE_BYTES};

/// Time from which a small message is slow.
const SLOW: Duration = Duration::from_millis(20);

/// Quick messages after a slow one until a method returns to its connections' tasks.
const PROBATION: u8 = 200;

/// The value of [`Pace::probation`] before the first message.
const UNKNOWN: u8 = u8::MAX;

/// One of this many messages of quick methods is timed. It is odd, because decoding and encoding alternate.
const SAMPLED: u8 = 63;

/// Blocking threads that decode the messages of one method, at most. As many encode them. Further messages wait.
const THREADS_MAX: usize = 8;

thread_local! {
    static UNTIL_SAMPLE: Cell<u8> = const { Cell::new(0) };
}

/// A method's signature, and how long its messages take.
pub(crate) struct Coding {
    pub(crate) signature: Signature,
    /// Of the signature. Every call needs it.
    pub(crate) arity: Arity,
    pub(crate) decoding: Arc<Pace>,
    pub(crate) encoding: Arc<Pace>,
}

pub(crate) struct Pace {
    /// Quick messages that are still needed, or [`UNKNOWN`].
    probation: AtomicU8,
    threads: Arc<Semaphore>,
}

impl Pace {
    fn new() -> Arc<Self> {
        Arc::new(Self { probation: AtomicU8::new(UNKNOWN), threads: Arc::new(Semaphore::new(THREADS_MAX)) })
    }

    /// Returns true if a message of this size may be handled in the current task.
    #[inline]
    pub(crate) fn is_quick(&self, bytes: usize) -> bool {
        bytes <= BRIEF_BYTES_MAX
            && match self.probation.load(Relaxed) {
                // Tests use a runtime with one thread, and expect the same order of events in every run.
                UNKNOWN => Handle::current().runtime_flavor() == RuntimeFlavor::CurrentThread,
                left => left == 0,
            }
    }

    /// Does the work for a small message, and learns from its time.
    #[inline]
    pub(crate) fn timed<T>(&self, work: impl FnOnce() -> T) -> T {
        match UNTIL_SAMPLE.get().checked_sub(1) {
            Some(left) if self.probation.load(Relaxed) == 0 => {
                UNTIL_SAMPLE.set(left);
                work()
            }
            _ => self.sample(work),
        }
    }

    #[cold]
    fn sample<T>(&self, work: impl FnOnce() -> T) -> T {
        UNTIL_SAMPLE.set(SAMPLED - 1);
        let began = Instant::now();
        let result = work();
        let is_slow = began.elapsed() >= SLOW;
        let _unchanged = self.probation.fetch_update(Relaxed, Relaxed, |left| match left {
            _ if is_slow => Some(PROBATION),
            UNKNOWN => Some(0),
            _ => left.checked_sub(1),
        });
        result
    }

    /// Does the work for a message of this size, here or on a blocking thread.
    pub(crate) async fn run<T: Send + 'static>(
        self: &Arc<Self>,
        bytes: usize,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> T {
        if self.is_quick(bytes) {
            return self.timed(work);
        }
        let thread = Arc::clone(&self.threads).acquire_owned().await;
        let pace = Arc::clone(self);
        let span = proconsul_trace::Span::current();
        let running = tokio::task::spawn_blocking(move || {
            let _held = (thread, span.enter());
            if bytes <= BRIEF_BYTES_MAX { pace.timed(work) } else { work() }
        });
        match running.await {
            Ok(result) => result,
            Err(error) if error.is_panic() => resume_unwind(error.into_panic()),
            // The runtime shuts down, and drops this task too.
            Err(_) => std::future::pending().await,
        }
    }
}

impl Coding {
    pub(crate) fn new(signature: Signature) -> Arc<Self> {
        Arc::new(Self { signature, arity: signature.arity(), decoding: Pace::new(), encoding: Pace::new() })
    }

    /// Appends a reply. Returns `None` for a reply that needs [`encode`](Self::encode), because it is large or its method is slow.
    #[inline]
    pub(crate) fn encode_quickly(&self, out: &mut Vec<u8>, reply: &impl Serialize) -> Option<Result<(), EncodeError>> {
        if self.encoding.is_quick(0) {
            self.encoding.timed(|| self.signature.codec.encode_briefly(out, reply))
        } else {
            None
        }
    }

    /// Encodes a reply into a buffer of its own. A reply that turns out to be large is begun again on a blocking thread.
    pub(crate) async fn encode<R: Message>(&self, reply: R) -> Result<Bytes, Fault> {
        let codec = self.signature.codec;
        let mut bytes = 0;
        if self.encoding.is_quick(bytes) {
            let mut out = Vec::with_capacity(MESSAGE_BYTES);
            if let Some(result) = self.encoding.timed(|| codec.encode_briefly(&mut out, &reply)) {
                return result.map(|()| out.into()).map_err(|error| Fault::unencodable(&error));
            }
            bytes = usize::MAX;
        }
        let encoded = Box::pin(self.encoding.run(bytes, move || codec.encode(&reply))).await;
        encoded.map(Bytes::from).map_err(|error| Fault::unencodable(&error))
    }
}

/// A reply that the connection encodes straight into its output.
///
/// A connection moves a long encoding to a blocking thread by unwinding, which would poison a lock that the user's `Serialize` holds. So
/// the user's code runs without a time limit, and the unwinding begins after that code has returned. The reply is dropped here too,
/// because the connection catches a panic only while it encodes.
pub(crate) struct DirectReply<R> {
    reply: RefCell<Option<R>>,
    is_large: Cell<bool>,
    coding: Arc<Coding>,
}

impl<R> DirectReply<R> {
    pub(crate) fn new(reply: R, coding: Arc<Coding>) -> Self {
        Self { reply: RefCell::new(Some(reply)), is_large: Cell::new(false), coding }
    }
}

impl<R: Serialize> Encode for DirectReply<R> {
    fn encode(&self, out: &mut Vec<u8>) -> Result<(), EncodeError> {
        let codec = self.coding.signature.codec;
        loop {
            let reply = self.reply.take().ok_or_else(|| EncodeError::Custom("the reply was encoded before".into()))?;
            let encoded = proconsul_budget::within(Duration::MAX, || match self.is_large.get() {
                true => Some(codec.encode_into(out, &reply)),
                false => self.coding.encoding.timed(|| codec.encode_briefly(out, &reply)),
            });
            if let Some(result) = encoded.flatten() {
                return result;
            }
            self.reply.replace(Some(reply));
            self.is_large.set(true);
            proconsul_budget::give_up_turn();
        }
    }
}
