//! Operator: Raft's configuration, autopilot and usage counts.
mod autopilot; // configuration and state of autopilot
mod consensus; // the trait through which handlers use Raft and autopilot
mod raft; // Raft's configuration
mod sole_server; // consensus of a server without Raft
mod usage; // usage counts

use std::sync::Arc;

pub use consensus::{Consensus, ConsensusFuture};
use parking_lot::Mutex;
use proconsul_netrpc::Fault;
use proconsul_structs::methods::operator::{
    AutopilotGetConfiguration, AutopilotSetConfiguration, AutopilotState, RaftGetConfiguration,
    RaftRemovePeerByAddress, RaftRemovePeerByID, ServerHealth,
};
pub use sole_server::SoleServer;
pub(crate) use usage::register;

use crate::{
    Access, Context,
    call::{Handler, Methods, Servable, future, immediate},
};

/// Registers the methods of `Operator` about Raft and autopilot.
pub(crate) fn register_consensus(methods: &mut Methods, consensus: &Arc<dyn Consensus>) {
    methods.add::<RaftGetConfiguration>(read(consensus, raft::configuration).routed(raft::route_configuration));
    methods.add::<RaftRemovePeerByAddress>(change(consensus, raft::remove_by_address));
    methods.add::<RaftRemovePeerByID>(change(consensus, raft::remove_by_id));
    methods.add::<AutopilotGetConfiguration>(read(consensus, autopilot::configuration));
    methods.add::<AutopilotSetConfiguration>(change(consensus, autopilot::set_configuration));
    methods.add::<AutopilotState>(read(consensus, autopilot::state));
    methods.add::<ServerHealth>(read(consensus, autopilot::health));
}

type Read<R> = fn(&Context, &dyn Consensus) -> Result<R, Fault>;
type Begin<Q, R> = fn(&Context, &dyn Consensus, Q) -> Result<ConsensusFuture<Result<R, Fault>>, Fault>;

/// Handler of a method that needs `operator:read`.
fn read<M: Servable>(consensus: &Arc<dyn Consensus>, read: Read<M::Reply>) -> Handler<M> {
    let consensus = Arc::clone(consensus);
    immediate(move |caller, _| {
        caller.rights.demand(Access::OperatorRead)?;
        read(caller.context, &*consensus)
    })
}

/// Handler of a method that needs `operator:write`.
fn change<M: Servable>(consensus: &Arc<dyn Consensus>, begin: Begin<M::Request, M::Reply>) -> Handler<M> {
    // Locked while it runs, so that no other call comes between its check and its append.
    let (consensus, begin) = (Arc::clone(consensus), Mutex::new(begin));
    future(move |services, rights, request| {
        let allowed = rights.demand(Access::OperatorWrite);
        let begun = allowed.and_then(|()| (begin.lock())(&services.context, &*consensus, request));
        async move { begun?.await }
    })
}
