//! Routes of config entries, intentions, the CA and discovery chains.
use serde_json::{Value, json};

use super::{Fields, Request, Translation, writable};

const INTENTIONS: &str = "/v1/connect/intentions";
const CA_CONFIGURATION: &str = "/v1/connect/ca/configuration";

pub(super) fn translate(method: &str, arguments: &Value) -> Option<Translation> {
    let entry = &arguments["Entry"];
    let checked = |request: Request| match arguments["Op"].text() {
        "upsert-cas" | "delete-cas" => request.with("cas", entry["ModifyIndex"].number()),
        _ => request,
    };
    Some(match method {
        "ConfigEntry.Get" => Translation::record(Request::get(entry_path(arguments)), "Entry"),
        "ConfigEntry.List" => {
            Translation::field(Request::get(format!("/v1/config/{}", arguments["Kind"].text())), "Entries")
        }
        "ConfigEntry.Apply" => checked(Request::put("/v1/config").json(&writable(entry))).into(),
        // A deletion without a check responds with an empty object.
        "ConfigEntry.Delete" => Translation::field(checked(Request::delete(entry_path(entry))), "Deleted")
            .converted(|response| (response != false).into()),
        "Intention.List" => Translation::field(Request::get(INTENTIONS), "Intentions"),
        "Intention.Get" => {
            let request = intention(Request::get, &arguments["IntentionID"], &arguments["Exact"]);
            Translation::record(request, "Intentions").converted(|intention| json!([intention]))
        }
        "Intention.Check" => between(Request::get(format!("{INTENTIONS}/check")), &arguments["Check"]).into(),
        "Intention.Match" => {
            let query = &arguments["Match"];
            let request = Request::get(format!("{INTENTIONS}/match")).with("by", query["Type"].text());
            Translation::field(request.with("name", query["Entries"][0]["Name"].text()), "Matches")
                .converted(|by_name| by_name.as_object().into_iter().flat_map(|all| all.values().cloned()).collect())
        }
        "Intention.Apply" => apply_intention(arguments["Op"].text(), &arguments["Intention"])?,
        "ConnectCA.ConfigurationGet" => Request::get(CA_CONFIGURATION).into(),
        "ConnectCA.ConfigurationSet" => {
            Translation::without_reply(Request::put(CA_CONFIGURATION).json(&writable(&arguments["Config"])))
        }
        "DiscoveryChain.Get" => {
            let path = format!("/v1/discovery-chain/{}", arguments["Name"].text());
            let request = match arguments.get("OverrideProtocol") {
                Some(protocol) => Request::post(path).json(&json!({"OverrideProtocol": protocol})),
                None => Request::get(path),
            };
            request.with("compile-dc", arguments["EvaluateInDatacenter"].text()).into()
        }
        _ => return None,
    })
}

/// Path of a config entry. The entry of the kind `mesh` has no name field.
fn entry_path(entry: &Value) -> String {
    let kind = entry["Kind"].text();
    let name = entry["Name"].as_str().or((kind == "mesh").then_some(kind)).unwrap_or_default();
    format!("/v1/config/{kind}/{name}")
}

fn apply_intention(operation: &str, record: &Value) -> Option<Translation> {
    Some(match operation {
        "create" => Translation::from(Request::post(INTENTIONS).json(&writable(record)))
            .converted(|created| created["ID"].clone()),
        "update" | "upsert" => {
            Translation::without_reply(intention(Request::put, &record["ID"], record).json(&writable(record)))
        }
        "delete" => Translation::without_reply(intention(Request::delete, &record["ID"], record)),
        _ => return None,
    })
}

/// Request about one intention: by its ID if it has one, or else by its source and destination.
fn intention(verb: fn(String) -> Request, id: &Value, ends: &Value) -> Request {
    match id.as_str() {
        Some(id) => verb(format!("{INTENTIONS}/{id}")),
        None => between(verb(format!("{INTENTIONS}/exact")), ends),
    }
}

fn between(request: Request, ends: &Value) -> Request {
    let peer = ends["SourcePeer"].as_str().map(|peer| format!("peer:{peer}/")).unwrap_or_default();
    request.with("source", peer + ends["SourceName"].text()).with("destination", ends["DestinationName"].text())
}
