//! `hashicorp.consul.internal.storage.raft.ForwardingService`: reads and writes that followers forward to the leader, on byte 9 of the
//! server port.
//!
//! The followers have already validated and authorized the requests. So any client of this route may write anything, just as it could
//! append to the Raft log. With TLS, the client needs a certificate of the cluster.
use std::sync::Arc;

use proconsul_proto::pbstorage::{
    DeleteRequest, GroupVersionMismatchErrorDetails, ListRequest, ListResponse, ReadRequest, ReadResponse,
    WriteRequest, WriteResponse, forwarding_service_server::ForwardingService,
};
use proconsul_services::Context;
use tonic::{Code, Request, Response, Status};

use super::{
    backend::{Backend, Consistency, StorageError},
    errors::status,
};
use crate::{details::with_details, implement::implement};

/// Service of the leader.
#[derive(Clone)]
pub(crate) struct Forwarding {
    backend: Backend,
}

impl Forwarding {
    pub(crate) fn new(context: &Arc<Context>) -> Self {
        Self { backend: Backend::new(context) }
    }
}

/// Encodes an error, so that the follower can restore it.
fn to_status(error: StorageError) -> Status {
    let code = match &error {
        StorageError::NotFound => Code::NotFound,
        StorageError::CasFailure => Code::Aborted,
        StorageError::WrongUid => Code::AlreadyExists,
        StorageError::OtherVersion { requested, stored } => {
            let details = GroupVersionMismatchErrorDetails {
                requested_type: Some(requested.clone()),
                stored: Some((**stored).clone()),
            };
            return with_details(&status(Code::OutOfRange, &error), DETAILS, &details);
        }
        StorageError::Other(_) => Code::Internal,
    };
    status(code, error)
}

/// Full name of the message that tells of another version.
pub(super) const DETAILS: &str = "hashicorp.consul.internal.storage.raft.GroupVersionMismatchErrorDetails";

implement! {
    impl ForwardingService for Forwarding {
        fn write(WriteRequest) -> WriteResponse;
        fn delete(DeleteRequest) -> ();
        fn read(ReadRequest) -> ReadResponse;
        fn list(ListRequest) -> ListResponse;
    }
}

impl Forwarding {
    async fn write(&self, request: Request<WriteRequest>) -> Result<Response<WriteResponse>, Status> {
        let resource = request.into_inner().resource.unwrap_or_default();
        let written = self.backend.write_cas(resource).await.map_err(to_status)?;
        Ok(Response::new(WriteResponse { resource: Some(Arc::unwrap_or_clone(written)) }))
    }

    async fn delete(&self, request: Request<DeleteRequest>) -> Result<Response<()>, Status> {
        let DeleteRequest { id, version } = request.into_inner();
        self.backend.delete_cas(id.unwrap_or_default(), version).await.map_err(to_status)?;
        Ok(Response::new(()))
    }

    async fn read(&self, request: Request<ReadRequest>) -> Result<Response<ReadResponse>, Status> {
        let id = request.into_inner().id.unwrap_or_default();
        let found = self.backend.read(Consistency::Strong, &id).await.map_err(to_status)?;
        Ok(Response::new(ReadResponse { resource: Some(Arc::unwrap_or_clone(found)) }))
    }

    async fn list(&self, request: Request<ListRequest>) -> Result<Response<ListResponse>, Status> {
        let resources = self.backend.list(Consistency::Strong, request.into_inner()).await.map_err(to_status)?;
        Ok(Response::new(ListResponse { resources: resources.into_iter().map(Arc::unwrap_or_clone).collect() }))
    }
}
