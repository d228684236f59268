//! Snapshots over a connection that speaks the protocol of type byte 5. On a server the connection is in memory, so that the server
//! checks and forwards the request as any other.
use std::{
    io,
    pin::Pin,
    task::{Context, Poll, ready},
};

use futures_util::FutureExt;
use proconsul_agent::host::SnapshotStream;
use proconsul_backend::CallError;
use proconsul_msgpack::{Scan, Scanner, from_slice, to_vec};
use proconsul_mux::Route;
use proconsul_router::{Destination, Io};
use proconsul_structs::{
    query::QueryMeta,
    snapshot::{SnapshotRequest, SnapshotResponse},
};
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadBuf, ReadHalf, duplex, split},
    task::JoinHandle,
};

use super::Servers;

/// Bytes that the connection buffers in each direction.
const BUFFER_BYTES: usize = 64 * 1024;

/// Most bytes of a response, which may come from another server. It holds an error text and a few numbers.
const RESPONSE_BYTES_MAX: usize = 64 * 1024;

/// Sends the request and `input`, and returns the response with the bytes that follow it.
pub(super) async fn exchange(
    servers: &Servers,
    own_datacenter: &str,
    request: SnapshotRequest,
    input: Option<SnapshotStream>,
) -> Result<(QueryMeta, SnapshotStream), CallError> {
    let request = to_vec(&request).map_err(failed)?;
    let (connection, served): (Box<dyn Io>, _) = match servers {
        Servers::Own(server) => {
            let ((near, mut far), server) = (duplex(BUFFER_BYTES), server.clone());
            // The task ends when this side of the connection is dropped. It is not aborted, so that a restore that has reached the log
            // ends as it does for a client on the port.
            (Box::new(near), Some(tokio::spawn(async move { server.serve_snapshot(&mut far).await })))
        }
        Servers::Remote(router) => {
            let opened = Box::pin(router.open(Destination::Datacenter(own_datacenter), Route::Snapshot)).await;
            (Box::new(opened.map_err(|error| failed(error.wire_text()))?), None)
        }
    };
    let (from_server, to_server) = split(connection);
    let mut download = Download { from_server, served };
    let response = tokio::select! {
        biased;
        response = read_response(&mut download) => response.map_err(failed)?,
        error = upload(to_server, &request, input) => return Err(failed(format!("failed to read snapshot file: {error}"))),
    };
    if !response.error.is_empty() {
        return Err(CallError::Failed(response.error));
    }
    Ok((response.query_meta, Box::pin(download)))
}

/// Sends the request and the file. It returns only if the file cannot be read: a server that stops reading says why in its response.
async fn upload(mut to: impl AsyncWrite + Unpin, request: &[u8], mut input: Option<SnapshotStream>) -> io::Error {
    let mut is_open = to.write_all(request).await.is_ok();
    let mut piece = vec![0; BUFFER_BYTES];
    while is_open && let Some(input) = &mut input {
        match input.read(&mut piece).await {
            Ok(0) => break,
            Ok(read) => is_open = to.write_all(&piece[..read]).await.is_ok(),
            Err(error) => return error,
        }
    }
    let _closed_already = to.shutdown().await;
    std::future::pending().await
}

/// Reads the response byte by byte, so that the file behind it stays in the connection.
async fn read_response(from: &mut Download) -> io::Result<SnapshotResponse> {
    let (mut scanner, mut bytes) = (Scanner::default(), Vec::new());
    while bytes.len() < RESPONSE_BYTES_MAX {
        let byte = from.read_u8().await?;
        bytes.push(byte);
        if let Scan::Complete { .. } = scanner.feed(&[byte]).map_err(io::Error::other)? {
            return from_slice(&bytes).map_err(io::Error::other);
        }
    }
    Err(io::Error::other(format!("the response has more than {RESPONSE_BYTES_MAX} bytes")))
}

fn failed(error: impl std::fmt::Display) -> CallError {
    CallError::Failed(error.to_string().into())
}

/// Bytes from the server. Their end is an error if the server did not finish the exchange.
struct Download {
    from_server: ReadHalf<Box<dyn Io>>,
    /// `None`: its outcome has been reported, or the server is another process.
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
