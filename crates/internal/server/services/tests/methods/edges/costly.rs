//! Small requests that would multiply into much memory or work.
use proconsul_msgpack::{Value, to_vec};

use crate::{mutate::map, server::Server};

fn numbered(count: usize, element: impl Fn(&str) -> Value) -> Value {
    Value::List((0..count).map(|number| element(&number.to_string())).collect())
}

fn step(kind: &str, verb: &str, record: &[(&str, Value)]) -> Value {
    map(&[(kind, map(&[("Verb", verb.into()), (kind, map(record))]))])
}

async fn transact(server: &Server, method: &str, steps: Vec<Value>) -> String {
    String::from_utf8_lossy(&server.send(method, &map(&[("Ops", Value::List(steps))])).await.replied()).into_owned()
}

#[tokio::test]
async fn records_behind_pointers_count_towards_the_memory_of_a_request() {
    let gateway = map(&[("Checks", numbered(200_000, |_| map(&[])))]);
    let body = to_vec(&map(&[("State", map(&[("MeshGateways", Value::List(vec![gateway]))]))])).unwrap();
    let server = Server::with_features(proconsul_services::Features::default());
    let text = server.call("FederationState.Apply", &body).await.refused();
    assert!(text.contains("REQUEST_MEMORY_BYTES_MAX"), "{text}");
}

#[tokio::test]
async fn tags_times_checks_are_limited_before_the_log() {
    let server = Server::new();
    let node = [("Node", "n".into()), ("Address", "10.0.0.1".into())];
    let service = ("Service", map(&[("Service", "web".into()), ("Tags", numbered(10_000, |tag| tag.into()))]));
    let check = |id: &str| [("Node", "n".into()), ("CheckID", id.into()), ("ServiceID", "web".into())];
    let register =
        |checks| map(&[&node[..], &[service.clone(), ("Checks", numbered(checks, |id| map(&check(id))))]].concat());
    server.send("Catalog.Register", &register(10)).await.replied();
    let before = server.store().snapshot().index;
    assert!(server.send("Catalog.Register", &register(1000)).await.refused().contains("COPIED_BYTES_MAX"));
    assert!(
        transact(&server, "Txn.Apply", vec![step("Check", "set", &check("c")); 1000])
            .await
            .contains("COPIED_BYTES_MAX")
    );
    assert_eq!(server.store().snapshot().index, before);
}

#[tokio::test]
async fn records_of_the_catalog_count_towards_the_results_of_a_transaction() {
    let server = Server::new();
    let node = map(&[("Node", "n".into()), ("Address", "a".repeat(1 << 20).as_str().into())]);
    server.send("Catalog.Register", &node).await.replied();
    for method in ["Txn.Read", "Txn.Apply"] {
        let reply = transact(&server, method, vec![step("Node", "get", &[("Node", "n".into())]); 300]).await;
        assert!(reply.contains("results of the transaction have more than"), "{method}");
    }
}

#[tokio::test]
async fn instances_have_the_last_of_several_changes_of_their_node() {
    let server = Server::new();
    let set = |address: &str| step("Node", "set", &[("Node", "n".into()), ("Address", address.into())]);
    let add = |id: &str| {
        let service = map(&[("ID", id.into()), ("Service", "web".into())]);
        map(&[("Service", map(&[("Verb", "set".into()), ("Node", "n".into()), ("Service", service)]))])
    };
    transact(&server, "Txn.Apply", vec![set("old-1"), add("a"), set("old-2"), add("b"), set("latest")]).await;
    let rows = server.send("Catalog.ServiceNodes", &map(&[("ServiceName", "web".into())])).await.replied();
    assert_eq!(String::from_utf8_lossy(&rows).matches("latest").count(), 2);

    let refused = transact(&server, "Txn.Read", vec![set("other"); 1000]).await;
    assert_eq!(refused.matches("read-only transaction").count(), 32, "the other steps are not tried");
}
