//! Routes that Consul has added after 1.21: the names of RPC methods, and feature gates.
//!
//! proconsul has none of the gated features, and tells other servers that it is Consul 1.21.4. So every gate is reported as Consul reports
//! it in a cluster with an older server: off, and not eligible. A change would need a type of Raft entry that Consul 1.21 does not know.
use std::time::Duration;

use proconsul_agent::host::Access;
use proconsul_msgpack::Wire;
use proconsul_structs::{methods::METHODS, query::QueryMeta};
use serde_json::{Value, json};

use super::{
    agent::require,
    common::{decode_body, quoted},
};
use crate::{json::Mode, prelude::*};

pub(super) static ROUTES: &[Route] = &[
    Route::get("/v1/internal/rpc/methods", handler!(list_methods))
        .needs("operator:read")
        .summary("Lists the names of the net/rpc methods."),
    Route::get("/v1/operator/features", handler!(list_gates))
        .needs("operator:read")
        .summary("Lists the feature gates, which are all off.")
        .params(&[Param::BLOCKING]),
    Route::get("/v1/operator/feature/{name}", handler!(read_gate))
        .needs("operator:read")
        .summary("Reads a feature gate.")
        .params(&[Param::BLOCKING]),
    Route::put("/v1/operator/feature/{name}", handler!(set_gate))
        .needs("operator:write")
        .summary("Confirms that a feature gate is off. The status is 501 for a request to turn it on.")
        .params(&[Param::new("cas", "Applies the request only if the gate's `PolicyIndex` is this one.")]),
];

/// The gates of Consul 2.1, each with its description.
const GATES: [(&str, &str); 4] = [
    ("api-gateway-upstream-routing", "The routes of an API gateway apply the routing entries of their services"),
    ("consul-ai", "Consul's features for AI workloads"),
    ("localized-dns", "Consul's localized DNS"),
    ("peering-multiport-upstreams", "Upstreams to named ports of services in peered clusters"),
];

/// Index of the gates, which never change.
const INDEX: u64 = 1;

/// Duration of a blocking query without `?wait`.
const WAIT_DEFAULT: Duration = Duration::from_secs(5 * 60);

/// Longest duration of a blocking query.
const WAIT_MAX: Duration = Duration::from_secs(10 * 60);

#[derive(Wire, Default)]
struct FeatureGateSetRequest {
    enabled: bool,
}

async fn list_methods(request: &Request) -> Result<Response> {
    require(request, Access::OperatorRead).await?;
    Ok(Response::plain(&METHODS.iter().map(|row| row.name).collect::<Vec<_>>()))
}

async fn list_gates(request: &Request) -> Result<Response> {
    require(request, Access::OperatorRead).await?;
    block(request).await?;
    Ok(Response::plain(&GATES.map(describe)))
}

async fn read_gate(request: &Request) -> Result<Response> {
    require(request, Access::OperatorRead).await?;
    let gate = gate_in_path(request)?;
    block(request).await?;
    Ok(Response::plain(&describe(gate)))
}

async fn set_gate(request: &Request) -> Result<Response> {
    require(request, Access::OperatorWrite).await?;
    let gate = gate_in_path(request)?;
    let setting: FeatureGateSetRequest =
        decode_body(request, Mode::Strict, "error parsing feature gate setting").await?;
    let expected =
        request.uint_param("cas").map_err(|error| Error::bad_request(format!("error parsing cas value: {error}")))?;
    if setting.enabled {
        let text = format!("the feature gate {} cannot be turned on: proconsul does not have this feature", gate.0);
        return Err(Error::new(StatusCode::NOT_IMPLEMENTED, text));
    }
    let is_applied = matches!(expected, None | Some(0 | INDEX));
    Ok(Response::plain(&json!({"Applied": is_applied, "Feature": describe(gate)})))
}

fn gate_in_path(request: &Request) -> Result<(&'static str, &'static str)> {
    let wanted = request.required_argument("feature gate name is required")?;
    let unknown = || Error::new(StatusCode::INTERNAL_SERVER_ERROR, format!("unknown feature gate {}", quoted(&wanted)));
    GATES.into_iter().find(|(name, _)| wanted == *name).ok_or_else(unknown)
}

/// Holds a blocking query until its time is over, and sets the headers of a query.
async fn block(request: &Request) -> Result<()> {
    let options = request.query_options()?;
    if options.min_query_index >= INDEX {
        tokio::time::sleep(options.max_query_time.positive().unwrap_or(WAIT_DEFAULT).min(WAIT_MAX)).await;
    }
    request.set_meta(&QueryMeta { index: INDEX, known_leader: true, ..QueryMeta::default() });
    Ok(())
}

fn describe((name, description): (&str, &str)) -> Value {
    json!({
        "Name": name,
        "Stage": "experimental",
        "MinVersion": "2.1.0",
        "DefaultEnabled": false,
        "BeforeMinimumVersion": "disabled",
        "Description": description,
        "Owner": "",
        "DesiredEnabled": false,
        "EffectiveEnabled": false,
        "Eligible": false,
        "Source": "registry-default",
        "Reason": "below-minimum-version",
        "PolicyIndex": INDEX,
        "StatusIndex": INDEX,
    })
}
