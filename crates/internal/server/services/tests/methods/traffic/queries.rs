//! Prepared queries.
use super::*;

/// Creates a query, and returns its id or the error.
async fn create(server: &Server, query: Value) -> Value {
    ask(server, "PreparedQuery.Apply", json!({"Op": "create", "Query": query, "Token": "root"})).await
}

fn template(name: &str, regexp: &str, service: &str) -> Value {
    json!({"Name": name, "Template": {"Type": "name_prefix_match", "Regexp": regexp}, "Service": {"Service": service}})
}

/// Service that a name searches for, or the error.
async fn explained(server: &Server, name: impl Into<Value>) -> Value {
    let reply = ask(server, "PreparedQuery.Explain", json!({"QueryIDOrName": name.into()})).await;
    reply.pointer("/Query/Service/Service").unwrap_or(&reply).clone()
}

#[tokio::test]
async fn bad_definitions_are_refused_and_leave_nothing() {
    let server = open();
    let searching = |service: Value| json!({"Name": "q", "Service": service});
    for (query, words) in [
        (Value::Null, "Must provide a Query"),
        (json!({"ID": "x"}), "ID must be empty"),
        (json!({}), "Invalid prepared query: Must be bound to a session"),
        (json!({"Name": "q", "Token": "<hidden>"}), "Bad Token '<hidden>'"),
        (
            searching(json!({"Service": "s", "Failover": {"NearestN": 1, "Targets": [{}]}})),
            "Targets cannot be populated",
        ),
        (searching(json!({"Service": "s", "NodeMeta": {"": ""}})), "Key cannot be blank"),
        (json!({"Name": "q", "Service": {"Service": "s"}, "DNS": {"TTL": "-1us"}}), "DNS TTL '-1000', must be >=0"),
        (template("q", "(", "s"), "raft apply failed: failed compiling template: Bad Regexp: error parsing regexp"),
        (template("q", "(", "${"), "failed compiling template: Bad format '${' in Service.Service: parse error"),
        (template("q", "", "${x}"), "Bad evaluation for '${x}' in Service.Service: 1:3: unknown variable accessed: x"),
        (
            template("q", &"x{1000}".repeat(300), "s"),
            "Invalid prepared query: Bad Regexp: the regular expression is too large",
        ),
        (template("q", &"x".repeat(20_000), "s"), "Invalid prepared query: Bad Regexp: it is longer than"),
        (template(&"q".repeat(1000), "", &"${name.full}".repeat(300)), "Invalid prepared query: the template's texts"),
    ] {
        assert_says(&create(&server, query).await, words);
    }
    assert_eq!(ask(&server, "PreparedQuery.List", json!({})).await["Queries"], Value::Null);
    assert_eq!(explained(&server, "q").await, "Query not found");
}

#[tokio::test]
async fn a_template_beyond_the_limits_is_taken_from_the_log_and_fails_when_it_is_used() {
    let (server, mut query) = (open(), template("q", "", &format!("${{{}1}}", "-".repeat(100))));
    query["ID"] = "00000000-0000-0000-0000-000000000001".into();
    server.log(Entry::PreparedQuery(typed(json!({"Op": "create", "Query": query}))));
    assert_says(&explained(&server, "q").await, "nested deeper than");
}

#[tokio::test]
async fn an_exact_name_goes_before_the_longest_template() {
    let server = open();
    create(&server, template("", "", "any ${name.full}")).await;
    let id = create(&server, template("db-", "-(.*?)-(.*)", "${match(2)} ${match(1)}${match(3)} ${name.suffix}")).await;
    create(&server, json!({"Name": "db-main", "Service": {"Service": "${plain}"}})).await;
    for (name, service) in
        [("x", "any x"), ("db-a-b-c", "b-c a a-b-c"), ("DB-Main", "${plain}"), ("db-main2", "  main2")]
    {
        assert_eq!(explained(&server, name).await, service);
    }
    assert_says(&explained(&server, id.clone()).await, "by name, not by ID");
    assert_says(&create(&server, template("DB-", "", "s")).await, "aliases an existing query name");
    let renamed = json!({"ID": id, "Name": "other", "Service": {"Service": "s"}});
    assert_eq!(ask(&server, "PreparedQuery.Apply", json!({"Op": "update", "Query": renamed})).await, id);
    assert_eq!(explained(&server, "db-a").await, "any db-a");
}

#[tokio::test]
async fn instances_are_chosen_by_health_tags_and_metadata() {
    let server = open();
    for (node, status, tags) in
        [("a", "passing", ["V1", "x"]), ("b", "warning", ["v1", "y"]), ("c", "critical", ["v2", "x"])]
    {
        let service = json!({"ID": "web", "Service": "web", "Tags": tags, "Meta": {"on": node}});
        let check = json!({"Node": node, "CheckID": "ping", "Status": status});
        server.log(Entry::Register(typed(
            json!({"Node": node, "NodeMeta": {"is": node}, "Service": service, "Check": check}),
        )));
    }
    for (mut search, expected) in [
        (json!({}), Some("ab")),
        (json!({"OnlyPassing": true}), Some("a")),
        (json!({"OnlyPassing": true, "IgnoreCheckIDs": ["ping"]}), Some("abc")),
        (json!({"Tags": ["v1", "!Y"]}), Some("a")),
        (json!({"Tags": ["v2"]}), Some("")),
        (json!({"NodeMeta": {"is": "b"}}), Some("b")),
        (json!({"ServiceMeta": {"on": "c"}}), None),
        (json!({"Connect": true}), None),
    ] {
        search["Service"] = "web".into();
        let reply = ask(&server, "PreparedQuery.ExecuteRemote", json!({"Query": {"Service": search}})).await;
        let mut nodes = texts(&reply["Nodes"], "/Node/Node");
        nodes.sort_unstable();
        assert_eq!(reply["Nodes"].is_array().then(|| nodes.concat()).as_deref(), expected, "{search}");
    }
}

