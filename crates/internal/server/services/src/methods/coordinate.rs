//! Coordinate: network coordinates of nodes.
//!
//! Source: `coordinate_endpoint.go`; golden group `coordinate`.
mod updates; // buffers updates until they are written

use proconsul_netrpc::Fault;
use proconsul_state::{Peer, WatchSet};
use proconsul_structs::{
    List,
    catalog::NodeSpecificRequest,
    coordinate::{AreaId, Coordinate, CoordinateUpdateRequest, DIMENSIONS, DatacenterMap, IndexedCoordinates, Point},
    methods::coordinate::{ListDatacenters, ListNodes, Node, Update},
    query::{DcSpecificRequest, QueryMeta},
    status::Empty,
};
use proconsul_types::WireText;

use crate::{
    Access, Caller, Context, View,
    blocking::{Found, Query, query},
    call::{Methods, immediate},
};
pub use updates::CoordinateUpdates;

pub(crate) fn register(methods: &mut Methods) {
    let context = &methods.context();
    methods.add::<Update>(immediate(update).arguments_first(point_of));
    methods.add::<ListNodes>(query(context, EveryNode));
    methods.add::<Node>(query(context, OneNode));
    methods.add::<ListDatacenters>(immediate(|caller, _| Ok(datacenters(caller.context))).without_token());
}

/// Records a node's coordinate for the next write, which skips nodes that are not registered by then.
fn update(Caller { context, rights }: Caller<'_>, request: CoordinateUpdateRequest) -> Result<Empty, Fault> {
    let point = point_of(&request)?;
    rights.demand(Access::NodeWrite(&request.node))?;
    if !rights.allows_all() {
        match context.store.snapshot().node(Peer::LOCAL, &request.node, &mut WatchSet::off()).1 {
            Some(stored) if stored.node != request.node => rights.demand(Access::NodeWrite(&stored.node))?,
            Some(_) => {}
            // Another caller may register the name in other letter case before the write. The node reports again later.
            None => return Ok(Empty {}),
        }
    }
    context.coordinates.note(&request.node, &request.segment, point);
    Ok(Empty {})
}

fn point_of(request: &CoordinateUpdateRequest) -> Result<Point, WireText> {
    let point = request.coord.clone().filter(Point::is_valid).ok_or(WireText::INVALID_COORDINATE)?;
    if point.vec.as_ref().map_or(0, Vec::len) == DIMENSIONS {
        Ok(point)
    } else {
        Err(WireText::INCOMPATIBLE_COORDINATE)
    }
}

/// Lists the servers of every datacenter with their coordinates. A server without gossip knows only itself.
fn datacenters(context: &Context) -> Vec<DatacenterMap> {
    if let Some(known) = &context.datacenters {
        return known.maps();
    }
    let own = Coordinate { node: context.node.clone(), coord: Some(Point::origin()), ..Coordinate::default() };
    vec![DatacenterMap { datacenter: context.datacenter.clone(), area_id: AreaId::Wan, coordinates: Some(vec![own]) }]
}

struct EveryNode;

impl Query for EveryNode {
    type Method = ListNodes;

    fn is_shareable(&self) -> bool {
        true
    }

    fn evaluate(
        &self,
        View { at, rights, context }: View<'_>,
        _: &DcSpecificRequest,
        watches: &mut WatchSet,
    ) -> Result<Found<IndexedCoordinates>, Fault> {
        let (index, mut stored) = at.coordinates(watches);
        // A list that the filter empties is not nil. The origin that a new server in memory stores for itself does not count, as
        // Consul's table stays empty for the first 15 s.
        let has_reports = stored.iter().any(|at| at.node != context.node || at.coord != Some(Point::origin()));
        let filtered = rights.filter(&mut stored, |rights, at| rights.allows(Access::NodeRead(&at.node)));
        let coordinates = stored.iter().map(|stored| Coordinate::clone(stored)).collect();
        let mut reply = reply(index, (has_reports || !stored.is_empty()).then_some(coordinates));
        reply.query_meta.results_filtered_by_acls = filtered;
        Ok(Found { something: true, also: None, reply })
    }
}

struct OneNode;

impl Query for OneNode {
    type Method = Node;

    fn evaluate(
        &self,
        View { at, rights, .. }: View<'_>,
        request: &NodeSpecificRequest,
        watches: &mut WatchSet,
    ) -> Result<Found<IndexedCoordinates>, Fault> {
        rights.demand(Access::NodeRead(&request.node))?;
        if let (_, Some(stored)) = at.node(Peer::LOCAL, &request.node, &mut WatchSet::off())
            && stored.node != request.node
        {
            rights.demand(Access::NodeRead(&stored.node))?;
        }
        let (index, stored) = at.node_coordinates(&request.node, watches);
        // The name is returned as requested; the stored one may differ in letter case.
        let named = |stored: &Coordinate| Coordinate { node: request.node.clone(), ..stored.clone() };
        let coordinates: Vec<_> = stored.iter().map(|stored| named(stored)).collect();
        let reply = reply(index, (!coordinates.is_empty()).then_some(coordinates));
        Ok(Found { something: true, also: None, reply })
    }
}

fn reply(index: u64, coordinates: List<Coordinate>) -> IndexedCoordinates {
    IndexedCoordinates { coordinates, query_meta: QueryMeta { index, ..QueryMeta::default() } }
}
