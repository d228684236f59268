//! Operator: Raft's configuration, autopilot and usage counts.
mod autopilot; // configuration and state of autopilot
mod consensus; // trait for the servers of a datacenter
mod raft; // Raft's configuration
mod sole_server; // consensus of a server without Raft
mod usage; // usage counts

use std::sync::Arc;

pub use consensus::{Consensus, ConsensusFuture};
use parking_lot::Mutex;
use proconsul_msgpack::DecodeError;
use proconsul_netrpc::{Answer, Call, Fault, Handler, HandlerFuture, Registry, Reply, probe};
use proconsul_structs::{
    Method, RpcInfo,
    methods::operator::{
        AutopilotGetConfiguration, AutopilotSetConfiguration, AutopilotState, RaftGetConfiguration,
        RaftRemovePeerByAddress, RaftRemovePeerByID, ServerHealth,
    },
    query::DcSpecificRequest,
};
use serde::{Serialize, de::DeserializeOwned};
pub use sole_server::SoleServer;
pub(crate) use usage::register;

use crate::{Access, Context, at_once::at_once, gate::decode_request_of};

/// Registers the methods of `Operator` about Raft and autopilot.
pub fn register_consensus(registry: &mut Registry, context: &Arc<Context>, consensus: &Arc<dyn Consensus>) {
    registry.insert(RaftGetConfiguration::INDEX, raft::configuration(context, Arc::clone(consensus)));
    let mut methods = Methods { registry, context, consensus };
    methods.write::<RaftRemovePeerByAddress>(raft::remove_by_address);
    methods.write::<RaftRemovePeerByID>(raft::remove_by_id);
    methods.read::<AutopilotGetConfiguration>(autopilot::configuration);
    methods.write::<AutopilotSetConfiguration>(autopilot::set_configuration);
    methods.read::<AutopilotState>(autopilot::state);
    methods.read::<ServerHealth>(autopilot::health);
}

type Read<R> = fn(&Context, &dyn Consensus) -> Result<R, Fault>;
type Begin<Q, R> = fn(&Context, &dyn Consensus, Q) -> Result<ConsensusFuture<Result<R, Fault>>, Fault>;

struct Methods<'a> {
    registry: &'a mut Registry,
    context: &'a Arc<Context>,
    consensus: &'a Arc<dyn Consensus>,
}

impl Methods<'_> {
    /// Registers a method that needs `operator:read`.
    fn read<M>(&mut self, read: Read<M::Reply>)
    where
        M: Method<Request = DcSpecificRequest, Reply: Serialize + Send + 'static> + 'static,
    {
        let consensus = Arc::clone(self.consensus);
        let handler = at_once::<M, _>(self.context, move |caller, _| {
            caller.rights.demand(Access::OperatorRead)?;
            read(caller.context, &*consensus)
        });
        self.registry.insert(M::INDEX, handler);
    }

    /// Registers a method that needs `operator:write`.
    fn write<M>(&mut self, begin: Begin<M::Request, M::Reply>)
    where
        M: Method<Request: DeserializeOwned + RpcInfo + 'static, Reply: Serialize + Send + 'static>,
    {
        let (context, consensus) = (Arc::clone(self.context), Arc::clone(self.consensus));
        self.registry.insert(M::INDEX, Change { context, consensus, begin: Mutex::new(begin) });
    }
}

/// Handler of a method that changes the cluster.
struct Change<Q, R> {
    context: Arc<Context>,
    consensus: Arc<dyn Consensus>,
    /// Locked while it runs, so that no other call comes between its check and its append.
    begin: Mutex<Begin<Q, R>>,
}

impl<Q: DeserializeOwned + RpcInfo, R: Serialize + Send + 'static> Handler for Change<Q, R> {
    fn handle(&self, call: Call<'_>) -> HandlerFuture {
        let begun = decode_request_of::<Q>(call.info.method_index, call.body).and_then(|request| {
            self.context.check_destination(&request)?;
            self.context.authorizers.of(request.token())?.demand(Access::OperatorWrite)?;
            (self.begin.lock())(&self.context, &*self.consensus, request)
        });
        match begun {
            Ok(change) => HandlerFuture::pending(async { Ok(Answer::Now(Reply::value(change.await?))) }),
            Err(fault) => HandlerFuture::ready(Err(fault)),
        }
    }

    fn probe(&self, partial: &[u8]) -> Result<(), DecodeError> {
        probe::<Q>(partial)
    }
}
