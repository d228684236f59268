use serde_json::{Value, json};

use super::*;

const KEY: &str = "pUqJrVyVRj5jsiYEkM/tFQ==";

#[test]
fn requests_have_the_form_that_is_documented() {
    let text = str::to_owned;
    for (request, form) in [
        (
            GossipRequest::Join { wan: true, addresses: vec![text("10.0.0.1")] },
            json!({"op": "join", "wan": true, "addresses": ["10.0.0.1"]}),
        ),
        (GossipRequest::Leave, json!({"op": "leave"})),
        (
            GossipRequest::ForceLeave { wan: false, node: text("web"), prune: true },
            json!({"op": "force_leave", "wan": false, "node": "web", "prune": true}),
        ),
        (
            GossipRequest::Keyring {
                operation: KeyringOperation::Use,
                key: text(KEY),
                relay_factor: 2,
                local_only: false,
            },
            json!({"op": "keyring", "operation": "use", "key": KEY, "relay_factor": 2, "local_only": false}),
        ),
        (
            GossipRequest::Rtt { wan: false, from: text("a"), to: String::new() },
            json!({"op": "rtt", "wan": false, "from": "a", "to": ""}),
        ),
    ] {
        assert_eq!(serde_json::to_value(&request).expect("JSON"), form);
        assert_eq!(serde_json::from_value::<GossipRequest>(form).expect("a request"), request);
    }
}

#[test]
fn what_is_left_out_of_a_request_is_off_and_what_is_misspelt_is_refused() {
    let read = serde_json::from_value::<GossipRequest>;
    let join = GossipRequest::Join { wan: false, addresses: Vec::new() };
    assert_eq!(read(json!({"op": "join", "addresses": []})).expect("a request"), join);
    for refused in [
        json!({"op": "join", "addresses": [], "wna": true}),
        json!({"op": "join"}),
        json!({"op": "force_leave", "node": "a", "purge": true}),
        json!({"op": "keyring", "operation": "drop"}),
        json!({"op": "keyring", "operation": "list", "relay_factor": 256}),
        json!({"op": "nonsense"}),
        json!({}),
        json!([]),
    ] {
        assert!(read(refused.clone()).is_err(), "{refused}");
    }
}

#[test]
fn answers_have_the_form_that_is_documented() {
    for (answer, form) in [
        (GossipAnswer::Joined { nodes: 2 }, json!({"done": "joined", "nodes": 2})),
        (GossipAnswer::Left, json!({"done": "left"})),
        (GossipAnswer::ForcedLeave, json!({"done": "forced_leave"})),
        (GossipAnswer::Event { id: "7".into() }, json!({"done": "event", "id": "7"})),
        (
            GossipAnswer::Rtt { ms: 0.5, from: "a".into(), to: "b".into() },
            json!({"done": "rtt", "ms": 0.5, "from": "a", "to": "b"}),
        ),
    ] {
        assert_eq!(serde_json::to_value(&answer).expect("JSON"), form);
        assert_eq!(serde_json::from_value::<GossipAnswer>(form).expect("an answer"), answer);
    }
}

#[test]
fn keys_are_not_shown_by_accident() {
    let operation = KeyringOperation::Install;
    let request = GossipRequest::Keyring { operation, key: KEY.into(), relay_factor: 0, local_only: false };
    let shown = format!("{request:?}");
    assert!(shown.contains("install") && !shown.contains(KEY), "{shown}");
    let event: GossipRequest =
        serde_json::from_value(json!({"op": "event", "name": "a", "payload": KEY})).expect("a request");
    assert!(!format!("{event:?}").contains(KEY), "a payload may be a secret, too");
    let keys = BTreeMap::from([(KEY.to_owned(), 3)]);
    let view = KeyringView { keys: keys.clone(), primary_keys: keys, num_nodes: 3, ..KeyringView::default() };
    let shown = format!("{:?}", GossipAnswer::Keyring { pools: vec![view.clone()] });
    assert!(shown.contains("num_nodes: 3") && !shown.contains(KEY), "{shown}");
    assert_eq!(serde_json::to_value(&view).expect("JSON")["keys"][KEY], 3, "and are sent all the same");
}

#[test]
fn a_status_is_chosen_by_a_part_of_its_name() {
    let all = [MemberStatus::Alive, MemberStatus::Leaving, MemberStatus::Left, MemberStatus::Failed];
    for (pattern, expected) in [
        (".*", "alive leaving left failed"),
        ("", "alive leaving left failed"),
        ("le[af]", "leaving left"),
        ("^(left|failed)$", "left failed"),
        ("Alive", ""),
    ] {
        let pattern: StatusPattern = pattern.parse().expect("a regular expression");
        let chosen: Vec<_> =
            all.into_iter().filter(|status| pattern.matches(*status)).map(MemberStatus::name).collect();
        assert_eq!(chosen.join(" "), expected, "{pattern:?}");
    }
    assert!("(".parse::<StatusPattern>().is_err());
    for status in all {
        assert_eq!(serde_json::to_value(status).expect("JSON"), Value::from(status.name()), "one name everywhere");
    }
}
