//! Federation states and their leader tasks in the primary datacenter.
use std::time::Duration;

use proconsul_state::WatchSet;
use proconsul_structs::federation::FederationState;
use tokio::time::sleep;

use super::*;

/// Datacenters with a state, each with the number of its gateways.
fn states(server: &Server) -> Vec<String> {
    let (_, all) = server.store().snapshot().records::<FederationState>(&mut WatchSet::off());
    all.iter().map(|it| format!("{} {}", it.datacenter, it.mesh_gateways.iter().flatten().count())).collect()
}

#[tokio::test]
async fn states_need_an_operator_and_gateways_are_filtered() {
    let server = guarded(r#"node "east" { policy = "read" } service "gateway" { policy = "read" }"#);
    for name in ["east", "west"] {
        let state =
            json!({"Datacenter": name, "MeshGateways": [{"Node": {"Node": name}, "Service": {"Service": "gateway"}}]});
        let request = json!({"Op": "upsert", "State": state, "Datacenter": "ignored", "Token": "root"});
        assert_eq!(ask(&server, "FederationState.Apply", request).await, true);
    }
    for (method, right) in [("Apply", "operator:write"), ("Get", "operator:read"), ("List", "operator:read")] {
        assert_says(&ask(&server, &format!("FederationState.{method}"), json!({"Token": "own"})).await, right);
    }
    let gateways = ask(&server, "FederationState.ListMeshGateways", json!({"Token": "own"})).await;
    assert_eq!(Vec::from_iter(gateways["DatacenterNodes"].as_object().unwrap().keys()), ["east"]);
    assert_eq!(gateways["ResultsFilteredByACLs"], true);
    let deletion = json!({"Op": "delete", "State": {"Datacenter": "east"}, "Token": "root"});
    assert_eq!(ask(&server, "FederationState.Apply", deletion).await, false);
    assert_eq!(states(&server), ["west 1"]);
}

#[tokio::test(start_paused = true)]
async fn the_leader_reports_changed_gateways_and_prunes_lost_datacenters() {
    let (server, minute) = (open(), Duration::from_secs(60));
    for (_, task) in server.services().leader_tasks().into_iter().filter(|(name, _)| name.starts_with("federation")) {
        tokio::spawn(task);
    }
    ask(&server, "FederationState.Apply", json!({"Op": "upsert", "State": {"Datacenter": "lost"}})).await;
    sleep(minute).await;
    assert_eq!(states(&server), ["dc1 0", "lost 0"]);
    register(&server, "n1", json!({"Service": "gateway", "Kind": "mesh-gateway"}));
    sleep(minute).await;
    assert_eq!(states(&server), ["dc1 1", "lost 0"]);
    let before = server.store().snapshot().index;
    sleep(60 * minute).await;
    assert_eq!(states(&server), ["dc1 1"]);
    assert_eq!(server.store().snapshot().index, before + 1, "an unchanged state is not written again");
}
