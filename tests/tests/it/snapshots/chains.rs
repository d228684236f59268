//! Discovery chains and prepared queries of a restored store.
use std::fs;

use proconsul_msgpack::Shaped;
use proconsul_structs::{
    discovery_chain::DiscoveryChainResponse,
    json::{self, Form},
};
use serde_json::{Value, json};

use super::{call, file, restored};

#[tokio::test]
async fn chains_are_compiled_as_they_were_there() {
    let theirs: Value = serde_json::from_slice(&fs::read(file("rich.json")).unwrap()).unwrap();
    let (server, shape) = (restored().await, DiscoveryChainResponse::shape);
    for service in ["api", "web"] {
        // The way through the wire form adds the empty fields that HTTP leaves out.
        let expected = json::to_wire(shape(), Form::Cli, &theirs[format!("/v1/discovery-chain/{service}")]).unwrap();
        let expected = json::from_wire(shape(), Form::Wire, &expected).unwrap();
        assert_eq!(expected["Chain"]["ServiceName"], service);
        let ours = call(&server, "DiscoveryChain.Get", &json!({"Name": service}).to_string()).await;
        assert_eq!(ours["Chain"], expected["Chain"]);
    }
}

#[tokio::test]
async fn a_restored_query_is_found_by_its_name() {
    let reply = call(&restored().await, "PreparedQuery.Execute", r#"{"QueryIDOrName": "near-web"}"#).await;
    assert_eq!(json!([reply["Service"], reply["DNS"]["TTL"]]), json!(["web", "10s"]));
}
