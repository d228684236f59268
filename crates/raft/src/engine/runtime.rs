//! tokio as openraft's runtime, with watch channels that wake their receivers in order. tokio's watch channels wake
//! them in a random order, which would make simulations irreproducible.
use std::{sync::Arc, time::Duration};

use openraft::{
    AsyncRuntime,
    async_runtime::watch::{RecvError, SendError, Watch, WatchReceiver, WatchSender},
    impls::TokioRuntime as Tokio,
};
use tokio::{
    sync::{Notify, watch},
    task, time,
};

/// openraft's runtime.
#[derive(Debug)]
pub(crate) struct Runtime(Tokio);

impl AsyncRuntime for Runtime {
    type JoinError = task::JoinError;
    type JoinHandle<T: Send + 'static> = task::JoinHandle<T>;
    type Sleep = time::Sleep;
    type Instant = <Tokio as AsyncRuntime>::Instant;
    type TimeoutError = time::error::Elapsed;
    type Timeout<R, T: Future<Output = R> + Send> = time::Timeout<T>;
    type ThreadLocalRng = <Tokio as AsyncRuntime>::ThreadLocalRng;
    type Mpsc = <Tokio as AsyncRuntime>::Mpsc;
    type Watch = Self;
    type Oneshot = <Tokio as AsyncRuntime>::Oneshot;
    type Mutex<T: Send + 'static> = <Tokio as AsyncRuntime>::Mutex<T>;

    fn spawn<T: Future<Output: Send + 'static> + Send + 'static>(future: T) -> Self::JoinHandle<T::Output> {
        Tokio::spawn(future)
    }

    fn sleep(duration: Duration) -> Self::Sleep {
        Tokio::sleep(duration)
    }

    fn sleep_until(deadline: Self::Instant) -> Self::Sleep {
        Tokio::sleep_until(deadline)
    }

    fn timeout<R, F: Future<Output = R> + Send>(duration: Duration, future: F) -> Self::Timeout<R, F> {
        Tokio::timeout(duration, future)
    }

    fn timeout_at<R, F: Future<Output = R> + Send>(deadline: Self::Instant, future: F) -> Self::Timeout<R, F> {
        Tokio::timeout_at(deadline, future)
    }

    fn is_panic(error: &Self::JoinError) -> bool {
        error.is_panic()
    }

    fn thread_rng() -> Self::ThreadLocalRng {
        Tokio::thread_rng()
    }

    fn new(threads: usize) -> Self {
        Self(Tokio::new(threads))
    }

    fn block_on<F: Future<Output = T>, T>(&mut self, future: F) -> T {
        self.0.block_on(future)
    }
}

impl Watch for Runtime {
    type Sender<T: Send + Sync> = Sender<watch::Sender<T>>;
    type Receiver<T: Send + Sync> = Receiver<watch::Receiver<T>>;
    type Ref<'a, T: Send + 'a> = watch::Ref<'a, T>;

    fn channel<T: Send + Sync>(value: T) -> (Self::Sender<T>, Self::Receiver<T>) {
        let sender = Sender { value: watch::Sender::new(value), changed: NotifyOnDrop::default() };
        let receiver = sender.subscribe();
        (sender, receiver)
    }
}

/// The sending half of a watch channel. The field `value` is dropped first, so that the receivers wake to a closed channel.
#[derive(Clone)]
pub(crate) struct Sender<S> {
    value: S,
    changed: NotifyOnDrop,
}

/// The receiving half of a watch channel. It reads from `value` but never waits on it, because tokio would wake receivers in a random
/// order.
#[derive(Clone)]
pub(crate) struct Receiver<R> {
    value: R,
    changed: Arc<Notify>,
}

#[derive(Clone, Default)]
struct NotifyOnDrop(Arc<Notify>);

impl Drop for NotifyOnDrop {
    fn drop(&mut self) {
        self.0.notify_waiters();
    }
}

impl<T: Send + Sync> WatchSender<Runtime, T> for Sender<watch::Sender<T>> {
    fn send(&self, value: T) -> Result<(), SendError<T>> {
        self.value.send(value).map_err(|error| SendError(error.0))?;
        self.changed.0.notify_waiters();
        Ok(())
    }

    fn send_if_modified<F: FnOnce(&mut T) -> bool>(&self, modify: F) -> bool {
        let modified = self.value.send_if_modified(modify);
        if modified {
            self.changed.0.notify_waiters();
        }
        modified
    }

    fn borrow_watched(&self) -> watch::Ref<'_, T> {
        self.value.borrow()
    }

    fn subscribe(&self) -> Receiver<watch::Receiver<T>> {
        Receiver { value: self.value.subscribe(), changed: Arc::clone(&self.changed.0) }
    }
}

impl<T: Send + Sync> WatchReceiver<Runtime, T> for Receiver<watch::Receiver<T>> {
    async fn changed(&mut self) -> Result<(), RecvError> {
        loop {
            let notified = self.changed.notified();
            if !matches!(self.value.has_changed(), Ok(false)) {
                return self.value.changed().await.map_err(|_| RecvError(()));
            }
            notified.await;
        }
    }

    fn borrow_watched(&self) -> watch::Ref<'_, T> {
        self.value.borrow()
    }

    fn borrow_and_update(&mut self) -> watch::Ref<'_, T> {
        self.value.borrow_and_update()
    }
}
