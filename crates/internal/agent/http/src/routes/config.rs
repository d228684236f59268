//! Routes of config entries, discovery chains and exported services.
use bytes::Bytes;
use proconsul_msgpack::{Value, Wire};
use proconsul_proto::{
    methods::config_entry_service::GetResolvedExportedServices,
    pbconfigentry::{GetResolvedExportedServicesRequest, ResolvedExportedService},
};
use proconsul_structs::{
    GoDuration, Shared,
    config_entry::{
        ConfigEntry, ConfigEntryKind, ConfigEntryListAllRequest, ConfigEntryOp, ConfigEntryQuery, ConfigEntryRequest,
        ConfigEntryResponse, IndexedConfigEntries, IndexedGenericConfigEntries,
    },
    discovery_chain::{CompiledDiscoveryChain, DiscoveryChainRequest},
    methods::{config_entry, discovery_chain},
    proxy::{MeshGatewayConfig, MeshGatewayMode},
    raft::RaftIndex,
};
use serde::Serialize;

use super::{
    common::{call_grpc, decode_body, grpc_options, grpc_query_meta, quoted},
    read::{Headers, Query, Read, serve},
};
use crate::{
    json::{self, Mode},
    prelude::*,
    request::decode_reply,
};

const CAS: Param = Param::new("cas", "Acts only if the entry's `ModifyIndex` is this one; 0 stands for no entry.");
const CHAIN_PARAMS: &[Param] = &[
    Param::QUERY,
    Param::CACHED,
    Param::new("compile-dc", "Datacenter from whose point of view the chain is compiled."),
];

pub(super) static ROUTES: &[Route] = &[
    Route::put("/v1/config", handler!(apply))
        .calls("ConfigEntry.Apply")
        .needs("service:write, intentions:write, mesh:write or operator:write, by kind")
        .summary("Creates or replaces a config entry.")
        .params(&[Param::DC, CAS]),
    Route::get("/v1/config/{kind}/{name}", handler!(serve, read_or_list))
        .calls("ConfigEntry.Get, ConfigEntry.List")
        .needs("service:read, intentions:read or mesh:read, by kind")
        .summary("Reads a config entry. Without `/{name}` it lists the entries of the kind that the caller may read.")
        .params(&[Param::QUERY, Param::FILTER]),
    Route::delete("/v1/config/{kind}/{name}", handler!(delete))
        .calls("ConfigEntry.Delete")
        .needs("service:write, intentions:write, mesh:write or operator:write, by kind")
        .summary("Deletes a config entry.")
        .params(&[Param::DC, CAS]),
    Route::get("/v1/discovery-chain/{service}", handler!(read_chain, false))
        .calls("DiscoveryChain.Get")
        .needs("service:read")
        .summary("Compiles the discovery chain of a service.")
        .params(CHAIN_PARAMS),
    Route::post("/v1/discovery-chain/{service}", handler!(read_chain, true))
        .calls("DiscoveryChain.Get")
        .needs("service:read")
        .summary("Compiles the discovery chain of a service with the overrides in the body.")
        .params(CHAIN_PARAMS),
    Route::get("/v1/exported-services", handler!(list_exported_services))
        .calls("ConfigEntryService/GetResolvedExportedServices")
        .needs("mesh:read")
        .summary("Lists the exported services with their consumers, with wildcards resolved.")
        .params(&[Param::BLOCKING]),
];

async fn apply(request: &Request) -> Result<Response> {
    let entry = request
        .parse_body(json::decode_config_entry)
        .await?
        .map_err(|error| Error::bad_request(format!("Request decoding failed: {error}")))?;
    let args = write_request(request, entry, ConfigEntryOp::Upsert, ConfigEntryOp::UpsertCas)?;
    Ok(Response::boolean(request.call::<config_entry::Apply>(args).await?))
}

fn read_or_list(request: &Request) -> Result<Read> {
    let (kind, name) = kind_and_name(request);
    let mut args = ConfigEntryQuery { kind: kind.clone().into(), ..Default::default() };
    request.parse_query(&mut args)?;
    request.reject_enterprise()?;
    if let Some(name) = name {
        let query = Query::plain::<config_entry::Get>(request, &ConfigEntryQuery { name, ..args })?;
        return Ok(query.with_headers(Headers::OnSuccess).respond(entry_or_not_found));
    }
    // Without a kind, all entries are listed. The reply of `List` can carry only one kind; it is called to reject a filter.
    if kind.is_empty() && args.query_options.filter.is_empty() {
        let ConfigEntryQuery { datacenter, query_options, .. } = args;
        let args =
            ConfigEntryListAllRequest { kinds: Some(ConfigEntryKind::KNOWN.to_vec()), datacenter, query_options };
        let query = Query::plain::<config_entry::ListAll>(request, &args)?.with_headers(Headers::OnSuccess);
        return Ok(query
            .compute(|reply, _| Ok(Response::typed(&decode_reply::<IndexedGenericConfigEntries>(&reply)?.entries))));
    }
    let query = Query::plain::<config_entry::List>(request, &args)?.with_headers(Headers::OnSuccess);
    Ok(query.select(|reply| Document::reply::<IndexedConfigEntries>(reply).field("Entries").or_empty()))
}

