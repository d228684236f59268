//! Routes of Raft, autopilot, the gossip keyring and usage.
mod autopilot; // autopilot's configuration, health and state
mod keyring; // the keys that gossip is encrypted with

use http::HeaderMap;
use proconsul_proto::{methods::operator_service::TransferLeader, pboperator::TransferLeaderRequest};
use proconsul_structs::{
    internal::KeyringOp,
    methods::operator,
    operator::{OperatorUsageRequest, RaftRemovePeerRequest},
    query::DcSpecificRequest,
};
use serde_json::json;

use super::common::call_grpc;
use crate::prelude::*;

const READ: &str = "operator:read";
const WRITE: &str = "operator:write";
const READ_PARAMS: &[Param] = &[Param::DC, Param::CONSISTENCY];
const RELAY_FACTOR: Param = Param::new(
    "relay-factor",
    "Number of other members, from 0 to 5, through which each member also sends its response.",
);

pub(super) static ROUTES: &[Route] = &[
    Route::get("/v1/operator/raft/configuration", handler!(read_raft_configuration))
        .calls("Operator.RaftGetConfiguration")
        .needs(READ)
        .summary("Lists the servers in the Raft configuration.")
        .params(READ_PARAMS),
    Route::post("/v1/operator/raft/transfer-leader", handler!(transfer_leader))
        .calls("OperatorService/TransferLeader")
        .needs(WRITE)
        .summary("Transfers the Raft leadership to another server.")
        .params(&[Param::new("id", "Node ID of the new leader. The default is the most up-to-date voter.")]),
    Route::delete("/v1/operator/raft/peer", handler!(remove_peer))
        .calls("Operator.RaftRemovePeerByID, Operator.RaftRemovePeerByAddress")
        .needs(WRITE)
        .summary("Removes a server from the Raft configuration.")
        .params(&[
            Param::new("id", "Node ID of the server."),
            Param::new("address", "Address of the server as `IP:PORT`, in place of `id`."),
            Param::DC,
        ]),
    Route::get("/v1/operator/keyring", handler!(keyring::operate, KeyringOp::List))
        .calls("Internal.KeyringOperation")
        .needs("keyring:read")
        .summary("Lists the gossip keys of every pool.")
        .params(&[
            RELAY_FACTOR,
            Param::new("local-only", "If `true`, lists only the keys of this datacenter's pools."),
        ]),
    Route::post("/v1/operator/keyring", handler!(keyring::operate, KeyringOp::Install))
        .calls("Internal.KeyringOperation")
        .needs("keyring:write")
        .summary("Installs a gossip key on all members.")
        .params(&[RELAY_FACTOR]),
    Route::put("/v1/operator/keyring", handler!(keyring::operate, KeyringOp::Use))
        .calls("Internal.KeyringOperation")
        .needs("keyring:write")
        .summary("Makes an installed gossip key the primary key.")
        .params(&[RELAY_FACTOR]),
    Route::delete("/v1/operator/keyring", handler!(keyring::operate, KeyringOp::Remove))
        .calls("Internal.KeyringOperation")
        .needs("keyring:write")
        .summary("Removes a gossip key from all members.")
        .params(&[RELAY_FACTOR]),
    Route::get("/v1/operator/usage", handler!(read_usage))
        .calls("Operator.Usage")
        .needs(READ)
        .summary("Counts the nodes, services and service instances.")
        .params(&[Param::QUERY, Param::new("global", "Adds the counts of all other datacenters.")]),
    Route::get("/v1/operator/autopilot/configuration", handler!(autopilot::read_configuration))
        .calls("Operator.AutopilotGetConfiguration")
        .needs(READ)
        .summary("Reads autopilot's configuration.")
        .params(READ_PARAMS),
    Route::put("/v1/operator/autopilot/configuration", handler!(autopilot::write_configuration))
        .calls("Operator.AutopilotSetConfiguration")
        .needs(WRITE)
        .summary("Replaces autopilot's configuration. A field that the body lacks gets its default.")
        .params(&[Param::DC, Param::new("cas", "Writes only if the configuration's `ModifyIndex` is this one.")]),
    Route::get("/v1/operator/autopilot/health", handler!(autopilot::read_health))
        .calls("Operator.ServerHealth")
        .needs(READ)
        .summary("Reports the health of the servers. The status is 429 if one of them is unhealthy.")
        .params(&[Param::DC]),
    Route::get("/v1/operator/autopilot/state", handler!(autopilot::read_state))
        .calls("Operator.AutopilotState")
        .needs(READ)
        .summary("Reports the servers as autopilot sees them.")
        .params(&[Param::DC]),
];

async fn read_raft_configuration(request: &Request) -> Result<Response> {
    Ok(Response::typed(&request.call::<operator::RaftGetConfiguration>(datacenter_query(request)?).await?))
}

async fn transfer_leader(request: &Request) -> Result<Response> {
    request.reject_partition()?;
    let args = TransferLeaderRequest { id: request.param_or_empty("id").to_string() };
    let (reply, _) = call_grpc::<TransferLeader>(request, args, HeaderMap::new()).await?;
    if !reply.success {
        return Err(Error::not_found("Failed to transfer Leader"));
    }
    Ok(Response::plain(&json!({ "Success": true })))
}

async fn remove_peer(request: &Request) -> Result<Response> {
    let (id, address) = (request.param_or_empty("id"), request.param_or_empty("address"));
    let mut args = RaftRemovePeerRequest { id, address, ..Default::default() };
    request.parse_caller(&mut args);
    match (request.has("id"), request.has("address")) {
        (true, false) => request.call_encoded::<operator::RaftRemovePeerByID>(&args).await,
        (false, true) => request.call_encoded::<operator::RaftRemovePeerByAddress>(&args).await,
        (true, true) => Err(Error::bad_request("Must specify only one of ?id or ?address")),
        (false, false) => Err(Error::bad_request(
            "Must specify either ?id with the server's ID or ?address with IP:port of peer to remove",
        )),
    }?;
    Ok(Response::empty())
}

async fn read_usage(request: &Request) -> Result<Response> {
    request.reject_enterprise()?;
    let mut args = OperatorUsageRequest { dc_specific: datacenter_query(request)?, global: request.has("global") };
    args.dc_specific.query_options.use_cache = false;
    Ok(Response::typed(&request.discover::<operator::Usage>(args).await?))
}

fn datacenter_query(request: &Request) -> Result<DcSpecificRequest> {
    let mut args = DcSpecificRequest::default();
    request.parse_query(&mut args)?;
    Ok(args)
}
