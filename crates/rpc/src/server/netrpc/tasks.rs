//! The tasks of a server's net/rpc calls.
use futures_util::FutureExt;
use proconsul_layers::Standby;
use proconsul_trace::Span;
use tokio::sync::watch;

use crate::task::OwnedTask;

#[derive(Default)]
pub(super) struct CallTasks {
    standby: Standby,
    /// Each task holds a receiver until it has dropped its handler.
    running: watch::Sender<()>,
}

impl CallTasks {
    /// Starts the task of a call, within the current span.
    #[inline]
    pub(super) fn spawn<T: Send + 'static>(&self, call: impl Future<Output = T> + Send + 'static) -> OwnedTask<T> {
        let running = self.running.subscribe();
        let call = self.standby.around(Span::current().instrument(call));
        OwnedTask(tokio::spawn(call.inspect(move |_| drop(running))))
    }

    pub(super) async fn ended(&self) {
        self.running.closed().await;
    }
}
