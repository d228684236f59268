//! The client of the server port's snapshot protocol (type byte 5), which saves and restores snapshots.
use std::io;

use proconsul_agent::host::SnapshotStream;
use proconsul_backend::CallError;
use proconsul_msgpack::{Scan, Scanner, from_slice, to_vec};
use proconsul_mux::Route;
use proconsul_structs::{
    query::QueryMeta,
    snapshot::{SnapshotRequest, SnapshotResponse},
};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader, split};

use crate::remote::servers::Servers;

/// Bytes of a file that are sent at a time.
const PIECE_BYTES: usize = 64 * 1024;

/// Most bytes of a response. It holds an error text and a few numbers.
const RESPONSE_BYTES_MAX: usize = 64 * 1024;

/// Sends the request to one server, once.
pub(crate) async fn through_server(
    servers: &Servers,
    request: &SnapshotRequest,
    input: Option<SnapshotStream>,
) -> Result<(QueryMeta, SnapshotStream), CallError> {
    servers.admit()?;
    let (from_server, mut to_server) = split(Box::pin(servers.open(Route::Snapshot)).await?);
    let mut from_server = BufReader::new(from_server);
    let meta = exchange_snapshot(&mut from_server, &mut to_server, request, input).await?;
    Ok((meta, Box::pin(from_server)))
}

/// Sends a request and `input`, the file of a restore, and reads the response. The file of a save stays in `from_server`.
///
/// # Errors
/// The server refused the request, `input` failed, or the connection did.
pub(crate) async fn exchange_snapshot(
    from_server: &mut (dyn AsyncRead + Send + Unpin),
    to_server: &mut (dyn AsyncWrite + Send + Unpin),
    request: &SnapshotRequest,
    input: Option<SnapshotStream>,
) -> Result<QueryMeta, CallError> {
    let request = to_vec(request).map_err(failed)?;
    let response = tokio::select! {
        biased;
        response = read_response(from_server) => response.map_err(failed)?,
        error = upload(to_server, &request, input) => return Err(failed(format!("failed to read snapshot file: {error}"))),
    };
    if response.error.is_empty() { Ok(response.query_meta) } else { Err(CallError::Failed(response.error)) }
}

/// Sends the request and the file. It returns only if the file cannot be read: a server that stops reading says why in its response.
async fn upload(
    to: &mut (dyn AsyncWrite + Send + Unpin),
    request: &[u8],
    mut input: Option<SnapshotStream>,
) -> io::Error {
    let mut is_open = to.write_all(request).await.is_ok();
    let mut piece = vec![0; PIECE_BYTES];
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
async fn read_response(from: &mut (dyn AsyncRead + Send + Unpin)) -> io::Result<SnapshotResponse> {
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
