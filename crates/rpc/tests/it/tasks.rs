//! A net/rpc handler that computes, blocks or panics does not harm the other calls of its connection.
use std::{
    sync::{Arc, mpsc},
    time::Duration,
};

use proconsul_rpc::{CallOptions, Client, Method, Result, Server};
use tokio::{
    sync::{Mutex, watch},
    time::timeout,
};

use crate::fixture::*;

#[proconsul_rpc::service]
trait Work {
    /// Awaits a free lock for ever, and so uses up tokio's budget in each poll.
    async fn count(&self) -> Result<()>;
    /// Blocks its thread until the test lets it go on.
    async fn block(&self) -> Result<()>;
    /// Waits for ever, and panics when it is dropped.
    async fn transact(&self) -> Result<()>;
    async fn wait(&self) -> Result<()>;
    async fn nothing(&self) -> Result<()> {
        Ok(())
    }
}

#[derive(Default)]
struct Worker {
    steps: Mutex<u64>,
    running: watch::Sender<usize>,
    gate: parking_lot::Mutex<Option<mpsc::Receiver<()>>>,
}

struct Running<'w>(&'w Worker);

impl Worker {
    fn begin(&self) -> Running<'_> {
        self.running.send_modify(|running| *running += 1);
        Running(self)
    }

    async fn until_running(&self, count: usize) {
        timeout(MINUTE / 2, self.running.subscribe().wait_for(|running| *running == count)).await.unwrap().unwrap();
    }
}

impl Drop for Running<'_> {
    fn drop(&mut self) {
        self.0.running.send_modify(|running| *running -= 1);
    }
}

impl Work for Worker {
    async fn count(&self) -> Result<()> {
        let _running = self.begin();
        loop {
            *self.steps.lock().await += 1;
        }
    }

    async fn block(&self) -> Result<()> {
        let _running = self.begin();
        let gate = self.gate.lock().take().unwrap();
        Ok(gate.recv_timeout(MINUTE)?)
    }

    async fn transact(&self) -> Result<()> {
        struct Transaction;
        impl Drop for Transaction {
            fn drop(&mut self) {
                panic!("on purpose");
            }
        }
        let _open = Transaction;
        self.wait().await
    }

    async fn wait(&self) -> Result<()> {
        let _running = self.begin();
        std::future::pending().await
    }
}

/// Runs `check` on a connection with one waiting call, which must outlast it.
async fn beside_a_waiting_call(is_inline: bool, check: impl AsyncFnOnce(&Worker, &WorkClient)) {
    let worker = Arc::new(Worker::default());
    let builder = Server::builder().service(WorkServer::new(Arc::clone(&worker)));
    let server = if is_inline { builder.inline("Work") } else { builder }.bind(ANY_PORT).await.unwrap();
    let work = WorkClient::new(&Client::connect(server.address()).await.unwrap());
    let checking = async {
        worker.until_running(1).await;
        check(&worker, &work).await;
        work.nothing().await.unwrap();
    };
    tokio::select! {
        result = work.wait() => panic!("the waiting call has ended: {result:?}"),
        () = checking => {}
    }
}

/// Cancels a call once its handler has begun and another call has been answered, and waits until that handler is dropped.
async fn cancel(worker: &Worker, work: &WorkClient, call: impl Future<Output = Result<(), proconsul_rpc::CallError>>) {
    let beside = async {
        worker.until_running(2).await;
        work.nothing().await.unwrap();
    };
    tokio::select! {
        result = call => panic!("the call has ended: {result:?}"),
        () = beside => {}
    }
    worker.until_running(1).await;
}

#[tokio::test]
async fn a_handler_that_only_awaits_ready_things_leaves_room_for_other_calls_and_can_be_cancelled() {
    for is_inline in [false, true] {
        beside_a_waiting_call(is_inline, async |worker, work| cancel(worker, work, work.count()).await).await;
    }
}

