//! Calls that move many bytes in one direction, for the benchmark of round trips.
//!
//! Every message is a byte string. A request that wants bytes back begins with their number, and the reply to an upload
//! is the number of bytes received. Both are big-endian and take four bytes.
use std::iter::repeat_n;

use anyhow::{Result, bail, ensure};
use bytes::Bytes;

use crate::load::EchoClient;

/// The size of a message that goes against the direction of the transfer.
const SMALL_BYTES: usize = 100;
const CHUNK_BYTES: usize = 64 << 10;

/// Makes the call that a command names, and checks that all bytes have arrived.
pub(crate) async fn run<C: EchoClient>(mut client: C, command: String, bytes: usize) -> Result<()> {
    let is_complete = match command.as_str() {
        "request" => client.fetch(with_count(SMALL_BYTES, bytes)).await?.len() == SMALL_BYTES,
        "reply" => client.fetch(with_count(bytes, SMALL_BYTES)).await?.len() == bytes,
        "download" => client.download(with_count(bytes, SMALL_BYTES)).await? == bytes,
        "upload" => count_in(&client.upload(bytes).await?) == bytes,
        _ => bail!("unknown command"),
    };
    ensure!(is_complete, "the {command} lacks bytes");
    Ok(())
}

/// Returns the reply that a request asks for.
pub fn reply_to(request: &[u8]) -> Bytes {
    vec![7; count_in(request)].into()
}

/// Returns the items of a stream of this many bytes.
pub fn chunks(bytes: usize) -> impl Iterator<Item = Bytes> {
    repeat_n(Bytes::from_static(&[7; CHUNK_BYTES]), bytes / CHUNK_BYTES)
}

/// Returns the reply to an upload of this many bytes.
pub fn receipt(bytes: usize) -> Bytes {
    with_count(bytes, SMALL_BYTES)
}

/// Returns the number with which a message begins.
pub fn count_in(message: &[u8]) -> usize {
    message.first_chunk().map_or(0, |count| u32::from_be_bytes(*count) as usize)
}

fn with_count(count: usize, length: usize) -> Bytes {
    let mut message = (count as u32).to_be_bytes().to_vec();
    message.resize(length, 7);
    message.into()
}
