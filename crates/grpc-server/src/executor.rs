//! Executor that runs calls in the task of their connection.
//!
//! A call that need not wait is answered where its request was read, without a task and without waking another thread. A call that
//! waits wakes the connection's task when it can go on. All calls end with the connection.
use std::{
    future::Future,
    panic::{AssertUnwindSafe, catch_unwind},
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};

use futures_util::stream::{FuturesUnordered, Stream};
use parking_lot::Mutex;
use proconsul_budget::Account;

type Call = Pin<Box<dyn Future<Output = ()> + Send>>;

/// Queue of new calls, which HTTP/2 fills as its executor.
#[derive(Clone, Default)]
pub(crate) struct NewCalls(Arc<Mutex<Vec<Call>>>);

impl<F: Future<Output = ()> + Send + 'static> hyper::rt::Executor<F> for NewCalls {
    fn execute(&self, call: F) {
        self.0.lock().push(Box::pin(call));
    }
}

/// Calls of one connection.
#[derive(Default)]
pub(crate) struct Calls {
    new: NewCalls,
    waiting: FuturesUnordered<CatchPanic>,
    account: Account,
}

impl Calls {
    /// Returns the executor for HTTP/2.
    pub(crate) fn executor(&self) -> NewCalls {
        self.new.clone()
    }

    /// Polls every call that can go on, new ones included. An answer wakes HTTP/2 to send it.
    pub(crate) fn poll(&mut self, cx: &mut Context<'_>) {
        let serving = self.account.begin_turn();
        self.poll_all(cx);
        self.account = serving.end();
    }

    fn poll_all(&mut self, cx: &mut Context<'_>) {
        // Calls that the client has cancelled end before new ones begin: a subscription may depend on there being no other.
        self.poll_waiting(cx);
        loop {
            // The lock is released before a call is polled, as the call may spawn others.
            let new = std::mem::take(&mut *self.new.0.lock());
            for call in new {
                let mut call = CatchPanic(call);
                if Pin::new(&mut call).poll(cx).is_pending() {
                    self.waiting.push(call);
                }
            }
            self.poll_waiting(cx);
            if self.new.0.lock().is_empty() {
                return;
            }
        }
    }

    fn poll_waiting(&mut self, cx: &mut Context<'_>) {
        while let Poll::Ready(Some(())) = Pin::new(&mut self.waiting).poll_next(cx) {}
    }
}

/// Call whose panic ends no other call.
struct CatchPanic(Call);

impl Future for CatchPanic {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        // A call that panicked is not polled again. Its drop resets the stream.
        catch_unwind(AssertUnwindSafe(|| self.0.as_mut().poll(cx))).unwrap_or(Poll::Ready(()))
    }
}

#[cfg(test)]
mod tests {
    use std::{
        future::{pending, poll_fn},
        sync::atomic::{AtomicUsize, Ordering::SeqCst},
    };

    use hyper::rt::Executor;
    use tokio::sync::oneshot;

    use super::*;

    #[tokio::test]
    async fn what_can_go_on_does_and_what_waits_is_woken_for() {
        let mut calls = Calls::default();
        let done = Arc::new(AtomicUsize::new(0));
        let begin = |wait: Option<oneshot::Receiver<()>>| {
            let (done, executor) = (Arc::clone(&done), calls.executor());
            executor.clone().execute(async move {
                if let Some(wait) = wait {
                    let _gone = wait.await;
                }
                done.fetch_add(1, SeqCst);
                // A call may begin another.
                executor.execute(async move {
                    done.fetch_add(1, SeqCst);
                });
            });
        };
        let (go, wait) = oneshot::channel();
        begin(None);
        begin(Some(wait));
        calls.executor().execute(pending());
        calls.executor().execute(async { panic!("this one alone") });
        let turn = poll_fn(|cx| {
            calls.poll(cx);
            Poll::Ready(())
        });
        turn.await;
        assert_eq!((done.load(SeqCst), calls.waiting.len()), (2, 2));
        go.send(()).expect("it waits");
        let turn = poll_fn(|cx| {
            calls.poll(cx);
            Poll::Ready(())
        });
        turn.await;
        assert_eq!((done.load(SeqCst), calls.waiting.len()), (4, 1), "what began by it has had its turn as well");
        drop(calls);
        assert_eq!(Arc::strong_count(&done), 1, "what waited is gone with the connection");
    }
}
