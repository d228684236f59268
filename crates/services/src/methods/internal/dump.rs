//! `Internal.NodeInfo`, `Internal.NodeDump` and `Internal.ServiceDump`.
use proconsul_msgpack::GoStr;
use proconsul_netrpc::Fault;
use proconsul_proto::pbpeering::Peering;
use proconsul_state::{NodeWithAll, Peer, Tables, WatchSet};
use proconsul_structs::{
    List, Shared,
    catalog::NodeSpecificRequest,
    health::CheckServiceNode,
    internal::{IndexedNodeDump, IndexedNodesWithGateways, NodeInfo, ServiceDumpRequest},
    methods::internal as methods,
    query::{DcSpecificRequest, QueryMeta},
    service::{CONSUL_SERVICE, NodeService},
};
use proconsul_types::{GoQuoted, WireText};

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
        let (index, found) = at.node_with_all(Peer::named(&request.peer_name), &request.node, watches);
        let mut dump = found.map(|found| vec![info_of(found)]);
        let filtered = filter_nodes(rights, &mut dump);
        let reply = IndexedNodeDump { dump: share(dump), imported_dump: None, query_meta: meta(index, filtered) };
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
        let (index, found) = at.nodes_with_all(Peer::LOCAL, watches);
        let (imported_index, imported) = of_all_peers(at, watches, |peer, watches| at.nodes_with_all(peer, watches));
        let index = index.max(imported_index);
        let [mut dump, mut imported] = [found, imported].map(|nodes| nil_if_empty(nodes.into_iter().map(info_of)));
        let filtered = filter_nodes(rights, &mut dump) | filter_nodes(rights, &mut imported);
        let reply = IndexedNodeDump {
            dump: filter.keep(share(dump), |info| info)?,
            imported_dump: filter.keep(share(imported), |info| info)?,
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
        let dump = |peer: Peer<'_>, watches: &mut WatchSet| match request.use_service_kind {
            true => at.service_dump_of_kind(peer, &request.service_kind, watches),
            false => at.service_dump(peer, watches),
        };
        let (mut index, found) = dump(Peer::named(&request.peer_name), watches);
        let mut reply = IndexedNodesWithGateways::default();
        if !request.peer_name.is_empty() {
            reply.imported_nodes = nil_if_empty(found);
        } else if request.nodes_only {
            reply.nodes = nil_if_empty(found);
        } else {
            let (imported_index, imported) = of_all_peers(at, watches, dump);
            let (gateways_index, gateways) = at.every_gateway_service(watches);
            index = index.max(imported_index).max(gateways_index);
            (reply.nodes, reply.imported_nodes, reply.gateways) =
                (nil_if_empty(found), nil_if_empty(imported), Some(gateways));
        }
        let filtered = visible::check_service_nodes(rights, &mut reply.nodes)
            | visible::gateway_services(rights, reply.gateways.get_or_insert_default())
            | visible::check_service_nodes(rights, &mut reply.imported_nodes);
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

/// Removes nodes, services and checks that the caller may not see. True if any were removed.
fn filter_nodes(rights: &Rights, dump: &mut List<NodeInfo>) -> bool {
    let Some(nodes) = dump else { return false };
    let mut filtered = rights.filter(nodes, |rights, info| visible::node(rights, &info.peer_name, &info.node));
    for NodeInfo { node, services, checks, .. } in nodes {
        filtered |= visible::services_of(rights, node, services);
        filtered |= visible::health_checks(rights, checks);
    }
    filtered
}

fn share(dump: List<NodeInfo>) -> List<Shared<NodeInfo>> {
    dump.map(|infos| infos.into_iter().map(Shared::from).collect())
}

fn meta(index: u64, results_filtered_by_acls: bool) -> QueryMeta {
    QueryMeta { index, results_filtered_by_acls, ..QueryMeta::default() }
}
