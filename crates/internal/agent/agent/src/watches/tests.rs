use std::{collections::VecDeque, sync::Arc, time::Duration};

use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::time::Instant;

use super::*;
use crate::outbound::test_targets::{assert_killed, http_server, written};

fn parse(params: Value) -> Result<Watch, String> {
    Watch::parse(params.as_object().unwrap().clone()).map_err(|error| error.to_string())
}

fn follower(params: Value) -> Follower {
    Follower::new(WatchQuery::parse(params.as_object().unwrap().clone()).unwrap())
}

/// Sends prepared responses, then blocks. It records the targets of the requests.
struct ScriptedApi(Mutex<VecDeque<ApiResponse>>, Mutex<Vec<String>>);

fn api(responses: &[(u16, u64, &str)]) -> ScriptedApi {
    let responses =
        responses.iter().map(|&(status, index, body)| ApiResponse::new(status, index, body.to_owned().into()));
    ScriptedApi(Mutex::new(responses.collect()), Mutex::default())
}

impl WatchApi for ScriptedApi {
    fn get(&self, request: ApiRequest) -> ApiFuture<'_> {
        self.1.lock().push(request.target);
        match self.0.lock().pop_front() {
            Some(response) => Box::pin(std::future::ready(Ok(response))),
            None => Box::pin(std::future::pending()),
        }
    }
}

#[test]
fn an_invalid_watch_is_refused_in_consuls_words() {
    let http = |config: Value| json!({"type": "nodes", "handler_type": "http", "http_handler_config": config});
    let cases = [
        (json!({"args": ["a"]}), "Watch type must be specified"),
        (json!({"type": "kv", "args": ["a"]}), "Unsupported watch type: kv"),
        (json!({"type": "connect_leaf", "args": ["a"]}), "Watch type connect_leaf is not allowed in agent config"),
        (json!({"type": "key", "args": ["a"]}), "Must specify a single key to watch"),
        (json!({"type": "key", "key": 1, "args": ["a"]}), "Expecting key to be a string"),
        (json!({"type": "event", "stale": true, "args": ["a"]}), "Invalid parameters: [stale]"),
        (
            json!({"type": "service", "service": "a", "tag": ["b", 1], "args": ["a"]}),
            "Index 1 of tag expected to be string",
        ),
        (json!({"type": "checks", "service": "a", "state": "any", "args": ["a"]}), "Cannot specify service and state"),
        (json!({"type": "nodes"}), "Must define a watch handler"),
        (json!({"type": "nodes", "args": []}), "Watch args must be a list of strings"),
        (json!({"type": "nodes", "args": "a", "handler": "b"}), "Only one watch handler allowed"),
        (json!({"type": "nodes", "handler_type": "mail"}), "Handler type 'mail' not recognized"),
        (
            json!({"type": "nodes", "handler_type": "http"}),
            "Handler type 'http' requires 'http_handler_config' to be set",
        ),
        (http(json!({})), "Requires 'path' to be set"),
        (http(json!([{"path": "a", "header": [{"A": 1}]}])), "Expecting header A to be a list of strings"),
    ];
    for (params, expected) in cases {
        let error = parse(params).unwrap_err();
        assert!(error.ends_with(expected), "{error}");
    }
}

#[tokio::test(start_paused = true)]
async fn each_type_has_its_request() {
    let cases = [
        (json!({"type": "key", "key": "/a b/c?", "stale": true}), "/v1/kv/a%20b/c%3F?stale="),
        (json!({"type": "keyprefix", "prefix": "a/", "datacenter": "dc2"}), "/v1/kv/a/?dc=dc2&recurse="),
        (json!({"type": "services", "filter": "a&b"}), "/v1/catalog/services?filter=a%26b"),
        (json!({"type": "nodes", "token": "secret"}), "/v1/catalog/nodes"),
        (
            json!({"type": "service", "service": "web", "tag": ["a", "b"], "passingonly": true}),
            "/v1/health/service/web?tag=a&tag=b&passing=1",
        ),
        (json!({"type": "checks"}), "/v1/health/state/any"),
        (json!({"type": "checks", "service": "web"}), "/v1/health/checks/web"),
        (json!({"type": "event", "name": "deploy"}), "/v1/event/list?name=deploy"),
        (json!({"type": "connect_roots"}), "/v1/agent/connect/ca/roots"),
        (json!({"type": "connect_leaf", "service": "web"}), "/v1/agent/connect/ca/leaf/web"),
        (json!({"type": "agent_service", "service_id": "web-1"}), "/v1/agent/service/web-1"),
    ];
    for (params, target) in cases {
        let api = api(&[(200, 1, "null")]);
        follower(params).next(&api).await;
        assert_eq!(*api.1.lock(), [target]);
    }
}

