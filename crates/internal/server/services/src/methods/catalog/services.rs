//! `Catalog.ListServices` and `Catalog.ServiceNodes`.
use std::sync::Arc;

use metrics::Counter;
use proconsul_msgpack::GoStr;
use proconsul_netrpc::{Encode, Fault};
use proconsul_state::{InstanceSelector, Peer, Snapshot, StoredInstance, Watch, WatchSet, merged_tags, satisfies};
use proconsul_structs::{
    Shared,
    catalog::{IndexedServiceList, IndexedServiceNodes, IndexedServices, ServiceName, ServiceSpecificRequest},
    methods::catalog::{ListServices, ServiceList, ServiceNodes},
    query::DcSpecificRequest,
    service::ServiceNode,
};
use proconsul_types::{WireText, internal::metric};

use super::{filtered, is_unmodified, list, meta};
use crate::{
    Rights, View,
    acl::{spellings, visible},
    blocking::{Found, Query},
    central,
    methods::{
        filter::RowFilter,
        forms::FormCache,
        fragments::{Assembled, Fragments},
        near::sort_near,
        tags,
    },
};

/// Lists service names with their tags, from the instances that match the node metadata and the filter.
pub(super) struct Names;

impl Query for Names {
    type Method = ListServices;

    fn is_shareable(&self) -> bool {
        true
    }

    fn evaluate(
        &self,
        View { at, rights, .. }: View<'_>,
        request: &DcSpecificRequest,
        watches: &mut WatchSet,
    ) -> Result<Found<IndexedServices>, Fault> {
        check_local(request)?;
        let options = &request.query_options;
        let filter = RowFilter::<ServiceNode>::new(&options.filter)?;
        let pairs = request.node_meta_filters.as_ref().filter(|pairs| !pairs.is_empty());
        let is_narrowed = pairs.is_some() || !options.filter.is_empty();
        if is_narrowed {
            watches.add(|| Watch::nodes(Peer::LOCAL));
        }
        watches.add(|| Watch::all_services(Peer::LOCAL));
        // As in Consul, the index follows the nodes for their metadata, but not for a filter.
        let index =
            if pairs.is_some() { at.with_nodes_index(Peer::LOCAL) } else { at.indexes.of(Peer::LOCAL).services };
        let also = (!options.filter.is_empty()).then(|| at.with_nodes_index(Peer::LOCAL));
        if is_unmodified(options, index) {
            let reply = IndexedServices { services: None, query_meta: meta(index, true) };
            return Ok(Found { something: true, also, reply });
        }
        let (names, hidden) = if !is_narrowed && rights.reads_every_node() {
            let mut names: Vec<_> = at.service_tags(Peer::LOCAL).cloned().collect();
            let hidden = visible::service_tags(rights, &mut names);
            (names, hidden)
        } else {
            let fits = |it: &&Arc<StoredInstance>| pairs.is_none_or(|pairs| satisfies(&it.node().meta, pairs));
            let mut instances: Vec<_> = at.stored_instances(Peer::LOCAL).filter(fits).collect();
            let hidden = visible::stored_instances(rights, &mut instances);
            (merged_tags(matching(instances, &options.filter, &filter)?), hidden)
        };
        // A tag list is never nil, even if empty.
        let services = Some(names.into_iter().map(|(name, tags)| (name, Some(tags))).collect());
        Ok(Found { something: true, also, reply: IndexedServices { services, query_meta: filtered(index, hidden) } })
    }
}

/// Keeps the instances that match a filter with this expression. Only one row is built at a time.
fn matching<'a>(
    instances: Vec<&'a Arc<StoredInstance>>,
    expression: &GoStr,
    filter: &RowFilter<ServiceNode>,
) -> Result<Vec<&'a Arc<StoredInstance>>, Fault> {
    if expression.is_empty() {
        return Ok(instances);
    }
    let kept = instances.into_iter().map(|instance| Ok(filter.matches(&instance.row())?.then_some(instance)));
    kept.filter_map(Result::transpose).collect()
}

/// Lists service names. The list is never nil, even if empty.
pub(super) struct AllNames;

impl Query for AllNames {
    type Method = ServiceList;

    fn is_shareable(&self) -> bool {
        true
    }

    fn evaluate(
        &self,
        View { at, rights, .. }: View<'_>,
        request: &DcSpecificRequest,
        watches: &mut WatchSet,
    ) -> Result<Found<IndexedServiceList>, Fault> {
        let (index, names) = at.service_names(Peer::named(&request.peer_name), watches);
        let mut services: Vec<_> = names.into_iter().map(|name| ServiceName { name }).collect();
        let hidden = visible::service_list(rights, &mut services);
        let reply = IndexedServiceList { services: Some(services), query_meta: filtered(index, hidden) };
        Ok(Found { something: true, also: None, reply })
    }
}

