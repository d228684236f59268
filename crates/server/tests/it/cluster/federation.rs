//! Federation states and the failover of prepared queries between two datacenters.
mod newer; // fields of newer Consul between servers and datacenters

use proconsul_server::{GossipConfig, PortAt, Server};
use serde_json::json;

use super::support::{Cluster, call};
use crate::support::until;

async fn datacenter(name: &str, primary: Option<&Server>) -> Cluster {
    Cluster::start(1, |setup| {
        let mut wan = GossipConfig::dev().wan.unwrap();
        wan.port = PortAt::At(0);
        wan.retry_join.addresses.extend(primary.map(|server| server.serf_wan_address().unwrap().to_string()));
        setup.gossip.wan = Some(wan);
        (setup.config.datacenter, setup.features.primary_datacenter) = (name.into(), "dc1".into());
    })
    .await
}

#[tokio::test]
async fn a_gateway_comes_back_through_the_primary_whose_queries_fail_over_to_it() {
    let first = datacenter("dc1", None).await;
    let second = datacenter("dc2", Some(first.server(0))).await;
    let (primary, secondary) = (first.server(0), second.server(0));
    let gateway = json!({"Service": "gateway", "Kind": "mesh-gateway", "Port": 1});
    call(secondary, "Catalog.Register", json!({"Node": "edge", "Address": "127.0.0.1", "Service": gateway}))
        .await
        .unwrap();
    until("the replicated state", async || {
        let listed = call(secondary, "FederationState.ListMeshGateways", json!({})).await.unwrap();
        listed["DatacenterNodes"]["dc2"][0]["Node"]["Node"] == "edge"
    })
    .await;

    let query = json!({"Name": "q", "Service": {"Service": "gateway", "Failover": {"NearestN": 1}}});
    call(primary, "PreparedQuery.Apply", json!({"Op": "create", "Query": query})).await.unwrap();
    until("the failover", async || {
        let found = call(primary, "PreparedQuery.Execute", json!({"QueryIDOrName": "q"})).await.unwrap();
        json!([found["Datacenter"], found["Failovers"], found["Nodes"][0]["Node"]["Node"]]) == json!(["dc2", 1, "edge"])
    })
    .await;
}
