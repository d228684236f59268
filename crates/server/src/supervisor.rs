//! Supervision of a server's long-lived tasks.
//!
//! A runtime swallows the panic of a task. The server would keep its ports open and look alive while, say, no session expires any more.
//! A task may have left shared state half changed, so none is restarted: the whole server fails, and its process exits with the cause.
use std::{future::pending, panic::AssertUnwindSafe};

use futures_util::{FutureExt, future::BoxFuture};
use proconsul_types::internal::panic_message;
use tokio::{sync::watch, task::JoinHandle};

/// Holds the first failure of a server's tasks. Clones share it.
#[derive(Clone, Default)]
pub(crate) struct Supervisor(watch::Sender<Option<String>>);

impl Supervisor {
    /// Wraps a task that may finish, so that its panic fails the server.
    pub(crate) fn guard(
        &self,
        name: &'static str,
        task: impl Future<Output = ()> + Send + 'static,
    ) -> BoxFuture<'static, ()> {
        self.guard_boxed(name, task.boxed())
    }

    fn guard_boxed(&self, name: &'static str, task: BoxFuture<'static, ()>) -> BoxFuture<'static, ()> {
        let supervisor = self.clone();
        Box::pin(async move {
            if let Err(panic) = AssertUnwindSafe(task).catch_unwind().await {
                let cause = format!(
                    "its task \"{name}\" has panicked: {}. Restart the process, and please report this",
                    panic_message(&*panic).unwrap_or("no message")
                );
                tracing::error!("the node cannot continue: {cause}");
                supervisor.fail(cause);
            }
        })
    }

    /// Spawns a task that may finish. Its panic fails the server.
    pub(crate) fn spawn(&self, name: &'static str, task: impl Future<Output = ()> + Send + 'static) -> JoinHandle<()> {
        tokio::spawn(self.guard(name, task))
    }

    /// Spawns a task that finishes only when the server stops, so that any earlier end fails the server.
    pub(crate) fn spawn_endless(
        &self,
        name: &'static str,
        task: impl Future<Output = ()> + Send + 'static,
    ) -> JoinHandle<()> {
        self.spawn_endless_guarded(name, self.guard(name, task))
    }

    fn spawn_endless_guarded(&self, name: &'static str, task: BoxFuture<'static, ()>) -> JoinHandle<()> {
        let supervisor = self.clone();
        tokio::spawn(async move {
            task.await;
            supervisor.fail(format!(
                "its task \"{name}\" has ended. Restart the process, and please report this with its log"
            ));
        })
    }

    /// Waits until a task has failed, and returns cause and remedy.
    pub(crate) async fn failed(&self) -> String {
        let cause = self.0.subscribe().wait_for(Option::is_some).await.ok().and_then(|cause| cause.clone());
        match cause {
            Some(cause) => cause,
            None => pending().await,
        }
    }

    fn fail(&self, cause: String) {
        self.0.send_modify(|first| *first = first.take().or(Some(cause)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_first_panic_is_the_cause_and_a_finished_or_aborted_task_is_none() {
        let supervisor = Supervisor::default();
        supervisor.spawn("finishes", async {}).await.unwrap();
        let aborted = supervisor.spawn_endless("is aborted", pending());
        aborted.abort();
        aborted.await.unwrap_err();
        assert_eq!(supervisor.failed().now_or_never(), None);
        supervisor.spawn_endless("reaper", async { panic!("index {} is wrong", 7) }).await.unwrap();
        assert!(supervisor.failed().await.contains("\"reaper\" has panicked: index 7 is wrong"));
    }
}
