//! `Internal.NodeInfo`, `Internal.NodeDump` and `Internal.ServiceDump`.
use proconsul_msgpack::GoStr;
use proconsul_netrpc::Fault;
use proconsul_proto::pbpeering::Peering;
use proconsul_state::{NodeWithAll, Peer, Tables, Watch, WatchSet};
use proconsul_structs::{
    List, Shared,
    catalog::NodeSpecificRequest,
    health::CheckServiceNode,
    internal::{IndexedNodeDump, IndexedNodesWithGateways, NodeInfo, ServiceDumpRequest},
    methods::internal as methods,
    node::Node,
    query::{DcSpecificRequest, QueryMeta},
    service::{CONSUL_SERVICE, NodeService},
};
use proconsul_types::{WireText, internal::GoQuoted};

use crate::{
    Rights, View,
    acl::visible,
    blocking::{Found, Query},
    methods::{filter::RowFilter, go_list::nil_if_empty},
};

/// Key of the program's version in a node's metadata; [`SERVICE_VERSION`] is its key in the service that servers register.
const NODE_VERSION: &str = "consul-version";
const SERVICE_VERSION: &[u8] = b"version";

/// Finds one node with its services and checks. The dump is nil if there is no such node.
pub(super) struct OneNode;

impl Query for OneNode {
    type Method = methods::NodeInfo;

    fn evaluate(
        &self,
        View { at, rights, .. }: View<'_>,
        request: &NodeSpecificRequest,
        watches: &mut WatchSet,
    ) -> Result<Found<IndexedNodeDump>, Fault> {
        let peer = Peer::named(&request.peer_name);
        watches.add(|| Watch::node_checks(peer, &request.node));
        let (index, (_, node)) = (at.catalog_index(peer), at.node(peer, &request.node, watches));
        let (dump, filtered) = visible_infos(at, rights, node.into_iter().collect());
        let reply = IndexedNodeDump { dump, imported_dump: None, query_meta: meta(index, filtered) };
        Ok(Found { something: true, also: None, reply })
    }
}

/// Lists every node with its services and checks. Imported ones have a list of their own.
pub(super) struct EveryNode;

impl Query for EveryNode {
    type Method = methods::NodeDump;

    fn evaluate(
        &self,
        View { at, rights, .. }: View<'_>,
        request: &DcSpecificRequest,
        watches: &mut WatchSet,
    ) -> Result<Found<IndexedNodeDump>, Fault> {
        let filter = RowFilter::<NodeInfo>::new(&request.query_options.filter)?;
        if !request.peer_name.is_empty() {
            return Err(WireText::peer_not_supported(GoQuoted(&request.peer_name.to_str_lossy())).into());
        }
        let nodes_of = |peer: Peer<'_>, watches: &mut WatchSet| {
            watches.add(|| Watch::all_services(peer));
            watches.add(|| Watch::checks(peer));
            (at.catalog_index(peer), at.nodes(peer, watches).1)
        };
        let (index, found) = nodes_of(Peer::LOCAL, watches);
        let (imported_index, imported) = of_all_peers(at, watches, nodes_of);
        let index = index.max(imported_index);
        let [(dump, filtered), (imported, imported_filtered)] =
            [found, imported].map(|nodes| visible_infos(at, rights, nodes));
        let filtered = filtered || imported_filtered;
        let reply = IndexedNodeDump {
            dump: filter.keep(dump, |info| info)?,
            imported_dump: filter.keep(imported, |info| info)?,
            query_meta: meta(index, filtered),
        };
        Ok(Found { something: true, also: None, reply })
    }
}

/// Lists the instances of all services, or of one kind, with their checks; and the services behind each gateway.
pub(super) struct Services;

impl Query for Services {
    type Method = methods::ServiceDump;

