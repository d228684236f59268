//! `proconsul explain chain`.
use serde_json::{Value, json};

use super::servers::until;
use crate::support::{Running, code, err, out, run};

const DRAWING: &str = "\
Step                                                              Entries
shop from dc1, protocol http                                      proxy-defaults/global
├─ if path begins /cart and not header x-beta exists (retries 2)  service-router/shop
│  ├─ 90 %                                                        service-splitter/cart
│  │  └─ cart subset v1 in dc1 (only passing, connect 5s)         service-resolver/cart
│  │     └─ failover: spare in dc2 (connect 5s)                   service-resolver/cart
│  └─ 10 %                                                        service-splitter/cart, service-splitter/trial
│     └─ basket at peer east (connect 5s)                         service-resolver/trial
├─ if method is PUT|POST                                          service-router/shop
│  └─ split as above                                              service-splitter/cart
└─ otherwise
   └─ shop in dc1 (connect 5s)
";

fn entries() -> [Value; 6] {
    let conditions = json!({"PathPrefix": "/cart", "Header": [{"Name": "x-beta", "Present": true, "Invert": true}]});
    [
        json!({"Kind": "proxy-defaults", "Name": "global", "Config": {"protocol": "http"}}),
        json!({"Kind": "service-resolver", "Name": "cart", "Subsets": {"v1": {"OnlyPassing": true}},
            "Failover": {"*": {"Service": "spare", "Datacenters": ["dc2"]}}}),
        json!({"Kind": "service-resolver", "Name": "trial", "Redirect": {"Service": "basket", "Peer": "east"}}),
        json!({"Kind": "service-splitter", "Name": "trial", "Splits": [{"Weight": 100}]}),
        json!({"Kind": "service-splitter", "Name": "cart",
            "Splits": [{"Weight": 90, "ServiceSubset": "v1"}, {"Weight": 10, "Service": "trial"}]}),
        json!({"Kind": "service-router", "Name": "shop", "Routes": [
            {"Match": {"HTTP": conditions}, "Destination": {"Service": "cart", "NumRetries": 2}},
            {"Match": {"HTTP": {"Methods": ["PUT", "POST"]}}, "Destination": {"Service": "cart"}},
        ]}),
    ]
}

#[test]
fn a_chain_is_drawn_with_the_entries_behind_each_step() {
    let server = Running::dev();
    for entry in entries() {
        assert_eq!(server.reply("ConfigEntry.Apply", &json!({"Entry": entry}).to_string()), true);
    }
    let address = server.address.to_string();
    let explain = |words: &[&str]| run(&[&["explain", "chain", "--server", &address], words].concat());
    assert_eq!(out(&until("a trust domain", || explain(&["shop"]), |output| output.status.success())), DRAWING);

    let plain = explain(&["shop", "--protocol", "tcp", "--compile-dc", "dc9", "--json"]);
    let plain: Value = serde_json::from_str(&out(&plain)).expect("JSON");
    assert_eq!(plain["next"], json!([{"step": "shop in dc9 (connect 5s)", "entries": [], "next": []}]));

    let unnamed = explain(&[""]);
    assert_eq!(code(&unnamed), Some(3));
    assert!(err(&unnamed).contains("Must provide service name"));
}
