//! A follower's calls of the leader's `ForwardingService`.
use std::sync::Arc;

use http::header::{CONTENT_TYPE, TE};
use proconsul_proto::{
    pbstatus,
    pbstorage::{GroupVersionMismatchErrorDetails, forwarding_service_server::SERVICE_NAME},
};
use prost::Message;
use tonic::{
    Code, Status,
    codec::{Codec, Streaming},
};
use tonic_prost::ProstCodec;

use super::backend::StorageError;
use crate::{EXTERNAL_MESSAGE_BYTES_MAX, Handler, other_datacenters::one_message};

/// Connection to the leader, on byte 9 of its server port.
pub(super) struct Leader(pub(super) Box<dyn Handler>);

impl Leader {
    /// Calls a method once: a write whose answer is lost may have been applied.
    pub(super) async fn call<R: Message + Default + 'static>(
        &self,
        method: &str,
        request: impl Message + Default + 'static,
    ) -> Result<R, StorageError> {
        let request = http::Request::post(format!("/{SERVICE_NAME}/{method}"))
            .header(CONTENT_TYPE, "application/grpc")
            .header(TE, "trailers")
            .body(one_message(request))
            .map_err(|error| StorageError::Other(error.to_string()))?;
        let Ok(response) = self.0.call(request).await;
        let (head, body) = response.into_parts();
        if let Some(status) = Status::from_header_map(&head.headers) {
            return Err(from_status(status));
        }
        let decoder = ProstCodec::<(), R>::default().decoder();
        let mut replies = Streaming::new_response(decoder, body, head.status, None, Some(EXTERNAL_MESSAGE_BYTES_MAX));
        let reply = replies.message().await.map_err(from_status)?;
        // A stream that is dropped before its end is reset.
        replies.trailers().await.map_err(from_status)?;
        reply.ok_or_else(|| StorageError::Other("the leader sent no reply".to_owned()))
    }
}

/// Restores the error that the leader encoded.
pub(super) fn from_status(status: Status) -> StorageError {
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