    fn evaluate(
        &self,
        View { at, rights, .. }: View<'_>,
        request: &ServiceDumpRequest,
        watches: &mut WatchSet,
    ) -> Result<Found<IndexedNodesWithGateways>, Fault> {
        let filter = RowFilter::<CheckServiceNode>::new(&request.query_options.filter)?;
        let kind = request.use_service_kind.then_some(&request.service_kind);
        let dump = |peer: Peer<'_>, watches: &mut WatchSet| at.dump_instances(peer, kind, watches);
        let (mut index, found) = dump(Peer::named(&request.peer_name), watches);
        let (mut nodes, mut imported, mut gateways) = (None, None, Vec::new());
        if !request.peer_name.is_empty() {
            imported = nil_if_empty(found);
        } else if request.nodes_only {
            nodes = nil_if_empty(found);
        } else {
            let (imported_index, of_peers) = of_all_peers(at, watches, dump);
            let (gateways_index, rows) = at.every_gateway_service(watches);
            index = index.max(imported_index).max(gateways_index);
            (nodes, imported, gateways) = (nil_if_empty(found), nil_if_empty(of_peers), rows);
        }
        let filtered = visible::stored_check_service_nodes(rights, &mut nodes)
            | visible::gateway_services(rights, &mut gateways)
            | visible::stored_check_service_nodes(rights, &mut imported);
        // Only what the caller may see is built.
        let [nodes, imported_nodes] = [nodes, imported].map(|list| list.map(|list| at.with_checks(&list)));
        let mut reply =
            IndexedNodesWithGateways { nodes, imported_nodes, gateways: Some(gateways), ..Default::default() };
        // Consul filters imported rows only in this case. A filtered list is never nil.
        reply.nodes = filter.keep(reply.nodes, |row| row)?;
        if !request.nodes_only {
            reply.imported_nodes = filter.keep(reply.imported_nodes, |row| row)?;
        }
        reply.query_meta = meta(index, filtered);
        Ok(Found { something: true, also: None, reply })
    }
}

/// Rows of every peering in the order of their names, with the greatest index of these and of the peerings.
fn of_all_peers<T>(
    at: &Tables,
    watches: &mut WatchSet,
    read: impl Fn(Peer<'_>, &mut WatchSet) -> (u64, Vec<T>),
) -> (u64, Vec<T>) {
    let (mut index, peerings) = at.records::<Peering>(watches);
    let mut all = Vec::new();
    for peering in peerings {
        let (own, rows) = read(Peer::named(peering.name.as_bytes()), watches);
        index = index.max(own);
        all.extend(rows);
    }
    (index, all)
}

/// Converts a node for a dump. A server whose node metadata lacks the version takes it from its service's metadata.
fn info_of(NodeWithAll { node, services, checks }: NodeWithAll) -> NodeInfo {
    let mut meta = node.meta.clone();
    let tells = meta.as_ref().is_some_and(|meta| meta.contains_key(NODE_VERSION.as_bytes()));
    if let Some(version) = services.iter().filter(|_| !tells).find_map(|service| version_of(service)) {
        meta.get_or_insert_default().insert(GoStr::from_static(NODE_VERSION), version.clone());
    }
    NodeInfo {
        id: node.id.clone(),
        node: node.node.clone(),
        partition: node.partition.clone(),
        peer_name: node.peer_name.clone(),
        address: node.address.clone(),
        tagged_addresses: node.tagged_addresses.clone(),
        meta,
        services: nil_if_empty(services),
        checks: nil_if_empty(checks),
    }
}

fn version_of(service: &NodeService) -> Option<&GoStr> {
    let version = service.meta.as_ref()?.get(SERVICE_VERSION)?;
    (service.id == CONSUL_SERVICE && !version.is_empty()).then_some(version)
}

/// Returns the nodes with their services and checks, as far as the caller may see them, and whether any were hidden. What is hidden
/// on a node is dropped before the next node is built.
fn visible_infos(at: &Tables, rights: &Rights, mut nodes: Vec<Shared<Node>>) -> (List<Shared<NodeInfo>>, bool) {
    if nodes.is_empty() {
        return (None, false);
    }
    let mut filtered = rights.filter(&mut nodes, |rights, node| visible::node(rights, &node.peer_name, &node.node));
    let infos = nodes.iter().filter_map(|node| {
        let mut info = info_of(at.node_with_all(Peer::named(&node.peer_name), &node.node, &mut WatchSet::off()).1?);
        filtered |= visible::services_of(rights, &info.node, &mut info.services);
        filtered |= visible::health_checks(rights, &mut info.checks);
        Some(Shared::from(info))
    });
    (Some(infos.collect()), filtered)
}

fn meta(index: u64, results_filtered_by_acls: bool) -> QueryMeta {
    QueryMeta { index, results_filtered_by_acls, ..QueryMeta::default() }
}
