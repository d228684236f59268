//! Routes of federation states, ACL authorization and virtual IPs.
use std::collections::BTreeMap;

use proconsul_structs::{
    List,
    acl::{AclAuthorizationRequest, RemoteAclAuthorizationRequest},
    federation::{FederationStateQuery, IndexedFederationStates},
    internal::AssignServiceManualVipsRequest,
    methods::{acl, federation_state, internal},
    query::DcSpecificRequest,
};

use super::{
    acl::require_acls,
    common::decode_body,
    read::{Query, Read, serve},
};
use crate::{
    json::{self, Mode},
    prelude::*,
};

/// Largest number of questions in one request to `/v1/internal/acl/authorize`.
const AUTHORIZATIONS_MAX: usize = 64;

pub(super) static ROUTES: &[Route] = &[
    Route::get("/v1/internal/federation-states", handler!(serve, list_federation_states))
        .calls("FederationState.List")
        .needs("operator:read")
        .summary("Lists the federation state of each datacenter.")
        .params(&[Param::QUERY]),
    Route::get("/v1/internal/federation-states/mesh-gateways", handler!(list_mesh_gateways))
        .calls("FederationState.ListMeshGateways")
        .filters("node:read, service:read")
        .summary("Lists the mesh gateways of each federated datacenter.")
        .params(&[Param::QUERY]),
    Route::get("/v1/internal/federation-state/{datacenter}", handler!(read_federation_state))
        .calls("FederationState.Get")
        .needs("operator:read")
        .summary("Reads the federation state of a datacenter.")
        .params(&[Param::QUERY]),
    Route::post("/v1/internal/acl/authorize", handler!(authorize))
        .calls("ACL.Authorize")
        .needs("a token that exists")
        .summary("Decides for up to 64 permissions whether the request's token has them.")
        .params(&[Param::DC]),
    Route::put("/v1/internal/service-virtual-ip", handler!(assign_virtual_ips))
        .calls("Internal.AssignManualServiceVIPs")
        .needs("mesh:write")
        .summary("Assigns manual virtual IPs to a service, and takes them from other services."),
];

fn list_federation_states(request: &Request) -> Result<Read> {
    let mut args = DcSpecificRequest::default();
    request.parse_query(&mut args)?;
    let query = Query::plain::<federation_state::List>(request, &args)?;
    Ok(query.select(|reply| Document::reply::<IndexedFederationStates>(reply).field("States").or_empty()))
}

async fn list_mesh_gateways(request: &Request) -> Result<Response> {
    let mut args = DcSpecificRequest::default();
    request.parse_query(&mut args)?;
    let gateways = request.read::<federation_state::ListMeshGateways>(args).await?.datacenter_nodes;
    let gateways = gateways.into_iter().flatten().map(|(datacenter, nodes)| (datacenter, nodes.unwrap_or_default()));
    Ok(Response::typed(&gateways.collect::<BTreeMap<_, _>>()))
}

async fn read_federation_state(request: &Request) -> Result<Response> {
    let datacenter = request.required_argument("Missing datacenter name")?;
    let mut args = FederationStateQuery { datacenter, ..Default::default() };
    request.parse_query(&mut args)?;
    let reply = request.read::<federation_state::Get>(args).await?;
    Ok(if reply.state.is_some() { Response::typed(&reply) } else { Response::status(StatusCode::NOT_FOUND) })
}

async fn authorize(request: &Request) -> Result<Response> {
    require_acls(request)?;
    let requests: List<AclAuthorizationRequest> =
        decode_body(request, Mode::Strict, "Failed to decode request body").await?;
    match requests.as_ref().map_or(0, Vec::len) {
        0 => return Ok(Response::plain(&serde_json::json!([]))),
        1..=AUTHORIZATIONS_MAX => {}
        _ => {
            let text = format!("Refusing to process more than {AUTHORIZATIONS_MAX} authorizations at once");
            return Err(Error::bad_request(text));
        }
    }
    let mut args = RemoteAclAuthorizationRequest { requests, ..Default::default() };
    args.query_options.allow_stale = true;
    request.parse_caller(&mut args);
    let is_local = args.datacenter == *request.local_datacenter();
    match request.call::<acl::Authorize>(args).await {
        // The method rejects an unknown resource or access level. Consul reports that as a bad request in its own datacenter only.
        Err(error) if is_local => {
            // On a client agent, the error has come from a server.
            let text = error.text.to_str_lossy().trim_start_matches("rpc error making call: ").to_owned();
            Err(if text.starts_with("Invalid ") { Error::bad_request(text) } else { error })
        }
        decisions => Ok(Response::typed(&decisions?)),
    }
}

async fn assign_virtual_ips(request: &Request) -> Result<Response> {
    request.reject_enterprise()?;
    let mut args: AssignServiceManualVipsRequest =
        request.parse_body(|body| json::decode(body, Mode::Strict)).await?.map_err(|error| {
            Error::bad_request(format!("Request decode failed: {}", error.naming_enterprise_fields()))
        })?;
    // The body names the datacenter, not `?dc`.
    if args.dc_specific.datacenter.is_empty() {
        args.dc_specific.datacenter = request.local_datacenter().clone();
    }
    args.dc_specific.query_options.token = request.token();
    Ok(Response::typed(&request.call::<internal::AssignManualServiceVIPs>(args).await?))
}