#[tokio::test]
async fn the_limit_keeps_the_nearest_instances() {
    let server = open();
    for (node, place) in [("a", 0.0), ("b", 0.1), ("c", 0.3), ("d", 0.7)] {
        register(&server, node, json!({"Service": "web"}));
        server.log(Entry::Coordinates(typed(json!([{"Node": node, "Coord": {"Vec": vec![place; 8]}}]))));
    }
    register(&server, "unplaced", json!({"Service": "web"}));
    create(&server, json!({"Name": "q", "Service": {"Service": "web", "Near": "_agent"}})).await;
    for (source, expected) in [
        (json!({}), &["d", "c", "b"][..]),
        (json!({"Node": "b"}), &["b", "a", "c"]),
        (json!({"Node": "_ip", "Ip": "c.test"}), &["c", "b", "a"]),
        (json!({"Node": "Unplaced"}), &["unplaced"]),
    ] {
        let agent = json!({"Datacenter": "dc1", "Node": "d"});
        let request = json!({"QueryIDOrName": "q", "Limit": expected.len(), "Source": source, "Agent": agent});
        assert_eq!(texts(&ask(&server, "PreparedQuery.Execute", request).await["Nodes"], "/Node/Node"), expected);
    }
}

#[tokio::test]
async fn failover_ends_at_the_first_peer_with_instances() {
    let server = open();
    let service = json!({"ID": "web", "Service": "web", "PeerName": "west"});
    server.log(Entry::Register(typed(json!({"Node": "far", "PeerName": "west", "Service": service}))));
    let targets = json!([{"Datacenter": "unknown"}, {"Peer": "east"}, {"Peer": "west"}, {"Peer": "north"}]);
    create(&server, json!({"Name": "q", "Service": {"Service": "web", "Failover": {"Targets": targets}}})).await;
    let reply = ask(&server, "PreparedQuery.Execute", json!({"QueryIDOrName": "q"})).await;
    assert_eq!(json!([reply["Failovers"], reply["PeerName"], reply["Datacenter"]]), json!([2, "west", ""]));
    assert_eq!(texts(&reply["Nodes"], "/Node/Node"), ["far"]);
}

#[tokio::test]
async fn a_captured_token_is_used_and_shown_only_to_managers() {
    let server = guarded(r#"query "lent" { policy = "read" }"#);
    register(&server, "a", json!({"Service": "web"}));
    let id = create(&server, json!({"Name": "lent", "Token": "root", "Service": {"Service": "web"}})).await;
    create(&server, json!({"Name": "plain", "Service": {"Service": "web"}})).await;
    let by = |token, name| json!({"Token": token, "QueryIDOrName": name, "QueryID": id});
    assert_eq!(texts(&ask(&server, "PreparedQuery.Execute", by("own", "lent")).await["Nodes"], "/Node/Node"), ["a"]);
    assert_eq!(ask(&server, "PreparedQuery.Execute", by("own", "plain")).await["Nodes"], json!([]));
    for (token, shown) in [("own", "<hidden>"), ("root", "root")] {
        assert_eq!(ask(&server, "PreparedQuery.Get", by(token, "")).await["Queries"][0]["Token"], shown);
        assert_eq!(ask(&server, "PreparedQuery.Explain", by(token, "lent")).await["Query"]["Token"], shown);
    }
    assert_eq!(texts(&ask(&server, "PreparedQuery.List", by("own", "")).await["Queries"], "/Token"), ["<hidden>"]);
    assert_eq!(ask(&server, "PreparedQuery.Explain", by("own", "plain")).await, "Permission denied");
    let deletion = json!({"Op": "delete", "Query": {"ID": id}, "Token": "own"});
    assert_says(&ask(&server, "PreparedQuery.Apply", deletion).await, "lacks permission 'query:write' on \"lent\"");
}

#[tokio::test]
async fn a_query_without_a_name_is_known_by_its_id_and_ends_with_its_session() {
    let server = guarded(r#"query_prefix "" { policy = "read" }"#);
    register(&server, "a", json!({"Service": "web"}));
    let session =
        ask(&server, "Session.Apply", json!({"Op": "create", "Session": {"Node": "a"}, "Token": "root"})).await;
    let id = create(&server, json!({"Session": session, "Service": {"Service": "web"}})).await;
    let request = json!({"QueryID": id, "Token": "own"});
    assert_eq!(ask(&server, "PreparedQuery.Get", request.clone()).await["Queries"][0]["ID"], id);
    let listed = ask(&server, "PreparedQuery.List", request.clone()).await;
    assert_eq!(json!([listed["Queries"], listed["ResultsFilteredByACLs"]]), json!([[], false]));
    server.log(Entry::Deregister(typed(json!({"Node": "a"}))));
    assert_eq!(ask(&server, "PreparedQuery.Get", request).await, "Query not found");
}

#[tokio::test]
async fn no_regular_expression_runs_on_a_long_name() {
    let server = open();
    create(&server, template("q", "^(q)", "${match(1)}")).await;
    assert_eq!(explained(&server, "q".repeat(1024)).await, "q");
    assert_says(&explained(&server, "q".repeat(1025)).await, "the name is longer than 1024 bytes");
}