fn entry_or_not_found(request: &Request, reply: Bytes) -> Result<Response> {
    if decode_reply::<ConfigEntryResponse>(&reply)?.entry.is_none() {
        let (kind, name) = kind_and_name(request);
        let (kind, name) = (quoted(&kind), quoted(&name.unwrap_or_default()));
        return Err(Error::not_found(format!("Config entry not found for {kind} / {name}")));
    }
    Ok(Response::json(Document::reply::<ConfigEntryResponse>(reply).field("Entry")))
}

async fn delete(request: &Request) -> Result<Response> {
    let (kind, Some(name)) = kind_and_name(request) else {
        return Err(Error::not_found("Must provide both a kind and name to delete"));
    };
    let mut fields = vec![("Kind".into(), Value::Str(kind.clone()))];
    // There is one mesh entry, and it has no field for its name.
    if ConfigEntryKind::from(kind) != ConfigEntryKind::Mesh {
        fields.push(("Name".into(), Value::Str(name)));
    }
    let entry = proconsul_entries::from_document(&Value::Map(fields));
    let entry = entry.map_err(|fault| Error::bad_request(fault.as_str()))?;
    let args = write_request(request, entry, ConfigEntryOp::Delete, ConfigEntryOp::DeleteCas)?;
    let is_cas = args.op == ConfigEntryOp::DeleteCas;
    let reply = request.call::<config_entry::Delete>(args).await?;
    Ok(if is_cas { Response::boolean(reply.deleted) } else { Response::plain(&serde_json::json!({})) })
}

/// Splits the path at its first slash. A name may be empty, or contain further slashes.
fn kind_and_name(request: &Request) -> (GoStr, Option<GoStr>) {
    let mut parts = request.argument().splitn(2, |&byte| byte == b'/').map(GoStr::from);
    (parts.next().unwrap_or_default(), parts.next())
}

/// Builds a write of the operation `plain`, or of `checked` if the request has `?cas`.
fn write_request(
    request: &Request,
    entry: ConfigEntry,
    plain: ConfigEntryOp,
    checked: ConfigEntryOp,
) -> Result<ConfigEntryRequest> {
    request.reject_enterprise()?;
    let mut args = ConfigEntryRequest { op: plain, entry, ..Default::default() };
    request.parse_caller(&mut args);
    if request.param("cas").is_some() {
        let modify_index = request.uint_param("cas")?.unwrap_or_default();
        args.entry.set_raft_index(RaftIndex { create_index: 0, modify_index });
        args.op = checked;
    }
    Ok(args)
}

/// Body of a request for a discovery chain: the settings of the upstream that the chain is for.
#[derive(Wire, Default)]
struct DiscoveryChainOverrides {
    override_mesh_gateway: MeshGatewayConfig,
    override_protocol: GoStr,
    override_connect_timeout: GoDuration,
}

/// Response with a discovery chain.
#[derive(Wire, Default)]
struct DiscoveryChainReadResponse {
    chain: Option<Shared<CompiledDiscoveryChain>>,
}

async fn read_chain(request: &Request, has_overrides: bool) -> Result<Response> {
    let mut args = DiscoveryChainRequest::default();
    request.parse_query(&mut args)?;
    args.name = request.required_argument("Missing chain name")?;
    args.evaluate_in_datacenter = request.param_or_empty("compile-dc");
    request.reject_enterprise()?;
    if has_overrides {
        let overrides: DiscoveryChainOverrides = decode_body(request, Mode::Weak, "Request decoding failed").await?;
        if let MeshGatewayMode::Unknown(_) = overrides.override_mesh_gateway.mode {
            return Err(Error::bad_request("Invalid OverrideMeshGateway.Mode parameter"));
        }
        args.override_mesh_gateway = overrides.override_mesh_gateway;
        args.override_protocol = overrides.override_protocol;
        args.override_connect_timeout = overrides.override_connect_timeout;
    }
    let chain = request.discover::<discovery_chain::Get>(args).await?.chain;
    Ok(Response::typed(&DiscoveryChainReadResponse { chain }))
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct ExportedService {
    service: String,
    consumers: Consumers,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Consumers {
    #[serde(skip_serializing_if = "Vec::is_empty")]
    peers: Vec<String>,
}

async fn list_exported_services(request: &Request) -> Result<Response> {
    request.reject_partition()?;
    let options = grpc_options(&request.query_options()?);
    let args = GetResolvedExportedServicesRequest::default();
    let (reply, metadata) = call_grpc::<GetResolvedExportedServices>(request, args, options).await?;
    request.set_meta(&grpc_query_meta(&metadata));
    let describe = |exported: ResolvedExportedService| ExportedService {
        service: exported.service,
        consumers: Consumers { peers: exported.consumers.unwrap_or_default().peers },
    };
    Ok(Response::plain(&reply.services.into_iter().map(describe).collect::<Vec<_>>()))
}
