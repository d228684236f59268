//! Saves and restores snapshots over an in-memory connection. It speaks the server port's snapshot protocol (type byte 5), so the server
//! authorizes and forwards the request like a remote one.
use std::{
    io,
    pin::Pin,
    task::{Context, Poll, ready},
};

use crate::remote::exchange_snapshot;
use futures_util::FutureExt;
use proconsul_agent::host::SnapshotStream;
use proconsul_backend::CallError;
use proconsul_server::internal::LocalServer;
use proconsul_structs::{query::QueryMeta, snapshot::SnapshotRequest};
use tokio::{
    io::{AsyncRead, DuplexStream, ReadBuf, ReadHalf, duplex, split},
    task::JoinHandle,
};

/// Bytes that the connection buffers in each direction.
const BUFFER_BYTES: usize = 64 * 1024;

/// Sends the request and `input`, and returns the response with the bytes that follow it.
pub(super) async fn exchange(
    server: LocalServer,
    request: SnapshotRequest,
    input: Option<SnapshotStream>,
) -> Result<(QueryMeta, SnapshotStream), CallError> {
    let (near, mut far) = duplex(BUFFER_BYTES);
    let (from_server, mut to_server) = split(near);
    // The task ends when this side of the connection is dropped. It is not aborted, so that a restore that has reached the log ends
    // as it does for a client on the port.
    let served = tokio::spawn(async move { server.serve_snapshot(&mut far).await });
    let mut download = Download { from_server, served: Some(served) };
    let meta = exchange_snapshot(&mut download, &mut to_server, &request, input).await?;
    Ok((meta, Box::pin(download)))
}

/// Bytes from the server. Their end is an error if the server did not finish the exchange.
struct Download {
    from_server: ReadHalf<DuplexStream>,
    /// `None`: its outcome has been reported.
    served: Option<JoinHandle<Result<(), String>>>,
}

impl AsyncRead for Download {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let room = buffer.remaining();
        ready!(Pin::new(&mut self.from_server).poll_read(cx, buffer))?;
        let is_end = room > 0 && buffer.remaining() == room;
        let Some(served) = self.served.as_mut().filter(|_| is_end) else { return Poll::Ready(Ok(())) };
        let outcome = ready!(served.poll_unpin(cx));
        self.served = None;
        Poll::Ready(outcome.map_err(io::Error::other)?.map_err(io::Error::other))
    }
}
