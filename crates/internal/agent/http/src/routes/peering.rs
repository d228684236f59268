//! Routes of cluster peering. They call the gRPC service, and the leader responds.
use std::collections::BTreeMap;

use http::HeaderMap;
use proconsul_backend::audit::CallRecord;
use proconsul_msgpack::{Time, Wire};
use proconsul_proto::{
    methods::peering_service::{Establish, GenerateToken, PeeringDelete, PeeringList, PeeringRead},
    pbpeering::{
        EstablishRequest, GenerateTokenRequest, Peering, PeeringDeleteRequest, PeeringListRequest, PeeringReadRequest,
    },
};
use proconsul_structs::{List, Map, Secret};
use prost_reflect::prost_types::Timestamp;
use serde_json::{Value, json};

use super::common::{call_grpc, decode_body, grpc_options, grpc_query_meta, quoted};
use crate::{json::Mode, prelude::*};

pub(super) static ROUTES: &[Route] = &[
    Route::post("/v1/peering/token", handler!(generate_token))
        .calls("PeeringService/GenerateToken")
        .needs("peering:write")
        .summary("Creates a pending peering, and returns the token with which the other cluster establishes it."),
    Route::post("/v1/peering/establish", handler!(establish))
        .calls("PeeringService/Establish")
        .needs("peering:write")
        .summary("Establishes a peering with the cluster that generated a peering token."),
    Route::get("/v1/peering/{name}", handler!(read))
        .calls("PeeringService/PeeringRead")
        .needs("peering:read")
        .summary("Reads a peering with the status of its stream.")
        .params(&[Param::BLOCKING]),
    Route::delete("/v1/peering/{name}", handler!(delete))
        .calls("PeeringService/PeeringDelete")
        .needs("peering:write")
        .summary("Marks a peering for deletion. The leader then removes it with all that was imported."),
    Route::get("/v1/peerings", handler!(list))
        .calls("PeeringService/PeeringList")
        .needs("peering:read")
        .summary("Lists the peerings.")
        .params(&[Param::BLOCKING]),
];

/// Body of a request for a peering token.
#[derive(Wire, Default)]
struct PeeringGenerateTokenRequest {
    peer_name: GoStr,
    partition: GoStr,
    meta: Map<GoStr>,
    server_external_addresses: List<GoStr>,
}

/// Body of a request to establish a peering.
#[derive(Wire, Default)]
struct PeeringEstablishRequest {
    peer_name: GoStr,
    peering_token: Secret,
    partition: GoStr,
    meta: Map<GoStr>,
}

async fn generate_token(request: &Request) -> Result<Response> {
    let body: PeeringGenerateTokenRequest = decode_body(request, Mode::Strict, "Body decoding failed").await?;
    let args = GenerateTokenRequest {
        peer_name: required(&body.peer_name, "PeerName", "generating a new peering token")?,
        partition: body.partition.to_string(),
        meta: metadata_of(&body.meta),
        server_external_addresses: body.server_external_addresses.iter().flatten().map(GoStr::to_string).collect(),
    };
    request.reject_partition()?;
    CallRecord::note_target("write-peering", args.peer_name.as_bytes());
    let (reply, _) = call_grpc::<GenerateToken>(request, args, HeaderMap::new()).await?;
    Ok(Response::plain(&json!({ "PeeringToken": reply.peering_token })))
}

async fn establish(request: &Request) -> Result<Response> {
    let body: PeeringEstablishRequest = decode_body(request, Mode::Strict, "Body decoding failed").await?;
    let args = EstablishRequest {
        peer_name: required(&body.peer_name, "PeerName", "establishing a peering")?,
        peering_token: required(body.peering_token.reveal(), "PeeringToken", "establishing a peering")?,
        partition: body.partition.to_string(),
        meta: metadata_of(&body.meta),
    };
    request.reject_partition()?;
    CallRecord::note_target("write-peering", args.peer_name.as_bytes());
    call_grpc::<Establish>(request, args, HeaderMap::new()).await?;
    Ok(Response::plain(&json!({})))
}