/// Lists instances: of one service, of the proxies and mesh-native instances that serve it, or at one address.
pub(crate) struct Instances {
    asked_service: Counter,
    asked_connect: Counter,
    forms: FormCache<Shared<ServiceNode>>,
    fragments: Arc<Fragments<Shared<ServiceNode>>>,
}

impl Instances {
    pub(crate) fn new() -> Self {
        Self {
            asked_service: metrics::counter!(metric::CATALOG_SERVICE_QUERY.name),
            asked_connect: metrics::counter!(metric::CATALOG_CONNECT_QUERY.name),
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
    ) -> Result<Found<IndexedServiceNodes>, Fault> {
        check_named(request)?;
        let peer = Peer::named(&request.peer_name);
        let filter = RowFilter::new(&request.query_options.filter)?;
        let (mut index, mut rows) = find(request, view.at, &self.forms, watches);
        if request.connect
            && spellings::demand_stored_service(view.rights, view.at, &request.peer_name, &request.service_name)
                .is_err()
        {
            rows.clear();
        }
        if request.merge_central_config {
            for row in &mut rows {
                let (own, merged) = central::in_service_node(view.at, row.clone(), watches);
                (index, *row) = (index.max(own), merged);
            }
        }
        if let Some(pairs) = &request.node_meta_filters {
            rows.retain(|row| satisfies(&row.node_meta, pairs));
        }
        let mut rows = list(rows);
        let hidden = visible::service_nodes(view.rights, &mut rows);
        let mut rows = filter.keep(rows, |row| row)?;
        sort_near(view, &request.source, rows.as_deref_mut().unwrap_or_default(), |row| (&row.node, &row.peer_name));
        let also = Some(if request.connect {
            view.at.connect_index(peer, &request.service_name)
        } else {
            view.at.passed_over_index(peer)
        });
        let reply = IndexedServiceNodes { service_nodes: rows, query_meta: filtered(index, hidden) };
        Ok(Found { something: true, also, reply })
    }

    /// Answers without instances if the service is hidden from the caller: its proxies must not reveal it.
    fn instead(&self, rights: &Rights, request: &ServiceSpecificRequest) -> Option<IndexedServiceNodes> {
        let named = !request.service_name.is_empty() || !request.service_address.is_empty();
        let hidden = request.connect && !visible::service(rights, &request.peer_name, &request.service_name);
        (named && hidden).then(IndexedServiceNodes::default)
    }

    fn encodable(&self, request: &ServiceSpecificRequest, reply: IndexedServiceNodes) -> Box<dyn Encode + Send> {
        if request.merge_central_config || is_by_address(request) {
            return Box::new(reply); // its rows are built for this reply, so no cached encoding fits them
        }
        Box::new(Assembled { reply, fragments: Arc::clone(&self.fragments) })
    }

    fn index(&self, View { at, .. }: View<'_>, request: &ServiceSpecificRequest) -> Option<u64> {
        let by_name = !request.connect && request.service_address.is_empty() && !request.service_name.is_empty();
        // Moving nodes touch no watch, so an answer sorted by distance is not cached.
        (by_name && request.source.node.is_empty() && !request.merge_central_config)
            .then(|| at.service_nodes_index(Peer::named(&request.peer_name), &request.service_name))
    }

    fn count(&self, request: &ServiceSpecificRequest) {
        let asked = if request.connect { &self.asked_connect } else { &self.asked_service };
        asked.increment(1);
    }
}

/// Finds the requested instances, before node metadata and filter apply.
fn find(
    request: &ServiceSpecificRequest,
    at: &Snapshot,
    forms: &FormCache<Shared<ServiceNode>>,
    watches: &mut WatchSet,
) -> (u64, Vec<Shared<ServiceNode>>) {
    let peer = Peer::named(&request.peer_name);
    if is_by_address(request) {
        return at.service_address_nodes(peer, &request.service_address, watches);
    }
    let tags = tags::required(request);
    let selector = if request.connect { InstanceSelector::Connect } else { InstanceSelector::Tagged(&tags) };
    let (index, found) = at.catalog_instances(peer, &request.service_name, selector, watches);
    (index, forms.list(at, &found))
}

/// True if the request asks for the instances at an address. Asking for mesh endpoints takes precedence.
fn is_by_address(request: &ServiceSpecificRequest) -> bool {
    !request.connect && !request.service_address.is_empty()
}

/// Checks that the request names no peer.
pub(super) fn check_local(request: &DcSpecificRequest) -> Result<(), Fault> {
    if !request.peer_name.is_empty() {
        return Err(WireText::PEERED_SERVICE_NAMES.into());
    }
    Ok(())
}

/// Checks that the request names a service or an address.
pub(super) fn check_named(request: &ServiceSpecificRequest) -> Result<(), Fault> {
    if request.service_name.is_empty() && request.service_address.is_empty() {
        return Err(WireText::MUST_PROVIDE_SERVICE_NAME.into());
    }
    Ok(())
}
