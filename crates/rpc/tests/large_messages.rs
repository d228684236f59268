//! The memory that large messages allocate. This binary has one test, because the allocator counts the whole process.
use std::{alloc::System, future::pending, sync::LazyLock, time::Duration};

use bytes::Bytes;
use futures_util::{FutureExt, future::join_all};
use proconsul_rpc::{Client, Result, Server, Streaming};
use serde::{Deserialize, Serialize};
use stats_alloc::{INSTRUMENTED_SYSTEM, Region, Stats, StatsAlloc};
use tokio::sync::Semaphore;

#[global_allocator]
static ALLOCATOR: &StatsAlloc<System> = &INSTRUMENTED_SYSTEM;

const MIB: usize = 1 << 20;
const CALLS: usize = 8;

static CONTENT: LazyLock<Bytes> = LazyLock::new(|| (0..3 * MIB).map(|at| (at % 251) as u8).collect());

/// Gets a permit for each handler of `put_and_wait`.
static WAITING: Semaphore = Semaphore::const_new(0);

#[derive(Serialize, Deserialize)]
struct Part(#[serde(with = "proconsul_rpc::shared_bytes")] Bytes);

#[proconsul_rpc::service]
trait Files {
    async fn put(&self, content: Bytes) -> Result<bool>;
    async fn put_text(&self, text: String) -> Result<usize>;
    async fn put_and_wait(&self, content: Bytes) -> Result<()>;
    async fn get(&self, bytes: usize) -> Result<Bytes>;
    async fn parts(&self, lengths: Vec<usize>) -> Result<Streaming<Part>>;
}

impl Files for () {
    async fn put(&self, content: Bytes) -> Result<bool> {
        Ok(content == *CONTENT)
    }

    async fn put_text(&self, text: String) -> Result<usize> {
        Ok(text.len())
    }

    async fn put_and_wait(&self, content: Bytes) -> Result<()> {
        drop(content);
        WAITING.add_permits(1);
        pending().await
    }

    async fn get(&self, bytes: usize) -> Result<Bytes> {
        Ok(CONTENT.slice(..bytes))
    }

    async fn parts(&self, lengths: Vec<usize>) -> Result<Streaming<Part>> {
        Ok(Streaming::of(lengths.into_iter().map(|length| Part(CONTENT.slice(..length)))))
    }
}

/// Returns the bytes that a call allocates once earlier calls have left their buffers.
async fn allocated_by(call: impl AsyncFn() -> Result<bool>) -> Result<usize> {
    let mut least = usize::MAX;
    for _ in 0..CALLS {
        let region = Region::new(ALLOCATOR);
        assert!(call().await?, "the message has arrived whole");
        least = least.min(region.change().bytes_allocated);
    }
    Ok(least)
}

fn held(Stats { bytes_allocated, bytes_deallocated, .. }: Stats) -> usize {
    bytes_allocated.saturating_sub(bytes_deallocated)
}

/// Returns the bytes that ten items of 20 kB keep allocated, after each has followed an item of 2 MiB.
async fn kept_by_small_items(client: &FilesClient) -> Result<usize> {
    let (mut parts, mut kept) = (client.parts([2 * MIB, 20_000].repeat(10)).await?, Vec::new());
    while let Some(Part(part)) = parts.message().await? {
        kept.extend((part.len() < MIB).then_some(part));
    }
    drop(parts);
    let region = Region::new(ALLOCATOR);
    drop(kept);
    Ok(region.change().bytes_deallocated)
}

/// Returns the bytes that 100 calls of 30 kB keep allocated while they wait for their replies.
async fn kept_by_waiting_calls(client: &FilesClient) -> usize {
    let region = Region::new(ALLOCATOR);
    tokio::select! {
        results = join_all((0..100).map(|_| client.put_and_wait(CONTENT.slice(..30_000)))) => panic!("{results:?}"),
        kept = WAITING.acquire_many(100).map(|_| held(region.change())) => kept,
    }
}

#[tokio::test]
async fn large_messages_reuse_their_buffers_and_an_idle_connection_holds_none() -> Result<()> {
    let server = Server::builder().service(FilesServer::new(())).bind("127.0.0.1:0").await?;
    let client = FilesClient::new(&Client::builder().servers([server.address()]).build().await?);
    // This makes the content, the connection and the buffers of the thread.
    client.get(1).await?;
    let whole_test = Region::new(ALLOCATOR);

    let kept = kept_by_waiting_calls(&client).await;
    assert!(kept < 1_500_000, "calls whose requests have left keep {kept} bytes");

    // The receiver's value takes 3 MiB, and a copy of the sender's `String` as much again.
    let bytes = CONTENT.len();
    let request = allocated_by(async || Ok(client.put(CONTENT.clone()).await?)).await?;
    let text = allocated_by(async || Ok(client.put_text("x".repeat(bytes)).await? == bytes)).await?;
    let reply = allocated_by(async || Ok(client.get(bytes).await? == *CONTENT)).await?;
    assert!(request < bytes + MIB && text < 2 * bytes + MIB && reply < bytes + MIB, "{request}, {text}, {reply}");

    let kept = kept_by_small_items(&client).await?;
    assert!((200_000..600_000).contains(&kept), "small items keep {kept} bytes");

    // A thread of the process frees the spare buffers, by the real clock. This thread lives on, as a worker of a server does.
    let is_idle = async {
        while held(whole_test.change()) >= MIB {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), is_idle).await.expect("the buffers are freed");
    Ok(())
}
