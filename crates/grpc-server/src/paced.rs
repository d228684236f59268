//! An unfinished message of an application's call, under the server's bound on memory.
use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};

use proconsul_layers::{MemoryCharge, RequestMemory};
use tokio::{
    runtime::Handle,
    time::{Instant, Sleep, sleep},
};
use tonic::Status;

/// Charges the large message that a call receives, slows its sender while memory is tight, and refuses a sender that then stalls.
pub(crate) struct PacedMessage {
    charge: MemoryCharge,
    /// The handler may read its request on a thread that has no runtime.
    runtime: Handle,
    /// The end of the period in which the message must grow, and its size at the beginning.
    period: Option<(Pin<Box<Sleep>>, usize)>,
}

impl PacedMessage {
    pub(crate) fn new(memory: &Arc<RequestMemory>) -> Self {
        Self { charge: memory.charge(), runtime: Handle::current(), period: None }
    }

    /// Sets the bytes that have arrived of the unfinished message. `is_another` is true if a message has ended since the last call.
    pub(crate) fn set_bytes(&mut self, bytes: usize, is_another: bool) {
        if is_another {
            self.charge.end_message();
            self.period = None;
        }
        self.charge.set(bytes);
    }

    /// Is ready when more of the message may be read.
    pub(crate) fn poll_room(&mut self, missing_bytes: usize, cx: &mut Context<'_>) -> Poll<()> {
        let polled = self.charge.poll_room(cx, missing_bytes);
        if polled.is_pending() {
            // It is not the sender who stalls.
            self.period = None;
        }
        polled
    }

    /// Is ready with the error for a sender that stalls. It is called while the call waits for the sender.
    pub(crate) fn poll_stall(&mut self, cx: &mut Context<'_>) -> Poll<Status> {
        let bytes = self.charge.bytes();
        let (timer, bytes_before) = self.period.get_or_insert_with(|| {
            let _entered = self.runtime.enter();
            (Box::pin(sleep(RequestMemory::STALL)), bytes)
        });
        while timer.as_mut().poll(cx).is_ready() {
            if self.charge.memory().is_tight() && bytes < *bytes_before + RequestMemory::PROGRESS_BYTES {
                return Poll::Ready(Status::resource_exhausted(RequestMemory::STALLED));
            }
            let _entered = self.runtime.enter();
            timer.as_mut().reset(Instant::now() + RequestMemory::STALL);
            *bytes_before = bytes;
        }
        Poll::Pending
    }
}
