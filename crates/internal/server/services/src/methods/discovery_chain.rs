//! DiscoveryChain: the routers, splitters and resolvers of a service, compiled. The compiler is `proconsul-state`'s.
//!
//! Source: `discovery_chain_endpoint.go`; golden group `chain`.
use proconsul_netrpc::Fault;
use proconsul_state::WatchSet;
use proconsul_structs::{
    discovery_chain::{DiscoveryChainRequest, DiscoveryChainResponse},
    methods::discovery_chain::Get,
};
use proconsul_types::WireText;

use crate::{
    Access, View,
    acl::spellings,
    blocking::{Found, Query, fingerprint_of, query},
    call::Methods,
    methods::{catalog::filtered, intention::in_mesh},
};

pub(crate) fn register(methods: &mut Methods) {
    let context = &methods.context();
    methods.add::<Get>(query(context, Chain).routed(in_mesh));
}

struct Chain;

impl Query for Chain {
    type Method = Get;

    fn evaluate(
        &self,
        View { context, at, rights }: View<'_>,
        request: &DiscoveryChainRequest,
        watches: &mut WatchSet,
    ) -> Result<Found<DiscoveryChainResponse>, Fault> {
        rights.demand(Access::ServiceRead(&request.name))?;
        if request.name.is_empty() {
            return Err(WireText::MUST_PROVIDE_SERVICE_NAME.into());
        }
        spellings::demand_stored_chain(rights, at, &request.name)?;
        let mut request = request.clone();
        if request.evaluate_in_datacenter.is_empty() {
            request.evaluate_in_datacenter = context.datacenter.clone();
        }
        let read = at.discovery_chain(&request, watches)?;
        let reply = DiscoveryChainResponse { chain: Some(read.chain.into()), query_meta: filtered(read.index, false) };
        Ok(Found { reply, something: read.is_configured, also: None })
    }

    fn fingerprint(&self, reply: &DiscoveryChainResponse) -> Option<u64> {
        fingerprint_of(&reply.chain)
    }
}
