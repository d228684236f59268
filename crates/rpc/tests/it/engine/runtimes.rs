//! A client's connections live on the runtime that built it, and anybody can call it.
use std::{
    pin::pin,
    sync::Arc,
    task::{Context, Poll, Wake},
    thread::{self, Thread},
};

use futures_util::{FutureExt, TryStreamExt};
use proconsul_rpc::Client;
use tokio::{
    runtime::{Builder, Runtime},
    task::spawn_blocking,
    time::sleep,
};
use tower::timeout::TimeoutLayer;

use super::world::*;

struct Unpark(Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}

/// An executor that knows nothing of tokio.
fn block_on<T>(future: impl Future<Output = T>) -> T {
    let waker = Arc::new(Unpark(thread::current())).into();
    let mut future = pin!(future);
    loop {
        match future.as_mut().poll(&mut Context::from_waker(&waker)) {
            Poll::Ready(output) => return output,
            Poll::Pending => thread::park(),
        }
    }
}

fn small_runtime() -> Runtime {
    Builder::new_current_thread().enable_all().build().unwrap()
}

async fn on_a_thread<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    spawn_blocking(|| thread::spawn(work).join()).await.unwrap().expect("no panic")
}

#[tokio::test]
async fn a_plain_thread_makes_the_first_call_also_through_layers() {
    for system in SYSTEMS {
        let world = World::new(1).await;
        for builder in [world.builder(), world.builder().layer(TimeoutLayer::new(SECOND * 60))] {
            let client = builder.grpc_timeout(SECOND * 60).build().await.unwrap();
            on_a_thread(move || block_on(Job::read(5).send(&client, system))).await.unwrap();
        }
    }
}

#[tokio::test]
async fn a_first_call_from_a_runtime_that_then_rests_holds_up_no_other_call() {
    for system in SYSTEMS {
        let world = World::new(1).await;
        let client = world.client().await;
        let shared = client.clone();
        let resting = on_a_thread(move || {
            let runtime = small_runtime();
            runtime.block_on(Job::write(0).send(&shared, system)).unwrap();
            runtime
        });
        let resting = resting.await;
        let result = Job::write(0).send(&client, system).await;
        resting.shutdown_background();
        result.unwrap();
        assert_eq!(world.machines[0].state.lock().dials, 1);
    }
}

#[tokio::test]
async fn a_client_outlives_the_runtime_that_built_it() {
    let world = World::new(1).await;
    let builder = world.builder();
    let client: Client = on_a_thread(|| small_runtime().block_on(builder.build()).unwrap()).await;
    for system in SYSTEMS {
        Job::write(0).send(&client, system).await.unwrap();
    }
    let with_deadline = client.with_options(proconsul_rpc::CallOptions::new().timeout(SECOND * 60));
    for client in [client, with_deadline] {
        let echoed = async { Job::write(0).echo(&client, vec![1, 2]).await?.try_collect::<Vec<_>>().await };
        assert_eq!(tokio::time::timeout(SECOND * 60, echoed).await.unwrap().unwrap(), [1, 2]);
        assert_eq!(watch_value(&client).changed().await.unwrap(), 0);
    }
}

#[tokio::test(start_paused = true)]
async fn a_reply_that_has_arrived_in_time_is_returned_however_late_it_is_polled() {
    for (system, reply_bytes) in [(System::NetRpc, 1), (System::Grpc, 1), (System::Grpc, 200_000)] {
        // The first polls end before the reply, or between its headers and its end.
        for polled_for in [MS, MS * 150] {
            let world = World::new(1).await;
            let client = world.client().await.with_options(proconsul_rpc::CallOptions::new().timeout(SECOND * 2));
            Job::write(0).send(&client, system).await.unwrap();
            world.set_links(|link| link.bytes_per_second = Some(1_000_000));
            let mut call = Box::pin(Job { reply_bytes, ..Job::write(100) }.send(&client, system));
            let result = match tokio::time::timeout(polled_for, &mut call).await {
                Ok(result) => result,
                Err(_) => sleep(SECOND * 10).then(|()| call).await,
            };
            assert_eq!(result.unwrap(), 0);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_idle_connection_stays_unless_it_has_a_timeout() {
    for (system, timeout) in SYSTEMS.into_iter().flat_map(|system| [(system, None), (system, Some(SECOND * 120))]) {
        let world = World::new(1).await;
        let builder = timeout.into_iter().fold(world.builder(), |builder, timeout| builder.idle_timeout(timeout));
        let client = builder.build().await.unwrap();
        for _ in 0..2 {
            Job::write(0).send(&client, system).await.unwrap();
            sleep(SECOND * 180).await;
        }
        assert_eq!(world.machines[0].state.lock().dials, if timeout.is_some() { 2 } else { 1 }, "{system:?}");
    }
}

/// Under a paused clock, each timer of an idle client costs real time.
#[tokio::test(start_paused = true)]
async fn an_idle_client_rarely_wakes_its_runtime_and_resumes_its_probes_with_the_next_call() {
    let world = World::new(2).await;
    let client = world.builder().balance(proconsul_rpc::Balance::FirstListed).build().await.unwrap();
    sleep(SECOND * 3700).await;
    let parks = tokio::runtime::Handle::current().metrics().worker_park_count(0);
    assert!(parks < 360, "{parks}");

    world.machines[0].kill();
    for _ in 0..5 {
        assert_eq!(Job::write(500).send(&client, System::NetRpc).await.unwrap(), 1);
    }
    assert!(client.servers().iter().any(|view| view.remark.is_some()));
    world.machines[0].start().await;
    sleep(SECOND * 15).await;
    assert!(client.servers().iter().all(|view| view.remark.is_none()));
}
