//! Messages that are large, or slow to decode or encode.
use std::sync::{Mutex, mpsc};

use bytes::Bytes;
use futures_util::future::join_all;
use proconsul_rpc::{CallOptions, Client, Method, Result, Server};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use tower::util::MapRequestLayer;

use crate::fixture::*;

/// Receives one sender from each [`Gate`] that blocks its thread. Dropping that sender lets the thread go on.
static BLOCKED: Mutex<Option<tokio::sync::mpsc::Sender<mpsc::Sender<()>>>> = Mutex::new(None);

/// A value whose decoding and encoding block if it is true.
struct Gate(bool);

impl Gate {
    fn pass(&self) {
        if self.0 {
            let (release, released) = mpsc::channel();
            BLOCKED.lock().unwrap().as_ref().unwrap().try_send(release).unwrap();
            assert_eq!(released.recv_timeout(MINUTE / 3), Err(mpsc::RecvTimeoutError::Disconnected));
        }
    }
}

impl Serialize for Gate {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.pass();
        self.0.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Gate {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        bool::deserialize(deserializer).map(Self).inspect(Self::pass)
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_connection_serves_pings_while_a_slow_or_large_message_is_decoded_and_encoded() {
    let (sender, mut blocked) = tokio::sync::mpsc::channel(1);
    *BLOCKED.lock().unwrap() = Some(sender);
    for (has_layer, is_large) in [(false, false), (false, true), (true, false), (true, true)] {
        let builder = Server::builder().service(Method::once("A.Echo", async |_, both: (String, Gate)| Ok(both)));
        let builder = if has_layer { builder.layer(MapRequestLayer::new(|call| call)) } else { builder };
        let server = builder.in_memory().await.unwrap();
        let client = server.client().await.unwrap();
        let echo = |bytes, blocks| client.call::<(String, bool)>("A.Echo", &("x".repeat(bytes), blocks));
        if is_large {
            // The method is then known to be quick.
            echo(0, false).await.unwrap();
        }
        let pings = async {
            for _step in ["decoding", "encoding"] {
                let _release = blocked.recv().await.unwrap();
                client.call::<()>("Status.Ping", &()).await?;
            }
            Ok(())
        };
        tokio::try_join!(echo(if is_large { 300_000 } else { 0 }, true), pings).unwrap();
    }
}

#[tokio::test]
async fn vectors_of_numbers_are_limited_by_their_size_and_others_by_their_elements_too() {
    let server = Server::builder()
        .netrpc_message_bytes_max(700_000)
        .service(Method::once("A.Bytes", async |_, list: Vec<u8>| Ok(list.len())))
        .service(Method::once("A.Texts", async |_, list: Vec<String>| Ok(list.len())));
    let server = server.bind(ANY_PORT).await.unwrap();
    let client = Client::connect(server.address()).await.unwrap();
    // The head of a packed list has seven bytes, and each element has one, whatever its value.
    assert_eq!(client.call::<usize>("A.Bytes", &vec![200_u8; 699_993]).await.unwrap(), 699_993);
    assert_not_run(client.call::<usize>("A.Bytes", &vec![200_u8; 699_994]).await, "larger than 700000 bytes");
    assert_not_run(client.call::<usize>("A.Bytes", &"x".repeat(699_996)).await, "larger than 700000 bytes");
    assert_not_run(client.call::<usize>("A.Texts", &vec![""; 530_000]).await, "too many strings");
    assert_not_run(client.call::<usize>("A.Bytes", &[-1]).await, "a negative integer (-1)");
    assert_not_run(client.call::<usize>("A.Bytes", &"x").await, "expected a list, found a string");
}

#[proconsul_rpc::service]
trait Blobs {
    async fn bare(&self, blob: Bytes) -> Result<Bytes> {
        Ok(blob)
    }
    async fn nested(&self, blobs: Vec<Bytes>) -> Result<Vec<Bytes>> {
        Ok(blobs)
    }
}

impl Blobs for () {}

#[tokio::test(start_paused = true)]
async fn large_messages_arrive_whole_with_and_without_options_and_within_the_limit() {
    let server = Server::builder().service(BlobsServer::new(())).in_memory().await.unwrap();
    let plain = BlobsClient::new(&server.client().await.unwrap());
    let content = &Bytes::from(Vec::from_iter(0..251).repeat(1300));
    for client in [&plain, &plain.with_options(CallOptions::new().metadata("tenant", "bakery"))] {
        let calls = [16_383, 16_384, 65_535, 65_536, 262_144, 300_000].map(|length| async move {
            let blob = content.slice(content.len() - length..);
            assert!(client.bare(blob.clone()).await.unwrap() == blob, "{length}");
            assert!(client.nested(vec![blob.clone()]).await.unwrap() == [blob], "{length}");
        });
        join_all(calls).await;
        assert!(content.is_unique(), "an idle stream keeps no argument");
        let too_large = Bytes::from(vec![0; proconsul_rpc::MESSAGE_BYTES_MAX]);
        assert_not_run(client.bare(too_large).await, "the argument has 16777221 bytes");
    }
}
