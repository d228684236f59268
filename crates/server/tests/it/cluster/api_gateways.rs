//! The leader's binding of routes to API gateways.
use proconsul_mux::driver::dial::Via;
use proconsul_server::internal::ServerInternals;
use proconsul_state::WatchSet;
use proconsul_structs::config_entry::{ApiGateway, ConfigEntry, ConfigEntryRequest, HttpRoute, ServiceDefaults};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::support::Cluster;
use crate::support::{promptly, single, until};

fn entry<T: DeserializeOwned + Into<ConfigEntry>>(fields: &Value) -> ConfigEntry {
    proconsul_msgpack::from_slice::<T>(&proconsul_msgpack::to_vec(fields).unwrap()).unwrap().into()
}

#[tokio::test]
async fn a_route_is_bound_once_its_service_speaks_its_protocol() {
    let listeners = json!([{"Name": "l", "Port": 80, "Protocol": "http"}]);
    let gateway = entry::<ApiGateway>(&json!({"Kind": "api-gateway", "Name": "g", "Listeners": listeners}));
    let rules = json!([{"Services": [{"Name": "web"}]}]);
    let route =
        entry::<HttpRoute>(&json!({"Kind": "http-route", "Name": "r", "Parents": [{"Name": "g"}], "Rules": rules}));
    let defaults = entry::<ServiceDefaults>(&json!({"Name": "web", "Protocol": "http"}));

    let cluster = Cluster::start(1, |_| ()).await;
    let server = cluster.server(0);
    let routes = || {
        let (_, stored) = server.store().snapshot().record(&[b"bound-api-gateway", b"g"], &mut WatchSet::off());
        let ConfigEntry::BoundApiGateway(binding) = &*stored? else { return None };
        Some(binding.listeners.as_ref()?[0].routes.iter().flatten().count())
    };
    let mut client = single(server, &Via::Plain).await;
    for (method, entry, expected) in [
        ("ConfigEntry.Apply", route.clone(), None),
        ("ConfigEntry.Apply", gateway.clone(), Some(0)),
        ("ConfigEntry.Apply", defaults, Some(1)),
        ("ConfigEntry.Delete", route, Some(0)),
        ("ConfigEntry.Delete", gateway, None),
    ] {
        let request = ConfigEntryRequest {
            entry,
            op: Default::default(),
            datacenter: "dc1".into(),
            write_request: Default::default(),
        };
        let _: Value = promptly(method, client.call(method, &request)).await.unwrap();
        until("the binding", async || routes() == expected).await;
    }
}
