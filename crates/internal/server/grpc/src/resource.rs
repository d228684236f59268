//! `hashicorp.consul.resource.ResourceService`: storage of the v2 API's resources, under registered types.
//!
//! A request is checked before anything is read, in Consul's order and with its texts: fields, type, tenancy, permissions, then the stored
//! resource. A write reads the resource, decides, and appends to the log with the version that it read (compare and swap). Unique ids and
//! generations are made before the log, so that every server applies the same.
//!
//! Source: Consul 1.21, `agent/grpc-external/services/resource` and `internal/resource`; golden cases
//! `grpc-external/resource-*`.
mod backend; // storage, as the methods see it
mod delete; // Delete
mod deletion; // resources marked for deletion
mod demo; // types for demonstration
mod errors; // statuses with Consul's texts
mod forwarding; // reads and writes that followers forward to the leader
mod leader; // calls from a follower to the leader
mod list; // List
mod list_by_owner; // ListByOwner
mod multicluster; // exported services
mod mutate_and_validate; // MutateAndValidate, and the first half of Write
mod read; // Read
mod reaper; // deletion of a deleted resource's children
mod registry; // registered types
mod retry; // retries after a conflict
mod rights; // access rules of each type
mod ulid; // ids that sort by time
mod unpack; // a resource's data as its message
mod validate; // checks of a request's fields
mod watch_list; // WatchList
mod watches; // subscribers to lists
mod write; // Write
mod write_status; // WriteStatus

use std::sync::Arc;

use proconsul_proto_public::pbresource::{
    DeleteRequest, DeleteResponse, ListByOwnerRequest, ListByOwnerResponse, ListRequest, ListResponse,
    MutateAndValidateRequest, MutateAndValidateResponse, ReadRequest, ReadResponse, WatchListRequest, WriteRequest,
    WriteResponse, WriteStatusRequest, WriteStatusResponse, resource_service_server::ResourceService,
};
use proconsul_services::Context;
use tonic::{Request, Response, Status};

use crate::{Cluster, implement::implement};
use backend::Backend;
pub(crate) use forwarding::Forwarding;
pub use reaper::{Reaper, SECOND_PASS_DELAY};
use watch_list::Events;
pub use watches::WATCHES_MAX;
pub(crate) use watches::Watches;

#[derive(Clone)]
pub(crate) struct Resources {
    backend: Backend,
    watches: Arc<Watches>,
}

impl Resources {
    /// Service whose subscribers are in `watches`. Makes `watches` follow the store.
    pub(crate) fn new(context: &Arc<Context>, watches: Arc<Watches>) -> Self {
        context.store.follow(&watches);
        Self::with_watches(context, watches)
    }

    /// Makes writes and consistent reads go to the leader of this cluster.
    pub(crate) fn in_cluster(mut self, cluster: Option<Cluster>) -> Self {
        self.backend.cluster = cluster;
        self
    }

    /// Service with `watches` that follow the store already.
    fn with_watches(context: &Arc<Context>, watches: Arc<Watches>) -> Self {
        Self { backend: Backend::new(context), watches }
    }
}

implement! {
    impl ResourceService for Resources {
        type WatchListStream = Events;
        fn read(ReadRequest) -> ReadResponse;
        fn write(WriteRequest) -> WriteResponse;
        fn write_status(WriteStatusRequest) -> WriteStatusResponse;
        fn list(ListRequest) -> ListResponse;
        fn list_by_owner(ListByOwnerRequest) -> ListByOwnerResponse;
        fn delete(DeleteRequest) -> DeleteResponse;
        fn watch_list(WatchListRequest) -> Events;
        fn mutate_and_validate(MutateAndValidateRequest) -> MutateAndValidateResponse;
    }
}

impl Resources {
    async fn read(&self, request: Request<ReadRequest>) -> Result<Response<ReadResponse>, Status> {
        self.read_one(request).await.map(Response::new)
    }

    async fn write(&self, request: Request<WriteRequest>) -> Result<Response<WriteResponse>, Status> {
        let (metadata, _, WriteRequest { resource }) = request.into_parts();
        let resource = Some(self.write_one(&metadata, resource).await?);
        Ok(Response::new(WriteResponse { resource }))
    }

    async fn write_status(
        &self,
        request: Request<WriteStatusRequest>,
    ) -> Result<Response<WriteStatusResponse>, Status> {
        self.write_status_of(request).await.map(Response::new)
    }

    async fn list(&self, request: Request<ListRequest>) -> Result<Response<ListResponse>, Status> {
        self.list_all(request).await.map(Response::new)
    }

    async fn list_by_owner(
        &self,
        request: Request<ListByOwnerRequest>,
    ) -> Result<Response<ListByOwnerResponse>, Status> {
        self.list_owned(request).await.map(Response::new)
    }

    async fn delete(&self, request: Request<DeleteRequest>) -> Result<Response<DeleteResponse>, Status> {
        self.delete_one(request).await.map(|()| Response::new(DeleteResponse {}))
    }

    async fn watch_list(&self, request: Request<WatchListRequest>) -> Result<Response<Events>, Status> {
        self.subscribe(request).await.map(Response::new)
    }

    async fn mutate_and_validate(
        &self,
        request: Request<MutateAndValidateRequest>,
    ) -> Result<Response<MutateAndValidateResponse>, Status> {
        let (metadata, _, MutateAndValidateRequest { resource }) = request.into_parts();
        let resource = Some(self.mutated_and_valid(&metadata, resource).await?);
        Ok(Response::new(MutateAndValidateResponse { resource }))
    }
}

#[cfg(test)]
mod tests;
