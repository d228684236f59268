//! Gossip commands as requests of the HTTP API, with the results that the admin listener gives.
use std::collections::BTreeMap;

use anyhow::{Context, Result};
use base64::{Engine, engine::general_purpose::STANDARD};
use proconsul_admin::view::{GossipAnswer, GossipRequest, KeyringOperation, KeyringView, MemberStatus, MemberView};
use proconsul_structs::coordinate::Point;
use serde_json::{Value, json};

use super::Failure;
use crate::api::{Client, Fields, HttpError, Request};

pub(super) async fn ask(client: &Client, request: &GossipRequest) -> Result<GossipAnswer> {
    Ok(match request {
        GossipRequest::Join { wan, addresses } => {
            for address in addresses {
                match client.json(Request::put(format!("/v1/agent/join/{address}")).switch("wan", *wan)).await {
                    Err(error @ HttpError::Status { code: 500, .. }) => Err(Failure::NotDone(error.to_string()))?,
                    joined => joined?,
                };
            }
            // The API does not say how many members an address stands for.
            GossipAnswer::Joined { nodes: addresses.len() as u64 }
        }
        GossipRequest::Leave => client.json(Request::put("/v1/agent/leave")).await.map(|_| GossipAnswer::Left)?,
        GossipRequest::ForceLeave { wan, node, prune } => {
            let request = Request::put(format!("/v1/agent/force-leave/{node}"));
            client.json(request.switch("wan", *wan).switch("prune", *prune)).await?;
            GossipAnswer::ForcedLeave
        }
        GossipRequest::Keyring { operation, key, relay_factor, local_only } => {
            let (path, body) = ("/v1/operator/keyring", json!({"Key": key}));
            let request = match operation {
                KeyringOperation::List => Request::get(path).switch("local-only", *local_only),
                KeyringOperation::Install => Request::post(path).json(&body),
                KeyringOperation::Use => Request::put(path).json(&body),
                KeyringOperation::Remove => Request::delete(path).json(&body),
            };
            let pools = client.json(request.with("relay-factor", relay_factor)).await?;
            GossipAnswer::Keyring { pools: pools.items().iter().map(keyring).collect() }
        }
        GossipRequest::Event { name, payload, node_filter, service_filter, tag_filter } => {
            let request = Request::put(format!("/v1/event/fire/{name}")).bytes(STANDARD.decode(payload)?);
            let request = request.with("node", node_filter).with("service", service_filter).with("tag", tag_filter);
            GossipAnswer::Event { id: client.json(request).await?["ID"].text().to_owned() }
        }
        GossipRequest::Rtt { wan, from, to } => round_trip(client, *wan, from, to).await?,
    })
}

pub(super) async fn members(client: &Client, wan: bool, filter: &str) -> Result<Vec<MemberView>> {
    let members = client.json(Request::get("/v1/agent/members").switch("wan", wan).with("filter", filter)).await?;
    Ok(members.items().iter().map(member).collect())
}

fn member(member: &Value) -> MemberView {
    let (host, port) = (member["Addr"].text(), member["Port"].number());
    let version = |field: &str| u8::try_from(member[field].number()).unwrap_or(u8::MAX);
    MemberView {
        name: member["Name"].text().to_owned(),
        address: if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") },
        status: match member["Status"].number() {
            1 => MemberStatus::Alive,
            2 => MemberStatus::Leaving,
            3 => MemberStatus::Left,
            _ => MemberStatus::Failed,
        },
        tags: member["Tags"].pairs(),
        protocol: version("ProtocolCur"),
        protocol_min: version("ProtocolMin"),
        protocol_max: version("ProtocolMax"),
        ..MemberView::default()
    }
}

fn keyring(pool: &Value) -> KeyringView {
    let counts = |field: &str| -> BTreeMap<String, u64> {
        pool[field].as_object().into_iter().flatten().map(|(key, count)| (key.clone(), count.number())).collect()
    };
    KeyringView {
        wan: pool["WAN"] == true,
        datacenter: pool["Datacenter"].text().to_owned(),
        segment: pool["Segment"].text().to_owned(),
        messages: pool["Messages"].pairs(),
        keys: counts("Keys"),
        primary_keys: counts("PrimaryKeys"),
        num_nodes: pool["NumNodes"].number(),
        error: pool["Error"].text().to_owned(),
    }
}

/// Estimates a round trip from the coordinates that the servers have stored. An empty `to` is the agent.
async fn round_trip(client: &Client, wan: bool, from: &str, to: &str) -> Result<GossipAnswer> {
    let mut to = to.to_owned();
    if to.is_empty() {
        let agent = client.json(Request::get("/v1/agent/self")).await?;
        let (node, datacenter) = (agent["Config"]["NodeName"].text(), agent["Config"]["Datacenter"].text());
        to = if wan { format!("{node}.{datacenter}") } else { node.to_owned() };
    }
    let response =
        client.json(Request::get(if wan { "/v1/coordinate/datacenters" } else { "/v1/coordinate/nodes" })).await?;
    let point = |name: &str| {
        let (node, datacenter) = name.rsplit_once('.').filter(|_| wan).unwrap_or((name, ""));
        let in_datacenter = response.items().iter().find(|area| wan && area["Datacenter"] == datacenter);
        let entries = in_datacenter.map_or(&response, |area| &area["Coordinates"]).items();
        let found = entries.iter().find(|entry| entry["Node"].text().eq_ignore_ascii_case(node));
        found
            .map(|entry| point(&entry["Coord"]))
            .with_context(|| format!("Could not find a coordinate for node {name:?}"))
    };
    let ms = point(from)?.distance_to(&point(&to)?) * 1e3;
    Ok(GossipAnswer::Rtt { ms, from: from.to_owned(), to })
}

fn point(coordinate: &Value) -> Point {
    let float = |value: &Value| value.as_f64().unwrap_or_default();
    Point {
        vec: Some(coordinate["Vec"].items().iter().map(float).collect()),
        error: float(&coordinate["Error"]),
        adjustment: float(&coordinate["Adjustment"]),
        height: float(&coordinate["Height"]),
    }
}
