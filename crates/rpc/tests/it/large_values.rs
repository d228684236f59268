//! Large requests and replies share a connection with small calls, and with calls that are dropped half-way.
use std::{sync::LazyLock, time::Duration};

use bytes::Bytes;
use fastrand::Rng;
use futures_util::FutureExt;
use proconsul_rpc::{Client, Result, Server};
use tokio::{
    task::JoinSet,
    time::{sleep, timeout},
};

const KIB: usize = 1024;

static CONTENT: LazyLock<Bytes> = LazyLock::new(|| {
    let mut content = vec![0; 6 * KIB * KIB];
    Rng::with_seed(0).fill(&mut content);
    content.into()
});

#[proconsul_rpc::service]
trait Slices {
    /// Checks that `sent` is the content from `start` on, and returns so many bytes from there.
    async fn swap(&self, start: usize, sent: Bytes, wanted: usize) -> Result<Option<Bytes>>;
}

impl Slices for () {
    async fn swap(&self, start: usize, sent: Bytes, wanted: usize) -> Result<Option<Bytes>> {
        Ok(CONTENT[start..].starts_with(&sent).then(|| CONTENT.slice(start..start + wanted)))
    }
}

/// Returns a length near one at which a frame, a window or a buffer ends.
fn length(random: &mut Rng) -> usize {
    let round = random.choice([0, 16, 32, 128, 256, 512, 1024, 1031, 5 * 1024]).unwrap() * KIB;
    (round + random.usize(..400)).saturating_sub(300)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 3)]
async fn every_byte_arrives_in_its_own_message() {
    let server = Server::builder().service(SlicesServer::new(())).bind("127.0.0.1:0").await.unwrap();
    let client = SlicesClient::new(&Client::builder().servers([server.address()]).build().await.unwrap());
    let mut callers = JoinSet::new();
    for seed in 0..6 {
        let (client, mut random) = (client.clone(), Rng::with_seed(seed));
        callers.spawn(async move {
            for _ in 0..50 {
                let (start, sent, wanted) = (random.usize(..KIB), length(&mut random), length(&mut random));
                let call = client.swap(start, CONTENT.slice(start..start + sent), wanted);
                let reply = match random.u8(..4) {
                    0 => timeout(Duration::from_micros(random.u64(..5000)), call).await.ok(),
                    _ => Some(call.await),
                };
                let expected = Some(CONTENT.slice(start..start + wanted));
                assert!(reply.is_none_or(|reply| reply.unwrap() == expected), "{sent} for {wanted} bytes, seed {seed}");
            }
        });
    }
    callers.join_all().await;
}

/// `StreamExt::buffered` leaves its futures like this while its consumer is busy.
#[tokio::test(start_paused = true)]
async fn large_replies_arrive_while_their_calls_are_not_polled() {
    const BYTES: usize = 5 * KIB * KIB;
    let server = Server::builder().service(SlicesServer::new(())).in_memory().await.unwrap();
    let client = SlicesClient::new(&Client::builder().in_memory(&server).build().await.unwrap());
    client.swap(0, Bytes::new(), 1).await.unwrap();
    let mut calls: Vec<_> = (0..20).map(|_| Box::pin(client.swap(0, Bytes::new(), BYTES))).collect();
    assert!(calls.iter_mut().all(|call| call.now_or_never().is_none()));
    sleep(Duration::from_secs(30)).await;
    timeout(Duration::from_secs(1), client.swap(0, Bytes::new(), 1)).await.unwrap().unwrap();
    for call in calls {
        assert!(call.await.unwrap() == Some(CONTENT.slice(..BYTES)));
    }
}
