//! The threads that serve a node's calls.
use std::{env, io};

use tokio::runtime::{Builder, Runtime};

/// Turns of connections after which a busy worker looks at the sockets. tokio's default of 61 suits tasks that run for microseconds.
/// A turn can take a millisecond, and in a flood of reads each step of a write would wait for that many.
const TURNS_PER_SOCKET_POLL: u32 = 7;

/// The same for the one thread of a client agent. It is larger, because the requests between two looks share their system calls.
const CLIENT_TURNS_PER_SOCKET_POLL: u32 = 31;

/// Turns after which a busy thread takes a task that another thread has woken, such as a write that Raft has committed.
const TURNS_PER_WAKEUP_POLL: u32 = 3;

/// Starts the runtime of a server or a client agent.
///
/// A client agent has one thread, unless `TOKIO_WORKER_THREADS` asks for workers. That thread wakes no other for a request, and it runs
/// its tasks in the order in which they became ready, so the requests that arrive together reach the server in one write. Workers would
/// run the connection to the server after each request.
pub(super) fn runtime(is_client: bool) -> io::Result<Runtime> {
    builder(is_client && env::var_os("TOKIO_WORKER_THREADS").is_none()).build()
}

fn builder(has_one_thread: bool) -> Builder {
    let (mut builder, turns_per_socket_poll) = match has_one_thread {
        true => (Builder::new_current_thread(), CLIENT_TURNS_PER_SOCKET_POLL),
        false => (Builder::new_multi_thread(), TURNS_PER_SOCKET_POLL),
    };
    builder.event_interval(turns_per_socket_poll).global_queue_interval(TURNS_PER_WAKEUP_POLL).enable_all();
    builder
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use tokio::sync::{Notify, mpsc};

    use super::*;

    #[test]
    fn a_client_agents_connection_runs_once_for_the_requests_that_are_ready_together() {
        let requests_in_first_write = builder(true).build().unwrap().block_on(async {
            let ((requests, mut queued), running) = (mpsc::channel(16), Arc::new(Notify::new()));
            let is_running = Arc::clone(&running);
            let connection = tokio::spawn(async move {
                is_running.notify_one();
                queued.recv_many(&mut Vec::new(), usize::MAX).await
            });
            running.notified().await;
            for requests in vec![requests; 16] {
                tokio::spawn(async move { requests.try_send(()) });
            }
            connection.await.unwrap()
        });
        assert_eq!(requests_in_first_write, 16);
    }
}
