//! `hashicorp.consul.internal.operator.OperatorService`: transfer of leadership.
use std::sync::Arc;

use proconsul_proto::pboperator::{
    TransferLeaderRequest, TransferLeaderResponse, operator_service_server::OperatorService,
};
use proconsul_services::{Access, Consensus, Context};
use tonic::{Request, Response, Status};

use crate::{Deps, implement::implement, options};

/// Service of the leader.
#[derive(Clone)]
pub(crate) struct Operator {
    context: Arc<Context>,
    node_id: Arc<str>,
    consensus: Arc<dyn Consensus>,
}

impl Operator {
    pub(crate) fn new(deps: &Deps, consensus: Arc<dyn Consensus>) -> Self {
        Self { context: Arc::clone(&deps.context), node_id: Arc::clone(&deps.node_id), consensus }
    }
}

implement! {
    impl OperatorService for Operator {
        fn transfer_leader(TransferLeaderRequest) -> TransferLeaderResponse;
    }
}

impl Operator {
    async fn transfer_leader(
        &self,
        request: Request<TransferLeaderRequest>,
    ) -> Result<Response<TransferLeaderResponse>, Status> {
        options::demand(&self.context, request.metadata(), Access::OperatorWrite).await?;
        let id = request.into_inner().id;
        proconsul_backend::audit::CallRecord::note_target("transfer-leader", id.as_bytes());
        let to = Some(&*id).filter(|id| !id.is_empty());
        if to == Some(&*self.node_id) {
            return Err(Status::unknown("cannot transfer leadership to itself"));
        } else if to.is_some_and(|id| self.consensus.servers().iter().all(|server| server.id != id)) {
            return Err(Status::unknown(format!("Could not find address for server id {id}")));
        }
        self.consensus.transfer(to).await.map_err(|fault| options::unknown(&fault))?;
        Ok(Response::new(TransferLeaderResponse { success: true }))
    }
}