#[tokio::test]
async fn such_a_handler_is_dropped_at_its_deadline_although_its_caller_stays() {
    for is_inline in [false, true] {
        let builder = Server::builder().service(WorkServer::new(Worker::default()));
        let server = if is_inline { builder.inline("*") } else { builder }.bind(ANY_PORT).await.unwrap();
        let mut socket = tokio::net::TcpStream::connect(server.address()).await.unwrap();
        tokio::io::AsyncWriteExt::write_u8(&mut socket, 0).await.unwrap();
        let mut client = proconsul_netrpc::client::Client::new(socket);
        let counting = client.call_raw("Work.Count", &[0x80], Some(Duration::from_millis(300)));
        assert!(timeout(MINUTE, counting).await.unwrap().unwrap_err().to_string().contains("before its deadline"));
    }
}

#[tokio::test]
async fn a_panic_in_the_drop_of_a_cancelled_handler_spares_other_calls() {
    for is_inline in [false, true] {
        beside_a_waiting_call(is_inline, async |worker, work| cancel(worker, work, work.transact()).await).await;
    }
}

/// The server has a runtime of its own, so that no activity of the client wakes its workers.
#[tokio::test]
async fn a_handler_that_blocks_holds_up_no_other_call() {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build().unwrap();
    let worker = Arc::new(Worker::default());
    let binding = Server::builder().service(WorkServer::new(Arc::clone(&worker))).bind(ANY_PORT);
    let server = runtime.spawn(binding).await.unwrap().unwrap();
    let work = WorkClient::new(&Client::connect(server.address()).await.unwrap());
    // Whether the other worker is awake depends on timing.
    for _ in 0..20 {
        let (release, gate) = mpsc::channel();
        *worker.gate.lock() = Some(gate);
        let beside = async {
            worker.until_running(1).await;
            let result = work.with_options(CallOptions::new().timeout(MINUTE / 3)).nothing().await;
            release.send(()).unwrap();
            result
        };
        tokio::try_join!(work.block(), beside).unwrap();
    }
    runtime.shutdown_background();
}

#[tokio::test(start_paused = true)]
async fn only_inline_calls_share_a_task() {
    let task = |name| Method::once(name, async |_, (): ()| Ok(tokio::task::id().to_string()));
    let builder = Server::builder().service(task("A.Own")).service(task("A.Marked").inline()).service(task("A.Named"));
    let server = builder.inline("A.Named").in_memory().await.unwrap();
    let client = server.client().await.unwrap();
    let mut tasks = Vec::new();
    for method in ["A.Marked", "A.Named", "A.Own", "A.Own"] {
        tasks.push(client.call::<String>(method, &()).await.unwrap());
    }
    assert!(tasks[0] == tasks[1] && tasks[1] != tasks[2] && tasks[2] != tasks[3], "{tasks:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stop_returns_when_its_cancelled_handlers_are_dropped() {
    for _ in 0..20 {
        let worker = Arc::new(Worker::default());
        let server = Server::builder().service(WorkServer::new(Arc::clone(&worker))).in_memory().await.unwrap();
        let work = WorkClient::new(&server.client().await.unwrap());
        let stopping = async {
            worker.until_running(1).await;
            server.stop(Duration::ZERO).await;
            assert_eq!(*worker.running.borrow(), 0);
        };
        tokio::join!(work.count(), stopping).0.unwrap_err();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_task_of_a_lone_call_writes_its_reply() {
    let method = Method::once("A.Task", async |_, (): ()| Ok(tokio::task::id().to_string()));
    let tapped = crate::tap::Tapped::new(Server::builder().service(method)).await;
    // A connection that happens to be running writes the reply itself.
    for _ in 0..1000 {
        let task = tapped.client.call::<String>("A.Task", &()).await.unwrap();
        if tapped.of_server.lock().drain(..).any(|write| write.task.is_some_and(|id| id.to_string() == task)) {
            return;
        }
    }
    panic!("no call has written its reply");
}
