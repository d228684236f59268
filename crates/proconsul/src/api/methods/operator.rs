//! Routes of Raft and autopilot.
use serde_json::{Value, json};

use super::{Fields, Request, Translation};

const AUTOPILOT_CONFIGURATION: &str = "/v1/operator/autopilot/configuration";

pub(super) fn translate(method: &str, arguments: &Value) -> Option<Translation> {
    Some(match method {
        "RaftGetConfiguration" => Request::get("/v1/operator/raft/configuration").into(),
        "RaftRemovePeerByAddress" | "RaftRemovePeerByID" => {
            let request = Request::delete("/v1/operator/raft/peer");
            Translation::without_reply(
                request.with("id", arguments["ID"].text()).with("address", arguments["Address"].text()),
            )
        }
        "AutopilotGetConfiguration" => Request::get(AUTOPILOT_CONFIGURATION).into(),
        "AutopilotSetConfiguration" => {
            let config = &arguments["Config"];
            let request = Request::put(AUTOPILOT_CONFIGURATION).json(&with_zeros(config));
            if arguments["CAS"] == true { request.with("cas", config["ModifyIndex"].number()) } else { request }.into()
        }
        "AutopilotState" => Translation::from(Request::get("/v1/operator/autopilot/state")).converted(state),
        "ServerHealth" => Translation { tolerated: Some(429), ..Request::get("/v1/operator/autopilot/health").into() },
        _ => return None,
    })
}

/// Spells out the zero values of a configuration, since this route takes a missing field for its default.
fn with_zeros(config: &Value) -> Value {
    let mut whole = json!({"CleanupDeadServers": false, "LastContactThreshold": "0s", "MaxTrailingLogs": 0, "MinQuorum": 0,
        "ServerStabilizationTime": "0s"});
    for (name, value) in config.as_object().into_iter().flatten() {
        whole[name] = value.clone();
    }
    whole
}

/// The response has one flat object for each server. The reply has three, each of which takes the fields that it knows.
fn state(mut response: Value) -> Value {
    let servers = response.get_mut("Servers").and_then(Value::as_object_mut);
    for server in servers.into_iter().flat_map(|servers| servers.values_mut()) {
        *server = json!({"Server": server, "State": server["Status"], "Stats": server, "Health": server});
    }
    response
}
