//! Routes of snapshots. The file is streamed in both directions, and never held in memory.
use proconsul_structs::snapshot::{SnapshotOp, SnapshotRequest};
use tokio_util::io::{ReaderStream, StreamReader};

use crate::prelude::*;

pub(super) static ROUTES: &[Route] = &[
    Route::get("/v1/snapshot", handler!(save))
        .calls("Snapshot")
        .needs("acl:write")
        .summary("Returns a snapshot of the servers' state, as a gzipped tar archive.")
        .params(&[Param::DC, Param::new("stale", "Lets any server respond, not only the leader.")]),
    Route::put("/v1/snapshot", handler!(restore))
        .calls("Snapshot")
        .needs("acl:write")
        .summary("Replaces the servers' state with the snapshot in the body.")
        .params(&[Param::DC]),
];

/// Largest chunk of a response.
const CHUNK_BYTES: usize = 64 << 10;

async fn save(request: &Request) -> Result<Response> {
    let (meta, file) = request.host().snapshot(arguments(request, SnapshotOp::SAVE), None).await?;
    request.set_meta(&meta);
    Ok(Response::stream("application/x-gzip", Box::pin(ReaderStream::with_capacity(file, CHUNK_BYTES))))
}

async fn restore(request: &Request) -> Result<Response> {
    let file = Box::pin(StreamReader::new(request.body_stream()));
    request.host().snapshot(arguments(request, SnapshotOp::RESTORE), Some(file)).await?;
    Ok(Response::empty())
}

fn arguments(request: &Request, op: SnapshotOp) -> SnapshotRequest {
    SnapshotRequest { datacenter: request.datacenter(), token: request.token(), allow_stale: request.has("stale"), op }
}
