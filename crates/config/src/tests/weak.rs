//! Each input starts Consul 1.21.4, or is rejected by it, as here.
use serde_json::{Value, json};

use super::*;

fn of(content: &Value) -> Result<Loaded, ConfigError> {
    load_texts(&[("a.json", &content.to_string())])
}

#[test]
fn a_definition_is_converted_as_by_consuls_decoder() {
    let service = |keys: Value| {
        let mut service = json!({"name": "web"});
        service.as_object_mut().unwrap().extend(keys.as_object().unwrap().clone());
        of(&json!({"service": service}))
            .unwrap_or_else(|error| panic!("{keys}: {error}"))
            .parts
            .agent
            .services
            .remove(0)
    };
    for (weak, plain) in [
        (json!({"meta": {"a": null, "b": ["c"]}}), json!({"meta": {"a": "", "b": "c"}})),
        (json!({"tags": ["a", null, ["b"]]}), json!({"tags": ["a", "", "b"]})),
        (json!({"port": 8080.0}), json!({"port": 8080})),
        (json!({"port": [8080.9], "weights": {"passing": 2.0}}), json!({"port": 8080, "weights": {"passing": 2}})),
        (json!({"port": null, "tags": null, "check": null, "enable_tag_override": null}), json!({})),
        (
            json!({"tagged_addresses": {"a": {"port": 1e3}, "b": null}}),
            json!({"tagged_addresses": {"a": {"port": 1000}, "b": {}}}),
        ),
        (
            json!({"checks": [{"ttl": "1s", "output_max_size": 5.0, "http": null}]}),
            json!({"checks": [{"ttl": "1s", "output_max_size": 5}]}),
        ),
    ] {
        assert_eq!(service(weak), service(plain));
    }
}

#[test]
fn the_other_keys_are_converted_too() {
    let loaded =
        of(&json!({"node_meta": {"a": null}, "retry_join": [null, "a"], "ports": {"server": 1234.5}})).unwrap();
    assert_eq!((loaded.server.node_meta["a"].as_str(), loaded.server.server_port), ("", 1234));
    assert_eq!(loaded.gossip.lan.retry_join.addresses, ["a"]);
}

#[test]
fn what_consul_does_not_convert_is_an_error() {
    for content in [
        json!({"ports": {"server": "1234"}}),
        json!({"bootstrap": 1}),
        json!({"node_meta": {"a": 1}}),
        json!({"retry_join": "a"}),
        json!({"node_name": ["a", "b"]}),
        json!({"no_such_key": null}),
    ] {
        assert!(of(&content).is_err(), "{content}");
    }
}

#[test]
fn an_agent_starts_on_odd_values_that_consul_starts_on() {
    let folder = TempDir::new().unwrap();
    let sidecar = json!({"proxy": {"upstreams": [{"destination_name": "without-a-port"}]}});
    let content = json!({
        "data_dir": folder.path(), "bind_addr": "127.0.0.1", "max_query_time": "-1s", "dns_config": {"node_ttl": "-1s"},
        "limits": {"rpc_client_timeout": "-1s", "rpc_max_burst": 1e10, "kv_max_value_size": u64::MAX},
        "service": {"name": "web", "check": {"ttl": "1s", "status": "fine"}, "connect": {"sidecar_service": sidecar}},
    });
    let file = folder.path().join("a.json");
    fs::write(&file, content.to_string()).unwrap();
    let loaded = read_agent(&[file]).unwrap();
    assert_eq!((loaded.server.rpc_client_timeout, loaded.node.rpc_max_burst), (Duration::ZERO, u32::MAX));
    assert_eq!(warned(&loaded), [(0, "a sidecar_service", true)]);
    assert!(loaded.parts.agent.services.len() == 1 && loaded.parts.agent.definition_errors().is_empty());
}
