//! Operator: Raft's configuration.
//!
//! Source: `operator_raft_endpoint.go`; golden group `operator`.

use proconsul_msgpack::GoStr;
use proconsul_netrpc::Fault;
use proconsul_structs::{
    operator::{RaftConfigurationResponse, RaftRemovePeerRequest, RaftServer},
    query::DcSpecificRequest,
    status::Empty,
};
use proconsul_types::internal::GoQuoted;

use crate::{Consensus, ConsensusFuture, Context, Services, call::Route};

type Removing = Result<ConsensusFuture<Result<Empty, Fault>>, Fault>;

/// A stale read needs no contact with a leader: the recovery from a lost quorum takes its server ids from here.
pub(super) fn route_configuration(_: &Services, request: &mut DcSpecificRequest) -> Result<Route, Fault> {
    Ok(if request.query_options.allow_stale { Route::Datacenter } else { Route::AsSent })
}

/// Lists the servers. The index is zero, as Consul's always is.
pub(super) fn configuration(_: &Context, consensus: &dyn Consensus) -> Result<RaftConfigurationResponse, Fault> {
    Ok(RaftConfigurationResponse { servers: Some(consensus.servers()), index: 0 })
}

pub(super) fn remove_by_address(_: &Context, consensus: &dyn Consensus, request: RaftRemovePeerRequest) -> Removing {
    remove(consensus, "address", &request.address, |server| &server.address)
}

pub(super) fn remove_by_id(_: &Context, consensus: &dyn Consensus, request: RaftRemovePeerRequest) -> Removing {
    remove(consensus, "id", &request.id, |server| &server.id)
}

fn remove(consensus: &dyn Consensus, label: &str, wanted: &GoStr, field: fn(&RaftServer) -> &GoStr) -> Removing {
    let Some(server) = consensus.servers().into_iter().find(|server| field(server) == wanted) else {
        let wanted = wanted.to_str_lossy();
        return Err(Fault::answer(format!("{label} {} was not found in the Raft configuration", GoQuoted(&wanted))));
    };
    let removal = consensus.remove(&server.id.to_str_lossy());
    Ok(Box::pin(async move {
        removal.await?;
        tracing::info!(id = %server.id, address = %server.address, "an operator removed a server from the cluster");
        Ok(Empty {})
    }))
}
