//! Methods of Internal that tell which services call which.
//!
//! Source: `internal_endpoint.go`, `state/catalog.go`, `state/intention.go`; golden group `internal`.
mod allowed; // services that intentions let a service call, or be called by
mod encoded; // encodes a topology from cached parts
mod neighbours; // upstreams and downstreams of a service, with their instances
mod subject; // the service or gateway whose topology is asked for

use std::{marker::PhantomData, sync::Arc};

use proconsul_entries::intentions::{self, Decisions, Target};
use proconsul_netrpc::{Encode, Fault};
use proconsul_state::{Peer, Tables, WatchSet};
use proconsul_structs::{
    Method,
    catalog::{IndexedServiceList, ServiceName, ServiceSpecificRequest},
    health::CheckServiceNode,
    methods::internal::{IntentionUpstreams, IntentionUpstreamsDestination, ServiceTopology},
    topology::IndexedServiceTopology,
};

use crate::{
    Access, Context, View,
    acl::{spellings, visible},
    blocking::{Found, Query, fingerprint_of, query},
    call::{Handler, Methods},
    methods::{
        catalog::filtered,
        forms::FormCache,
        fragments::{Assembled, Fragments},
        intention::in_mesh,
    },
};

/// Longest service name of a request. It is copied into the keys of dozens of lookups.
const TOPOLOGY_NAME_BYTES_MAX: usize = 1024 * 1024;

pub(crate) fn register(methods: &mut Methods) {
    let context = &methods.context();
    let default_allow = methods.services().features.intentions_allow_by_default();
    methods.add::<ServiceTopology>(query(
        context,
        Topology { default_allow, forms: FormCache::new(), fragments: Fragments::new() },
    ));
    methods.add::<IntentionUpstreams>(upstreams_handler(context, Target::Service, default_allow));
    methods.add::<IntentionUpstreamsDestination>(upstreams_handler(context, Target::Destination, default_allow));
}

fn upstreams_handler<M>(context: &Arc<Context>, target: Target, default_allow: bool) -> Handler<M>
where
    M: Method<Request = ServiceSpecificRequest, Reply = IndexedServiceList> + 'static,
{
    query(context, Upstreams::<M> { target, default_allow, method: PhantomData })
        .routed(|services, request| in_mesh(services, request).and_then(|route| check_named(request).map(|()| route)))
}

fn check_named(request: &ServiceSpecificRequest) -> Result<(), Fault> {
    match request.service_name.len() {
        0 => Err(Fault::answer("Must provide a service name")),
        1..=TOPOLOGY_NAME_BYTES_MAX => Ok(()),
        _ => Err(Fault::answer(format!("the service name is longer than {TOPOLOGY_NAME_BYTES_MAX} bytes"))),
    }
}

/// Reads of one answer, with the greatest of their indexes.
struct Survey<'a> {
    at: &'a Tables,
    watches: &'a mut WatchSet,
    index: u64,
}

impl<'a> Survey<'a> {
    fn read<T>(&mut self, read: impl FnOnce(&'a Tables, &mut WatchSet) -> (u64, T)) -> T {
        let indexed = read(self.at, self.watches);
        self.note(indexed)
    }

    fn note<T>(&mut self, (index, found): (u64, T)) -> T {
        self.index = self.index.max(index);
        found
    }
}

/// Shows the neighbours of a service.
struct Topology {
    default_allow: bool,
    forms: FormCache<CheckServiceNode>,
    fragments: Arc<Fragments<CheckServiceNode>>,
}

impl Query for Topology {
    type Method = ServiceTopology;

    fn evaluate(
        &self,
        View { at, rights, .. }: View<'_>,
        request: &ServiceSpecificRequest,
        watches: &mut WatchSet,
    ) -> Result<Found<IndexedServiceTopology>, Fault> {
        check_named(request)?;
        rights.demand(Access::ServiceRead(&request.service_name))?;
        spellings::demand_stored_service(rights, at, b"", &request.service_name)?;
        let mut survey = Survey { at, watches, index: 0 };
        let mut topology = neighbours::of(&mut survey, request, self.default_allow, &self.forms)?;
        let hidden = visible::check_service_nodes(rights, &mut topology.upstreams)
            | visible::check_service_nodes(rights, &mut topology.downstreams);
        let query_meta = filtered(survey.index, hidden);
        let reply = IndexedServiceTopology { service_topology: Some(topology), filtered_by_acls: hidden, query_meta };
        Ok(Found { reply, something: true, also: Some(at.connect_index(Peer::LOCAL, &request.service_name)) })
    }

    fn encodable(&self, _: &ServiceSpecificRequest, reply: IndexedServiceTopology) -> Box<dyn Encode + Send> {
        Box::new(Assembled { reply, fragments: Arc::clone(&self.fragments) })
    }

    /// Consul reports a missing name before an unknown token.
    fn needs_rights(&self, request: &ServiceSpecificRequest) -> bool {
        check_named(request).is_ok()
    }
}

/// Lists the services, or the destinations outside the mesh, that intentions let a service call.
struct Upstreams<M> {
    target: Target,
    default_allow: bool,
    method: PhantomData<fn(M)>,
}

impl<M: Method<Request = ServiceSpecificRequest, Reply = IndexedServiceList> + 'static> Query for Upstreams<M> {
    type Method = M;

    fn evaluate(
        &self,
        View { at, rights, .. }: View<'_>,
        ServiceSpecificRequest { service_name, .. }: &ServiceSpecificRequest,
        watches: &mut WatchSet,
    ) -> Result<Found<IndexedServiceList>, Fault> {
        // The reads watch whole tables. Every transparent proxy keeps this query parked, so it has finer watches.
        let mut survey = Survey { at, watches: &mut WatchSet::off(), index: 0 };
        let intentions = survey.read(|at, watches| intentions::from_source(at, service_name, self.target, watches));
        let decisions = Decisions::by_destination(&intentions, self.default_allow);
        at.watch_allowed_destinations(service_name, watches);
        if decisions.only_candidates().is_none() {
            survey.watches = watches;
        }
        let names = allowed::among(allowed::callees(&mut survey, self.target, &decisions), service_name, &decisions);
        let mut services = names.into_iter().map(|name| ServiceName { name }).collect();
        let hidden = visible::service_list(rights, &mut services);
        let reply = IndexedServiceList { services: Some(services), query_meta: filtered(survey.index, hidden) };
        Ok(Found { reply, something: true, also: None })
    }

    fn fingerprint(&self, reply: &IndexedServiceList) -> Option<u64> {
        fingerprint_of(&reply.services)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_neither_empty_nor_above_the_limit() {
        let is_accepted = |bytes| {
            let service_name = "n".repeat(bytes).into();
            check_named(&ServiceSpecificRequest { service_name, ..Default::default() }).is_ok()
        };
        assert_eq!(
            [0, 1, TOPOLOGY_NAME_BYTES_MAX, TOPOLOGY_NAME_BYTES_MAX + 1].map(is_accepted),
            [false, true, true, false]
        );
    }
}
