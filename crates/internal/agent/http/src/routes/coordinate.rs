//! Routes of network coordinates.
use bytes::Bytes;
use proconsul_structs::{
    catalog::NodeSpecificRequest,
    coordinate::{Coordinate, CoordinateUpdateRequest, DatacenterMap, IndexedCoordinates},
    methods::coordinate,
    query::DcSpecificRequest,
    status::Empty,
};

use super::read::{Query, Read, serve};
use crate::{prelude::*, request::decode_reply};

const SEGMENT: Param =
    Param::new("segment", "Lists only the coordinates of this network segment; empty is the default one.");

pub(super) static ROUTES: &[Route] = &[
    Route::get("/v1/coordinate/datacenters", handler!(datacenters))
        .calls("Coordinate.ListDatacenters")
        .summary("Lists the WAN coordinates of the servers, by datacenter."),
    Route::get("/v1/coordinate/nodes", handler!(serve, nodes))
        .calls("Coordinate.ListNodes")
        .filters("node:read")
        .summary("Lists the LAN coordinates of all nodes.")
        .params(&[Param::QUERY, SEGMENT]),
    Route::get("/v1/coordinate/node/{node}", handler!(serve, node))
        .calls("Coordinate.Node")
        .needs("node:read")
        .summary("Lists the LAN coordinates of a node.")
        .params(&[Param::QUERY, SEGMENT]),
    Route::put("/v1/coordinate/update", handler!(update))
        .calls("Coordinate.Update")
        .needs("node:write")
        .summary("Sets the LAN coordinate of a node. It is stored with the next batch.")
        .params(&[Param::DC]),
];

fn require_enabled(request: &Request) -> Result<()> {
    match request.agent().settings().disable_coordinates {
        true => Err(Error::new(StatusCode::UNAUTHORIZED, "Coordinate support disabled")),
        false => Ok(()),
    }
}

async fn datacenters(request: &Request) -> Result<Response> {
    require_enabled(request)?;
    let reply = request.call_encoded::<coordinate::ListDatacenters>(&Empty::default()).await?;
    Ok(Response::json(Document::reply::<Vec<DatacenterMap>>(reply).never_nil(&["DatacenterMap.Coordinates"])))
}

fn nodes(request: &Request) -> Result<Read> {
    require_enabled(request)?;
    let mut args = DcSpecificRequest::default();
    request.parse_query(&mut args)?;
    request.reject_partition()?;
    let query = Query::plain::<coordinate::ListNodes>(request, &args)?;
    Ok(match request.params("segment").next().cloned() {
        None => query.select(|reply| Document::reply::<IndexedCoordinates>(reply).field("Coordinates").or_empty()),
        segment => query.compute(move |reply, _| Ok(Response::typed(&in_segment(&reply, segment)?))),
    })
}

fn node(request: &Request) -> Result<Read> {
    require_enabled(request)?;
    let mut args = NodeSpecificRequest { node: request.argument().clone(), ..Default::default() };
    request.parse_query(&mut args)?;
    request.reject_partition()?;
    let segment = request.params("segment").next().cloned();
    Ok(Query::plain::<coordinate::Node>(request, &args)?.compute(move |reply, _| {
        let coordinates = in_segment(&reply, segment)?;
        Ok(if coordinates.is_empty() { Response::status(StatusCode::NOT_FOUND) } else { Response::typed(&coordinates) })
    }))
}

fn in_segment(reply: &Bytes, segment: Option<GoStr>) -> Result<Vec<Coordinate>> {
    let mut coordinates = decode_reply::<IndexedCoordinates>(reply)?.coordinates.unwrap_or_default();
    coordinates.retain(|coordinate| segment.as_ref().is_none_or(|segment| coordinate.segment == *segment));
    Ok(coordinates)
}

async fn update(request: &Request) -> Result<Response> {
    require_enabled(request)?;
    let mut args: CoordinateUpdateRequest = request.decode().await?;
    request.parse_caller(&mut args);
    request.reject_enterprise()?;
    request.call_encoded::<coordinate::Update>(&args).await?;
    Ok(Response::empty())
}
