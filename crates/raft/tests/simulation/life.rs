//! Life of a process. Its disk and connections fail from the instant of its end, while its tasks still wind down.
use std::{
    future::poll_fn,
    pin::pin,
    sync::Arc,
    task::{Context, Poll, Waker, ready},
};

use parking_lot::Mutex;
use tokio::sync::Semaphore;

#[derive(Clone)]
pub(crate) struct Life {
    ended: Arc<Semaphore>,
    /// While the process is paused, as by SIGSTOP: the tasks that wait for it to continue.
    paused: Arc<Mutex<Option<Vec<Waker>>>>,
}

impl Default for Life {
    fn default() -> Self {
        Self { ended: Arc::new(Semaphore::new(0)), paused: Arc::default() }
    }
}

impl Life {
    pub(crate) fn end(&self) {
        self.ended.close();
        self.resume();
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.ended.is_closed()
    }

    pub(crate) fn pause(&self) {
        if !self.has_ended() {
            self.paused.lock().get_or_insert_default();
        }
    }

    pub(crate) fn resume(&self) {
        let waiting = self.paused.lock().take();
        waiting.into_iter().flatten().for_each(Waker::wake);
    }

    /// Is ready unless the process is paused.
    pub(crate) fn poll_running(&self, context: &Context<'_>) -> Poll<()> {
        let mut paused = self.paused.lock();
        let Some(waiting) = &mut *paused else { return Poll::Ready(()) };
        waiting.push(context.waker().clone());
        Poll::Pending
    }

    /// Runs a task of the process, which stands still while the process is paused.
    pub(crate) async fn pausable<T>(self, task: impl Future<Output = T>) -> T {
        let mut task = pin!(task);
        poll_fn(|context| {
            ready!(self.poll_running(context));
            task.as_mut().poll(context)
        })
        .await
    }

    /// Runs a future until the process ends. A result that comes after the end is seen by nobody.
    pub(crate) async fn during<T>(&self, future: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            _ = self.ended.acquire() => None,
            result = future => (!self.has_ended()).then_some(result),
        }
    }
}
