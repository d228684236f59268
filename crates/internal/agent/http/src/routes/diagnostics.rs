//! Routes that Consul does not have. They give the web UI the facts that proconsul's commands get from the admin listener and from gRPC
//! metadata.
use base64::{Engine, engine::general_purpose::STANDARD_NO_PAD};
use http::HeaderValue;
use proconsul_agent::host::{Access, MemberDiagnosis};
use proconsul_peering::Report;
use proconsul_proto::{methods::peering_service::PeeringRead, pbpeering::PeeringReadRequest};
use serde_json::json;

use super::{
    agent::require,
    common::{call_grpc, quoted},
    peering::{leader_options, name_in_path},
};
use crate::prelude::*;

pub(super) static ROUTES: &[Route] = &[
    Route::get("/v1/proconsul/member/{node}", handler!(member)).needs("node:read").summary(
        "Returns a member of the LAN pool. With `agent:read`, `Why` lists the failed probes that `members --why` prints.",
    ),
    Route::get("/v1/proconsul/peering-progress/{name}", handler!(peering_progress))
        .calls("PeeringService/PeeringRead")
        .needs("peering:read")
        .summary("Returns the lag of a peering's stream, or `null` if the leader is a Consul server."),
    Route::get("/v1/proconsul/port", handler!(port))
        .needs("agent:read")
        .summary("Returns the connections and calls of the server port, or `null` on a client agent."),
    Route::get("/v1/proconsul/token-usage", handler!(super::token_usage::get))
        .calls("ACL.TokenList, ACL.TokenUsage")
        .needs("acl:read")
        .summary("Returns the calls and the last use of each token, summed over all servers, and in `Caveats` what the counts lack.")
        .params(&[Param::DC, Param::STALE, Param::new("unused-for", "Lists only tokens that are older than this duration, and unused for as long.")]),
];

async fn member(request: &Request) -> Result<Response> {
    let name = request.required_argument("Missing node name")?;
    let rights = request.rights().await?;
    rights.demand(Access::NodeRead(&name)).map_err(|fault| Error::other(fault.text))?;
    let diagnosis = name.to_str().and_then(|name| request.host().diagnose_member(name));
    let MemberDiagnosis { member, age, why, .. } =
        diagnosis.ok_or_else(|| Error::not_found(format!("The LAN pool has no member {}", quoted(&name))))?;
    // The sentences quote this agent's probes, which name other members, so they need the permission for this agent's log.
    let why = rights.allows(Access::AgentRead(request.node_name())).then_some(why);
    Ok(Response::plain(&json!({
        "Name": *member.name,
        "Addr": member.address,
        "Port": member.port,
        "Tags": *member.tags,
        "Status": member.status as i64,
        "StatusAgeSeconds": age.as_secs(),
        "Why": why,
    })))
}

async fn peering_progress(request: &Request) -> Result<Response> {
    let args = PeeringReadRequest { name: name_in_path(request)?, partition: String::new() };
    let mut options = leader_options(request)?;
    options.insert(Report::REQUEST_KEY, HeaderValue::from_static("true"));
    let (reply, metadata) = call_grpc::<PeeringRead>(request, args, options).await?;
    if reply.peering.is_none() {
        return Err(Error::not_found(format!("Peering not found for {}", quoted(request.argument()))));
    }
    // gRPC sends binary metadata in base64, with or without padding.
    let encoded = metadata.get(Report::REPLY_KEY).and_then(|value| value.to_str().ok());
    let report = encoded.and_then(|text| STANDARD_NO_PAD.decode(text.trim_end_matches('=')).ok());
    let progress = report.and_then(|json| serde_json::from_slice::<Report>(&json).ok()).map(|report| {
        json!({
            "Unacknowledged": report.unacknowledged,
            "LagSeconds": report.lag.as_secs_f64(),
            "Rejected": report.rejected,
            "LastError": report.last_error,
        })
    });
    Ok(Response::plain(&progress))
}

async fn port(request: &Request) -> Result<Response> {
    require(request, Access::AgentRead(request.node_name())).await?;
    Ok(Response::plain(&request.host().port_view().await))
}