#[tokio::test(start_paused = true)]
async fn only_changed_data_is_handed_over_and_errors_are_retried() {
    let pair =
        r#"[{"LockIndex":0,"Key":"<a>","Flags":18446744073709551615,"Value":null,"CreateIndex":9,"ModifyIndex":9}]"#;
    let api = api(&[
        (404, 3, ""),
        (404, 3, ""),
        (404, 5, ""),
        (200, 9, pair),
        (500, 0, "down"),
        (403, 0, "denied"),
        (404, 12, ""),
    ]);
    let mut follower = follower(json!({"type": "key", "key": "k"}));
    assert_eq!(follower.next(&api).await, Change { index: 3, json: "null".into() });
    let json = r#"{"Key":"\u003ca\u003e","CreateIndex":9,"ModifyIndex":9,"LockIndex":0,"Flags":18446744073709551615,"Value":null,"Session":""}"#;
    assert_eq!(follower.next(&api).await, Change { index: 9, json: json.into() });
    let before = Instant::now();
    assert_eq!(follower.next(&api).await.index, 12);
    assert_eq!(before.elapsed().as_secs(), 5 + 20);
    let queries: Vec<_> = api.1.lock().iter().map(|target| target.replace("/v1/kv/k", "")).collect();
    assert_eq!(queries, ["", "?index=3", "?index=3", "?index=5", "?index=9", "", ""]);
}

#[tokio::test(start_paused = true)]
async fn an_event_is_handed_over_once() {
    let event = |number: u8| format!(r#"{{"ID":"00000000-0000-0000-0000-00000000000{number}"}}"#);
    let api =
        api(&[(200, 2, &format!("[{}]", event(2))), (200, 4, &format!("[{},{},{}]", event(2), event(3), event(4)))]);
    let mut follower = follower(json!({"type": "event"}));
    assert_eq!(follower.next(&api).await.json, format!("[{}]", event(2)));
    assert_eq!(follower.next(&api).await.json, format!("[{},{}]", event(3), event(4)));
}

#[tokio::test]
async fn an_http_handler_gets_the_data_and_the_index() {
    let (address, mut requests) =
        http_server(|request| if request.contains("/hook") { "200 OK\r\n\r\n" } else { "500 No\r\n\r\nwhy" }.into())
            .await;
    let handler = |path: &str| {
        let config = json!({"path": format!("http://{address}{path}"), "header": {"X-Own": ["a"]}});
        parse(json!({"type": "nodes", "handler_type": "http", "http_handler_config": config})).unwrap().handler
    };
    let change = Change { index: 7, json: "[]".into() };
    assert_eq!(handler("/hook").invoke(change.clone()).await, Ok(String::new()));
    let request = requests.recv().await.unwrap();
    assert!(request.starts_with("POST /hook ") && request.ends_with("\r\n\r\n[]\n"), "{request}");
    assert!(request.contains("Content-Type: application/json\r\nX-Consul-Index: 7\r\nX-Own: a\r\n"), "{request}");
    assert_eq!(handler("/other").invoke(change).await, Err("500 No: why".into()));
}

#[tokio::test]
async fn a_running_command_survives_a_reload_and_is_killed_at_the_stop() {
    let directory = tempfile::tempdir().unwrap();
    let file = |name| directory.path().join(name);
    let line = r#"cd "$0"; echo "$CONSUL_INDEX $(cat)" > data; until [ -e go ]; do sleep 0.02; done; sleep 600 & echo $! > pid; wait"#;
    let watch = parse(json!({"type": "nodes", "args": ["sh", "-c", line, directory.path()]})).unwrap();
    let watches = Watches::start(Arc::new(api(&[(200, 7, "[]")])), &[watch]);
    assert_eq!(written(&file("data")).await, "7 []\n");
    watches.reload(&[]);
    tokio::task::yield_now().await;
    std::fs::write(file("go"), "").unwrap();
    let pid = tokio::time::timeout(Duration::from_secs(60), written(&file("pid"))).await.unwrap();
    watches.stop().await;
    assert_killed(&pid).await;
}
