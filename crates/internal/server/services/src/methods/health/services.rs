//! `Health.ServiceNodes`.
use std::sync::Arc;

use metrics::Counter;
use proconsul_msgpack::GoStr;
use proconsul_netrpc::{Encode, Fault};
use proconsul_state::{InstanceSelector, Peer, Snapshot, WatchSet};
use proconsul_structs::{
    catalog::ServiceSpecificRequest,
    conditions::{remove_unhealthy, satisfies},
    health::{CheckServiceNode, IndexedCheckServiceNodes},
    methods::health::ServiceNodes,
};
use proconsul_types::{WireText, internal::metric};

use crate::{
    View,
    acl::{spellings, visible},
    blocking::{Found, Query},
    central,
    methods::{
        catalog::{filtered, list},
        filter::RowFilter,
        forms::FormCache,
        fragments::{Assembled, Fragments},
        near::sort_near,
        tags,
    },
};

/// Lists instances with their nodes and checks: of one service, of the proxies and mesh-native instances that serve it, or of the
/// ingress gateways in front of it.
pub(crate) struct Instances {
    asked_service: Counter,
    asked_connect: Counter,
    asked_ingress: Counter,
    forms: FormCache<CheckServiceNode>,
    fragments: Arc<Fragments<CheckServiceNode>>,
}

impl Instances {
    pub(crate) fn new() -> Self {
        Self {
            asked_service: metrics::counter!(metric::HEALTH_SERVICE_QUERY.name),
            asked_connect: metrics::counter!(metric::HEALTH_CONNECT_QUERY.name),
            asked_ingress: metrics::counter!(metric::HEALTH_INGRESS_QUERY.name),
            forms: FormCache::new(),
            fragments: Fragments::new(),
        }
    }
}

impl Query for Instances {
    type Method = ServiceNodes;

    fn is_shareable(&self) -> bool {
        true
    }

    fn evaluate(
        &self,
        view: View<'_>,
        request: &ServiceSpecificRequest,
        watches: &mut WatchSet,
    ) -> Result<Found<IndexedCheckServiceNodes>, Fault> {
        vet(view, request)?;
        let filter = RowFilter::new(&request.query_options.filter)?;
        if !request.sameness_group.is_empty() {
            return Err(WireText::NO_SAMENESS_GROUPS.into());
        }
        let (mut index, mut found) = find(request, view.at, &self.forms, watches);
        if request.merge_central_config {
            for one in &mut found {
                let merged = one.service.take().map(|service| central::in_service(view.at, service, watches));
                index = merged.as_ref().map_or(index, |(own, _)| index.max(*own));
                one.service = merged.map(|(_, service)| service);
            }
        }
        if let Some(pairs) = &request.node_meta_filters {
            found.retain(|one| one.node.as_ref().is_some_and(|node| satisfies(&node.meta, pairs)));
        }
        let mut nodes = list(found);
        let hidden = visible::check_service_nodes(view.rights, &mut nodes);
        let mut nodes = filter.keep(nodes, |one| one)?;
        remove_unhealthy(&mut nodes, request.health_filter_type);
        sort_near(view, &request.source, nodes.as_deref_mut().unwrap_or_default(), node_and_peer);
        let reply = IndexedCheckServiceNodes { nodes, query_meta: filtered(index, hidden) };
        Ok(Found { something: true, also: Some(also(request, view.at)), reply })
    }

    fn count(&self, request: &ServiceSpecificRequest) {
        let asked = match (request.ingress, request.connect) {
            (true, _) => &self.asked_ingress,
            (_, true) => &self.asked_connect,
            _ => &self.asked_service,
        };
        asked.increment(1);
    }

    fn encodable(&self, request: &ServiceSpecificRequest, reply: IndexedCheckServiceNodes) -> Box<dyn Encode + Send> {
        if request.merge_central_config || is_for_ingress(request) {
            return Box::new(reply); // its instances are built for this reply, so no cached encoding fits them
        }
        Box::new(Assembled { reply, fragments: Arc::clone(&self.fragments) })
    }

    fn index(&self, View { at, .. }: View<'_>, request: &ServiceSpecificRequest) -> Option<u64> {
        let plain = !request.connect && (request.tag_filter || !request.ingress) && request.source.node.is_empty();
        let named = !request.service_name.is_empty() && request.sameness_group.is_empty();
        (plain && named && !request.merge_central_config)
            .then(|| at.check_service_nodes_index(Peer::named(&request.peer_name), &request.service_name))
    }
}

/// Checks that the request names a service. Asking for its proxies or gateways also needs read access to the service itself.
fn vet(View { at, rights, .. }: View<'_>, request: &ServiceSpecificRequest) -> Result<(), Fault> {
    let name = &request.service_name;
    check_named(request)?;
    let peer = &request.peer_name;
    let is_visible =
        || visible::service(rights, peer, name) && spellings::demand_stored_service(rights, at, peer, name).is_ok();
    if (request.connect || request.ingress) && !is_visible() {
        return Err(WireText::PERMISSION_DENIED.into());
    }
    Ok(())
}

/// Finds the requested instances, before anything narrows them.
fn find(
    request: &ServiceSpecificRequest,
    at: &Snapshot,
    forms: &FormCache<CheckServiceNode>,
    watches: &mut WatchSet,
) -> (u64, Vec<CheckServiceNode>) {
    let (peer, name) = (Peer::named(&request.peer_name), &request.service_name);
    if is_for_ingress(request) {
        return at.check_ingress_service_nodes(name, watches);
    }
    let tags = tags::required(request);
    let selector = if request.connect { InstanceSelector::Connect } else { InstanceSelector::Tagged(&tags) };
    let (index, found) = at.health_instances(peer, name, selector, watches);
    (index, forms.list(at, &found))
}

/// True if the request asks for ingress gateways. The other selectors take precedence.
fn is_for_ingress(request: &ServiceSpecificRequest) -> bool {
    request.ingress && !request.connect && !request.tag_filter
}

/// Second index of the query, see [`Found`].
fn also(request: &ServiceSpecificRequest, at: &Snapshot) -> u64 {
    let peer = Peer::named(&request.peer_name);
    if request.connect {
        at.connect_index(peer, &request.service_name)
    } else if request.ingress {
        at.ingress_index()
    } else {
        at.passed_over_index(peer)
    }
}

/// Node name of an instance, and the peer that it was imported from.
pub(crate) fn node_and_peer(one: &CheckServiceNode) -> (&GoStr, &GoStr) {
    static UNNAMED: GoStr = GoStr::EMPTY;
    one.node.as_ref().map_or((&UNNAMED, &UNNAMED), |node| (&node.node, &node.peer_name))
}

/// Checks that the request names a service.
pub(super) fn check_named(request: &ServiceSpecificRequest) -> Result<(), Fault> {
    if request.service_name.is_empty() {
        return Err(WireText::MUST_PROVIDE_SERVICE_NAME.into());
    }
    Ok(())
}
