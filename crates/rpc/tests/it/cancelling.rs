//! Dropped net/rpc calls, and calls that cross the end of their connection.
use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::SeqCst},
    },
    time::Duration,
};

use bytes::Bytes;
use futures_util::{FutureExt, future::join_all};
use proconsul_rpc::{CallOptions, Client, Result, Server, internal::ServerExt};
use tokio::{sync::watch, time::sleep};

use crate::{
    engine::link::{Link, relay},
    fixture::*,
};

#[proconsul_rpc::service]
trait Files {
    async fn put(&self, content: Bytes) -> Result<usize>;
}

/// Counts its calls.
impl Files for AtomicUsize {
    async fn put(&self, content: Bytes) -> Result<usize> {
        self.fetch_add(1, SeqCst);
        Ok(content.len())
    }
}

async fn serve() -> (Arc<AtomicUsize>, Server) {
    let calls = Arc::new(AtomicUsize::new(0));
    (Arc::clone(&calls), Server::builder().service(FilesServer::new(calls)).bind(ANY_PORT).await.unwrap())
}

fn zeros(bytes: usize) -> Bytes {
    vec![0; bytes].into()
}

#[tokio::test(start_paused = true)]
async fn a_call_that_is_dropped_before_it_has_left_never_runs_and_spares_a_large_one() {
    let (calls, server) = serve().await;
    let files = FilesClient::new(&server.client().await.unwrap());
    files.put(zeros(0)).await.unwrap();
    // Around this size, the large call fills the connection's output.
    let sizes = (256 * 1024 - 200..256 * 1024).step_by(5).chain([0, 20_000]);
    for bytes in sizes.clone() {
        let dropped = async { assert!(files.put(zeros(bytes % 30_000)).now_or_never().is_none()) };
        let (stored, ()) = tokio::join!(biased; files.put(zeros(bytes)), dropped);
        assert_eq!(stored.unwrap(), bytes);
    }
    assert_eq!(calls.load(SeqCst), 1 + sizes.count());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn timeouts_under_load_spare_other_calls() {
    let (_, server) = serve().await;
    let patient = FilesClient::new(&Client::connect(server.address()).await.unwrap());
    let hurried = patient.with_options(CallOptions::new().timeout(Duration::from_millis(1)));
    let tasks = (0..48).map(|task| {
        let is_hurried = task % 2 == 0;
        let files = if is_hurried { hurried.clone() } else { patient.clone() };
        tokio::spawn(async move {
            for round in 0..40 {
                let stored = files.put(zeros(1000 + (task * 40 + round) * 7919 % 100_000)).await;
                assert!(is_hurried || stored.is_ok(), "{stored:?}");
            }
        })
    });
    join_all(tasks).await.into_iter().for_each(Result::unwrap);
    assert_eq!(server.connections().entries().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_write_that_crosses_a_stop_on_a_long_link_is_served_or_has_not_run() {
    let mut outcomes = Vec::new();
    // The first write has a stream that was used before, and the second has a new one.
    for after_ms in (0..1000).step_by(150) {
        let (calls, server) = serve().await;
        let (_link, settings) = watch::channel(Link { round_trip: Duration::from_millis(1600), ..Link::default() });
        let only = parking_lot::Mutex::new(server.connect_in_memory(proconsul_rpc::Route::RpcMulti).ok());
        let open = move |_, _| {
            let io = only.lock().take().ok_or(std::io::ErrorKind::ConnectionRefused.into());
            std::future::ready(io.map(|io| relay(settings.clone(), io)))
        };
        let files =
            FilesClient::new(&Client::builder().servers(["127.0.0.1:1"]).connect_with(open).build().await.unwrap());
        files.put(zeros(0)).await.unwrap();
        let stop = sleep(Duration::from_millis(500)).then(|()| server.stop(MINUTE));
        let writes = sleep(Duration::from_millis(after_ms)).then(|()| join_all([0, 0].map(|_| files.put(zeros(1)))));
        let ((), results) = tokio::join!(stop, writes);
        assert!(results.iter().all(|result| !result.as_ref().is_err_and(|error| error.may_have_run())), "{results:?}");
        let served = results.iter().flatten().count();
        assert_eq!(calls.load(SeqCst), 1 + served);
        outcomes.push(served);
    }
    assert!(outcomes.contains(&0) && outcomes.contains(&2), "{outcomes:?}");
}

/// The client's runtime runs only during its calls, so it has not seen the end of its connection.
#[test]
fn a_client_that_rests_between_calls_writes_to_a_working_connection() {
    let servers = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
    let resting = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let (calls, server) = servers.block_on(serve());
    let listener = servers.block_on(tokio::net::TcpListener::bind(ANY_PORT)).unwrap();
    let files = FilesClient::new(&resting.block_on(Client::connect(listener.local_addr().unwrap())).unwrap());
    let (listener, address) = (Arc::new(listener), server.address());
    for round in 1..=3 {
        let listener = Arc::clone(&listener);
        let proxy = servers.spawn(async move {
            let mut near = listener.accept().await?.0;
            tokio::io::copy_bidirectional(&mut near, &mut tokio::net::TcpStream::connect(address).await?).await
        });
        assert_eq!(resting.block_on(files.put(zeros(1))).unwrap(), 1);
        assert_eq!(calls.load(SeqCst), round);
        proxy.abort();
        assert!(servers.block_on(proxy).unwrap_err().is_cancelled());
        // The rest itself, which has to be longer than a millisecond.
        std::thread::sleep(Duration::from_millis(5));
    }
}
