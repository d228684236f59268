//! Routes of the agent process: configuration, members, logs and metrics.
mod describe; // the process, its build and its machine
mod members; // the gossip pools
mod observe; // metrics and the log

use proconsul_agent::host::{Access, TokenKind};
use proconsul_msgpack::Wire;
use proconsul_structs::Token;
use proconsul_types::WireText;

use crate::prelude::*;

const WAN: Param = Param::new("wan", "With any value but an empty one, uses the WAN pool instead of the LAN pool.");

pub(super) static ROUTES: &[Route] = &[
    Route::get("/v1/agent/self", handler!(describe::agent))
        .needs("agent:read")
        .summary("Describes the agent: its configuration without secrets, its member record and its statistics."),
    Route::get("/v1/agent/host", handler!(describe::machine))
        .needs("operator:read")
        .summary("Describes the machine: memory, CPUs, operating system and root file system."),
    Route::get("/v1/agent/version", handler!(describe::version))
        .summary("Returns the version of Consul that the agent is compatible with."),
    Route::put("/v1/agent/reload", handler!(reload))
        .needs("agent:write")
        .summary("Reloads the configuration, as SIGHUP does."),
    Route::get("/v1/agent/monitor", handler!(observe::monitor))
        .needs("agent:read")
        .summary("Streams the log until the client closes the connection.")
        .params(&[
            Param::new(
                "loglevel",
                "Lowest level to stream: `trace`, `debug`, `info` (the default), `warn` or `error`.",
            ),
            Param::new("logjson", "Streams one JSON object a line."),
        ]),
    Route::get("/v1/agent/metrics", handler!(observe::metrics))
        .needs("agent:read")
        .summary("Returns the metrics of the last complete interval of 10 seconds.")
        .params(&[Param::new("format", "With `prometheus`, returns all metrics in Prometheus's text format.")]),
    Route::get("/v1/agent/metrics/stream", handler!(observe::stream_metrics))
        .needs("agent:read")
        .summary("Streams the metrics of each interval as it ends."),
    Route::get("/v1/agent/members", handler!(members::list))
        .filters("node:read")
        .summary("Lists the members of a gossip pool.")
        .params(&[
            WAN,
            Param::FILTER,
            Param::new("segment", "Must be empty or `_all`: there are no network segments."),
        ]),
    Route::put("/v1/agent/join/{address}", handler!(members::join))
        .needs("agent:write")
        .summary("Joins a gossip pool through the member at this address.")
        .params(&[WAN]),
    Route::put("/v1/agent/leave", handler!(members::leave))
        .needs("agent:write")
        .summary("Leaves the cluster gracefully, and stops the agent."),
    Route::put("/v1/agent/force-leave/{node}", handler!(members::force_leave))
        .needs("operator:write")
        .summary("Marks a failed member as departed.")
        .params(&[
            Param::new("prune", "Also removes the member from the list at once."),
            Param::new("wan", "Looks for the member in the WAN pool only."),
        ]),
    Route::put("/v1/agent/token/{kind}", handler!(set_token))
        .needs("agent:write")
        .summary("Sets one of the agent's own ACL tokens."),
];

/// Rejects a caller that lacks this access.
pub(super) async fn require(request: &Request, access: Access<'_>) -> Result<()> {
    request.rights().await?.demand(access).map_err(|fault| Error::other(fault.text))
}

async fn require_agent_read(request: &Request) -> Result<()> {
    require(request, Access::AgentRead(request.node_name())).await
}

async fn require_agent_write(request: &Request) -> Result<()> {
    require(request, Access::AgentWrite(request.node_name())).await
}

async fn reload(request: &Request) -> Result<Response> {
    require_agent_write(request).await?;
    request.host().reload().await?;
    Ok(Response::empty())
}

/// Body of `/v1/agent/token/…`.
#[derive(Wire, Default)]
struct AgentToken {
    token: Token,
}

async fn set_token(request: &Request) -> Result<Response> {
    if !request.host().acl().enabled {
        return Err(Error::new(StatusCode::UNAUTHORIZED, WireText::ACL_DISABLED.as_str()));
    }
    require_agent_write(request).await?;
    let AgentToken { token } = request.decode().await?;
    let kind = match &*request.argument().to_str_lossy() {
        "default" | "acl_token" => TokenKind::Default,
        "agent" | "acl_agent_token" => TokenKind::Agent,
        "agent_recovery" | "agent_master" | "acl_agent_master_token" => TokenKind::AgentRecovery,
        "replication" | "acl_replication_token" => TokenKind::Replication,
        "config_file_service_registration" => TokenKind::ConfigFileServiceRegistration,
        "dns" | "dns_token" => TokenKind::Dns,
        other => return Err(Error::not_found(format!("Token {other:?} is unknown"))),
    };
    proconsul_backend::audit::CallRecord::note_target("set-agent-token", request.argument());
    request.host().set_token(kind, token).await?;
    Ok(Response::empty())
}
