//! The client with which a follower calls the leader's `ForwardingService`.
use std::sync::Arc;

use proconsul_proto::{
    pbstatus,
    pbstorage::{GroupVersionMismatchErrorDetails, forwarding_service_server::SERVICE_NAME},
};
use proconsul_types::GrpcListener;
use prost::Message;
use tonic::{
    Code, Status,
    codec::{Codec, Streaming},
};
use tonic_prost::ProstCodec;

use super::backend::{Backend, StorageError};
use crate::{CallKind, EXTERNAL_MESSAGE_BYTES_MAX, Forwarded, other_datacenters::unary_request};

impl Backend {
    /// Calls a method of the leader, on byte 9 of its server port. `None`: this server handles the request.
    pub(super) async fn forward<R: Message + Default + 'static>(
        &self,
        method: &str,
        kind: CallKind,
        request: &(impl Message + Clone + Default + 'static),
    ) -> Result<Option<R>, StorageError> {
        let Some(cluster) = self.cluster.as_ref().filter(|_| !self.context.leadership.leads()) else { return Ok(None) };
        let request = unary_request(&format!("/{SERVICE_NAME}/{method}"), request.clone()).map_err(from_status)?;
        let forwarded = cluster.leader.forward(GrpcListener::RaftForwarding, kind, request).await;
        let Forwarded::Response(response) = forwarded else { return Ok(None) };
        let (head, body) = response.into_parts();
        if let Some(status) = Status::from_header_map(&head.headers) {
            return Err(from_status(status));
        }
        let decoder = ProstCodec::<(), R>::default().decoder();
        let mut replies = Streaming::new_response(decoder, body, head.status, None, Some(EXTERNAL_MESSAGE_BYTES_MAX));
        let reply = replies.message().await.map_err(from_status)?;
        // A stream that is dropped before its end is reset.
        replies.trailers().await.map_err(from_status)?;
        reply.map(Some).ok_or_else(|| StorageError::Other("the leader sent no reply".to_owned()))
    }
}

/// Restores the error that the leader encoded.
fn from_status(status: Status) -> StorageError {
    match status.code() {
        Code::NotFound => StorageError::NotFound,
        Code::Aborted => StorageError::CasFailure,
        Code::AlreadyExists => StorageError::WrongUid,
        _ => other_version(&status).unwrap_or_else(|| StorageError::Other(status.message().to_owned())),
    }
}

fn other_version(status: &Status) -> Option<StorageError> {
    let all = pbstatus::Status::decode(status.details()).ok()?.details;
    let packed = all.iter().find(|packed| packed.type_url.ends_with(super::forwarding::DETAILS))?;
    let details = GroupVersionMismatchErrorDetails::decode(&*packed.value).ok()?;
    Some(StorageError::OtherVersion { requested: details.requested_type?, stored: Arc::new(details.stored?) })
}
