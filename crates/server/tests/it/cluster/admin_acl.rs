//! ACLs on the admin listeners.
use std::{fs, os::unix::fs::PermissionsExt};

use proconsul_admin::{
    Address, Token,
    client::{Client, ClientError},
    view::{AgentTokenRequest, GossipRequest},
};
use proconsul_server::{AdminAt, Server};
use serde_json::{Value, json};
use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader},
    net::TcpStream,
};

use super::support::{Cluster, call};
use crate::support::{promptly, until};

const MANAGEMENT: &str = "11111111-2222-3333-4444-555555555555";
const AGENT_READ: &str = r#"agent "s0" { policy = "read" }"#;
const AGENT_WRITE: &str = r#"agent "s0" { policy = "write" }"#;

/// Starts the server `s0` with ACLs, a TCP listener and a socket.
async fn start(default_allow: bool) -> Cluster {
    let cluster = Cluster::start(1, |setup| {
        let acl = &mut setup.features.acl;
        (acl.enabled, acl.default_allow) = (true, default_allow);
        acl.tokens.initial_management = proconsul_structs::Token::new(MANAGEMENT);
        setup.config.admin = vec![AdminAt::Loopback(0), AdminAt::Socket(setup.cluster.data_dir.with_extension("sock"))];
    })
    .await;
    let list = async || call(cluster.server(0), "ACL.PolicyList", json!({"Token": MANAGEMENT})).await.is_ok();
    until("the management token", list).await;
    cluster
}

/// Creates a token with these rules, and returns its record.
async fn token(server: &Server, rules: &str) -> Value {
    let policy = json!({"Name": uuid::Uuid::new_v4().to_string(), "Rules": rules});
    let policy = call(server, "ACL.PolicySet", json!({"Token": MANAGEMENT, "Policy": policy})).await.unwrap();
    let token = json!({"Policies": [{"ID": policy["ID"]}]});
    call(server, "ACL.TokenSet", json!({"Token": MANAGEMENT, "ACLToken": token})).await.unwrap()
}

fn tcp(server: &Server, secret: &str) -> Client {
    Client::new(server.admin_addresses()[0].clone()).with_token(Token::told(secret))
}

async fn client(server: &Server, rules: &str) -> Client {
    tcp(server, token(server, rules).await["SecretID"].as_str().unwrap())
}

/// Sends a request: a path to get, `kill`, `agent-token`, or a gossip request in JSON. Returns the text of a 403.
async fn denial(client: &Client, request: &str) -> Option<String> {
    let agent_token = AgentTokenRequest { kind: "dns".into(), secret: String::new() };
    let answer = match request {
        "kill" => client.kill(u64::MAX, None).await.map(drop),
        "agent-token" => client.set_agent_token(&agent_token, None).await.map(drop),
        path if path.starts_with('/') => client.text(path).await.map(drop),
        json => client.gossip(&serde_json::from_str::<GossipRequest>(json).unwrap(), None).await.map(drop),
    };
    match answer {
        Err(ClientError::Refused { status: 403, text, .. }) => Some(text),
        Ok(()) | Err(ClientError::Refused { status: 400 | 404, .. }) => None,
        Err(error) => panic!("{request}: {error}"),
    }
}

