//! Operator: Raft's configuration.
//!
//! Source: `operator_raft_endpoint.go`; golden group `operator`.
use std::sync::Arc;

use proconsul_msgpack::GoStr;
use proconsul_netrpc::{Fault, Handler};
use proconsul_structs::{
    methods::operator::RaftGetConfiguration,
    operator::{RaftConfigurationResponse, RaftRemovePeerRequest, RaftServer},
    status::Empty,
};
use proconsul_types::GoQuoted;

use crate::{Access, Caller, Consensus, ConsensusFuture, Context, at_once::in_any_datacenter};

type Removing = Result<ConsensusFuture<Result<Empty, Fault>>, Fault>;

/// Handler that lists the servers. The index is zero, as Consul's always is.
pub(super) fn configuration(context: &Arc<Context>, consensus: Arc<dyn Consensus>) -> impl Handler + use<> {
    in_any_datacenter::<RaftGetConfiguration, _>(context, move |Caller { context, rights }, request| {
        // A stale answer needs no contact with a leader: the recovery from a lost quorum takes its ids from here.
        if request.query_options.allow_stale {
            context.check_datacenter(&request)?;
        } else {
            context.check_destination(&request)?;
        }
        rights.demand(Access::OperatorRead)?;
        Ok(RaftConfigurationResponse { servers: Some(consensus.servers()), index: 0 })
    })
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