async fn read(request: &Request) -> Result<Response> {
    let args = PeeringReadRequest { name: name_in_path(request)?, partition: String::new() };
    let (reply, metadata) = call_grpc::<PeeringRead>(request, args, leader_options(request)?).await?;
    let missing = || Error::not_found(format!("Peering not found for {}", quoted(request.argument())));
    let peering = reply.peering.ok_or_else(missing)?;
    request.set_meta(&grpc_query_meta(&metadata));
    Ok(Response::plain(&peering_json(peering)))
}

async fn list(request: &Request) -> Result<Response> {
    request.reject_partition()?;
    let options = leader_options(request)?;
    let (reply, metadata) = call_grpc::<PeeringList>(request, PeeringListRequest::default(), options).await?;
    request.set_meta(&grpc_query_meta(&metadata));
    Ok(Response::plain(&reply.peerings.into_iter().map(peering_json).collect::<Value>()))
}

async fn delete(request: &Request) -> Result<Response> {
    let args = PeeringDeleteRequest { name: name_in_path(request)?, partition: String::new() };
    CallRecord::note_target("delete-peering", args.name.as_bytes());
    call_grpc::<PeeringDelete>(request, args, HeaderMap::new()).await?;
    Ok(Response::empty())
}

pub(super) fn name_in_path(request: &Request) -> Result<String> {
    let name = request.required_argument("Must specify a name to fetch.")?;
    request.reject_partition()?;
    Ok(name.to_string())
}

/// The options of a read, without `?stale`: only the leader knows the status of the streams.
pub(super) fn leader_options(request: &Request) -> Result<HeaderMap> {
    let mut options = request.query_options()?;
    options.allow_stale = false;
    Ok(grpc_options(&options))
}

fn required(value: &GoStr, field: &str, purpose: &str) -> Result<String> {
    if value.is_empty() {
        return Err(Error::bad_request(format!("{field} is required in the payload when {purpose}.")));
    }
    Ok(value.to_string())
}

fn metadata_of(meta: &Map<GoStr>) -> BTreeMap<String, String> {
    meta.iter().flatten().map(|(key, value)| (key.to_string(), value.to_string())).collect()
}

/// A peering as the Go client's `api.Peering` has it.
pub fn peering_json(peering: Peering) -> Value {
    let state = peering.state().as_str_name();
    let (stream, remote) = (peering.stream_status.unwrap_or_default(), peering.remote.unwrap_or_default());
    let names = |names: Vec<String>| if names.is_empty() { Value::Null } else { Value::from(names) };
    let mut described = json!({
        "ID": peering.id,
        "Name": peering.name,
        "Partition": peering.partition,
        "DeletedAt": time(peering.deleted_at),
        "Meta": peering.meta,
        "State": state,
        "PeerID": peering.peer_id,
        "PeerCAPems": peering.peer_ca_pems,
        "PeerServerName": peering.peer_server_name,
        "PeerServerAddresses": peering.peer_server_addresses,
        "StreamStatus": {
            "ImportedServices": names(stream.imported_services),
            "ExportedServices": names(stream.exported_services),
            "LastHeartbeat": time(stream.last_heartbeat),
            "LastReceive": time(stream.last_receive),
            "LastSend": time(stream.last_send),
        },
        "CreateIndex": peering.create_index,
        "ModifyIndex": peering.modify_index,
        "Remote": match remote.locality {
            None => json!({ "Partition": remote.partition, "Datacenter": remote.datacenter }),
            Some(locality) => json!({
                "Partition": remote.partition,
                "Datacenter": remote.datacenter,
                "Locality": { "Region": locality.region, "Zone": locality.zone },
            }),
        },
    });
    // The fields that are never empty are the only ones without `omitempty`.
    if let Value::Object(fields) = &mut described {
        fields.retain(|_, value| match value {
            Value::Null => false,
            Value::String(text) => !text.is_empty(),
            Value::Array(items) => !items.is_empty(),
            Value::Object(pairs) => !pairs.is_empty(),
            Value::Bool(_) | Value::Number(_) => true,
        });
    }
    described
}

fn time(timestamp: Option<Timestamp>) -> Option<String> {
    timestamp.map(|at| Time::from_unix(at.seconds, at.nanos.try_into().unwrap_or_default()).to_string())
}