#[tokio::test]
async fn each_request_over_tcp_needs_the_permission_that_consul_asks_for() {
    let cluster = start(false).await;
    let server = cluster.server(0);
    let reads =
        "/metrics /v1/conns /v1/streams /v1/resets /v1/slow /v1/closed /v1/routes /v1/methods /v1/server /v1/snapshot";
    let changes = r#"kill agent-token {"op":"join","addresses":[]} {"op":"leave"}"#;
    let force_leave = r#"{"op":"force_leave","node":"nobody"}"#;
    let (socket, admin) =
        (Client::new(server.admin_addresses()[1].clone()), tcp(server, server.admin_token().reveal()));
    for (requests, permission, too_little, enough) in [
        (reads, "agent:read", r#"agent "other" { policy = "write" } operator = "write""#, AGENT_READ),
        ("/v1/raft /v1/servers", "operator:read", AGENT_WRITE, r#"operator = "read""#),
        (force_leave, "operator:write", r#"operator = "read""#, r#"operator = "write""#),
        (r#"{"op":"keyring","operation":"list"}"#, "keyring:read", AGENT_WRITE, r#"keyring = "read""#),
        (r#"{"op":"keyring","operation":"use"}"#, "keyring:write", r#"keyring = "read""#, r#"keyring = "write""#),
        (
            r#"{"op":"event","name":"e"}"#,
            "event:write",
            r#"event "f" { policy = "write" }"#,
            r#"event "e" { policy = "write" }"#,
        ),
        (
            r#"{"op":"rtt","from":"n"}"#,
            "node:read",
            r#"node "n" { policy = "read" }"#,
            r#"node_prefix "" { policy = "read" }"#,
        ),
        (changes, "agent:write", AGENT_READ, AGENT_WRITE),
    ] {
        let (too_little, enough) = (client(server, too_little).await, client(server, enough).await);
        for request in requests.split(' ') {
            assert!(denial(&tcp(server, ""), request).await.is_some(), "{request} without a token");
            assert!(denial(&tcp(server, "unknown"), request).await.is_some_and(|text| text.contains("ACL not found")));
            assert!(denial(&too_little, request).await.is_some_and(|text| text.contains(permission)), "{request}");
            if !request.contains(r#""leave""#) {
                for permitted in [&enough, &socket, &admin] {
                    assert_eq!(denial(permitted, request).await, None, "{request}");
                }
            }
        }
    }
    for public in ["/", "/healthz"] {
        assert_eq!(denial(&tcp(server, "unknown"), public).await, None);
    }
    let file = server.admin_token_file().unwrap();
    assert_eq!(fs::read_to_string(file).unwrap().trim(), server.admin_token().reveal());
    assert_eq!(fs::metadata(file).unwrap().permissions().mode() & 0o777, 0o600);
}

#[tokio::test]
async fn members_and_snapshots_are_filtered_and_a_stream_ends_with_its_token() {
    let cluster = start(false).await;
    let server = cluster.server(0);
    assert_eq!(tcp(server, "").members(false).await.unwrap(), []);
    assert_eq!(client(server, r#"node "s0" { policy = "read" }"#).await.members(false).await.unwrap().len(), 1);
    let all: Value = tcp(server, MANAGEMENT).get("/v1/snapshot").await.unwrap();
    assert!(all["members_total"] == 1 && all["raft"].is_object(), "{all}");
    let is_filtered =
        |shown: &Value| shown["members"] == json!([]) && shown["members_total"] == 0 && shown["raft"].is_null();
    assert!(is_filtered(&client(server, AGENT_READ).await.get("/v1/snapshot").await.unwrap()));

    let Address::Tcp(address) = server.admin_addresses()[0] else { panic!("it is a port") };
    let subscribe = async |header: &str| {
        let mut stream = TcpStream::connect(address).await.unwrap();
        let request = format!("GET /events HTTP/1.0\r\nHost: {address}\r\n{header}\r\n");
        stream.write_all(request.as_bytes()).await.unwrap();
        BufReader::new(stream).lines()
    };
    assert!(subscribe("").await.next_line().await.unwrap().unwrap().contains("403"));
    for header in ["X-Consul-Token:", "Authorization: Bearer"] {
        let token = token(server, AGENT_READ).await;
        let mut lines = subscribe(&format!("{header} {}\r\n", token["SecretID"].as_str().unwrap())).await;
        let event = loop {
            let line = promptly("an event", lines.next_line()).await.unwrap().expect("the stream goes on");
            if let Some(data) = line.strip_prefix("data: ") {
                break serde_json::from_str(data).unwrap();
            }
        };
        assert!(is_filtered(&event), "{event}");
        call(server, "ACL.TokenDelete", json!({"Token": MANAGEMENT, "TokenID": token["AccessorID"]})).await.unwrap();
        promptly("the stream's end", lines.into_inner().read_to_end(&mut Vec::new())).await.unwrap();
    }
}

#[tokio::test]
async fn a_default_policy_of_allow_opens_reads_and_no_changes() {
    let cluster = start(true).await;
    for secret in ["", "anonymous"] {
        let client = tcp(cluster.server(0), secret);
        assert_eq!(denial(&client, "/v1/raft").await, None);
        for change in ["kill", r#"{"op":"keyring","operation":"list"}"#] {
            assert!(denial(&client, change).await.is_some(), "{change}");
        }
    }
}
