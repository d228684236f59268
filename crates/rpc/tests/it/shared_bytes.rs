//! A field with the adapter `shared_bytes` is not copied, and arrives as it does without the adapter.
use std::net::IpAddr;

use bytes::Bytes;
use proconsul_rpc::{MESSAGE_BYTES_MAX, Result, Server};
use serde::{Deserialize, Serialize};

use crate::{fixture::*, tap::Tapped};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Blob(#[serde(with = "proconsul_rpc::shared_bytes")] Bytes);

/// Returns true if the blobs lie in one message, with only the head of a long byte string between them.
fn are_in_one_message(blobs: &[Blob]) -> bool {
    blobs.windows(2).all(|pair| pair[0].0.as_ptr_range().end.addr() + 5 == pair[1].0.as_ptr().addr())
}

#[proconsul_rpc::service]
trait Album {
    async fn echo(&self, blobs: Vec<Blob>) -> Result<(bool, Vec<Blob>)> {
        Ok((are_in_one_message(&blobs), blobs))
    }
    async fn mixed(&self, first: Blob, address: Option<IpAddr>, last: Blob) -> Result<(Bytes, Option<IpAddr>, Bytes)> {
        Ok((first.0, address, last.0))
    }
}

impl Album for () {}

fn content() -> Bytes {
    Vec::from_iter(0..251).repeat(4000).into()
}

#[tokio::test(start_paused = true)]
async fn fields_are_written_from_where_they_are_and_read_as_slices_of_their_message() {
    let tapped = Tapped::new(Server::builder().service(AlbumServer::new(()))).await;
    let album = AlbumClient::new(&tapped.client);
    album.echo(Vec::new()).await.unwrap();
    tapped.of_client.lock().clear();
    let content = content();
    let blobs = || vec![Blob(content.slice(..70_000)), Blob(content.slice(1..80_001)), Blob(content.slice(..70_000))];
    let (is_shared, echoed) = album.echo(blobs()).await.unwrap();
    assert!(is_shared && are_in_one_message(&echoed) && echoed == blobs());
    assert!(content.is_unique(), "an idle stream keeps no argument");
    let writes = tapped.of_client.lock();
    let direct = writes.iter().filter(|write| write.address.wrapping_sub(content.as_ptr().addr()) < content.len());
    assert_eq!(direct.map(|write| write.bytes.len()).sum::<usize>(), 220_000);
    assert!(writes.iter().any(|write| write.count("Arguments") == 1), "a list is not taken for several arguments");
}

#[tokio::test(start_paused = true)]
async fn fields_of_any_size_arrive_whole_and_count_towards_the_limit() {
    let album = AlbumClient::new(&proconsul_rpc::Client::mock(AlbumServer::new(())).await.unwrap());
    let content = content();
    for length in [0, 16_383, 16_384, 65_536, 262_144, 1_000_000] {
        for address in [None, Some([10, 0, 0, 7].into())] {
            let (first, last) = (content.slice(..length), content.slice(7..20_000));
            let echoed = album.mixed(Blob(first.clone()), address, Blob(last.clone())).await.unwrap();
            assert!(echoed == (first, address, last), "{length}");
        }
    }
    assert_not_run(album.echo(vec![Blob(vec![0; MESSAGE_BYTES_MAX].into())]).await, "the argument has 16777222 bytes");
}

#[test]
fn other_formats_see_plain_bytes() {
    let blob = Blob(content().slice(..20_000));
    let (json, msgpack) = (serde_json::to_vec(&blob.0).unwrap(), proconsul_msgpack::to_vec(&blob.0).unwrap());
    assert!(serde_json::to_vec(&blob).unwrap() == json && proconsul_msgpack::to_vec(&blob).unwrap() == msgpack);
    assert!(serde_json::from_slice::<Blob>(&json).unwrap() == blob);
    assert!(proconsul_msgpack::from_slice::<Blob>(&msgpack).unwrap() == blob);
}
