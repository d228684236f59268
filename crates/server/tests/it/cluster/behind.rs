//! A follower that holds a snapshot back, as a slow follower of a Consul leader does without limit.
use std::time::{Duration, Instant};

use proconsul_client::{
    Transport,
    grpc::{GrpcChannel, GrpcOptions},
};
use proconsul_proto::pbsubscribe::{
    SubscribeRequest, Topic, state_change_subscription_client::StateChangeSubscriptionClient,
    subscribe_request::Subject,
};
use proconsul_raft::wire::{Header, InstallSnapshotRequest, Request};
use proconsul_server::Server;
use proconsul_services::Access;
use proconsul_state::snapshot::write_snapshot;
use proconsul_structs::Token;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex};
use tonic::Code;

use super::{
    rights::{MANAGEMENT, guarded, reader},
    support::{Cluster, call, set, stale},
};
use crate::support::{promptly, until};

const FAR_INDEX: u64 = 100_000;

/// Gives a follower a snapshot of `source` in its leader's name, at an index that the leader does not commit during the test.
async fn hold_back(follower: &Server, source: &Server, index: u64) {
    let (raft, mut content) = (follower.raft().unwrap(), Vec::new());
    let view = raft.view();
    let leader = view.leader.unwrap();
    write_snapshot(&source.store().snapshot(), &mut content).unwrap();
    let request = Request::InstallSnapshot(InstallSnapshotRequest {
        header: Header::new(&leader.id, &leader.address),
        snapshot_version: 1,
        term: view.term,
        last_log_term: view.term,
        last_log_index: index,
        configuration: view.configuration.encode(),
        configuration_index: view.configuration_index,
        size: content.len() as i64,
        ..InstallSnapshotRequest::default()
    });
    let (mut bytes, (mut link, stream)) = (Vec::new(), duplex(1 << 20));
    request.encode(&mut bytes).unwrap();
    link.write_all(&[bytes, content].concat()).await.unwrap();
    tokio::select! {
        served = raft.serve(stream) => panic!("{served:?}"),
        response = promptly("the response", link.read_u8()) => drop(response.unwrap()),
    }
    assert_eq!(raft.progress().snapshot.index, index);
}

/// Resolves a token as the agent's own endpoints, xDS and gRPC do. No call for them is forwarded.
async fn may_read(server: &Server, secret: &Value) -> Result<bool, String> {
    let rights = server.services().context.rights(Some(&Token::new(secret.as_str().unwrap()))).await;
    rights.map(|rights| rights.allows(Access::KeyRead(&"k".into()))).map_err(|fault| fault.text.to_string())
}

#[tokio::test]
async fn a_follower_that_holds_a_snapshot_back_forwards_reads_and_ends_its_waits() {
    let cluster = Cluster::start(3, |setup| setup.config.rpc_hold_timeout = Duration::from_millis(300)).await;
    let [leader, behind, other] = cluster.roles().await;
    set(cluster.server(leader), "k", "old").await;
    cluster.settled().await;
    let follower = cluster.server(behind);
    let channel = GrpcChannel::new(follower.rpc_address().to_string(), Transport::Plain, GrpcOptions::default());
    let subject = Some(Subject::WildcardSubject(true));
    let request = SubscribeRequest { topic: Topic::ServiceResolver.into(), subject, ..SubscribeRequest::default() };
    let mut subscriptions = StateChangeSubscriptionClient::new(channel);
    let mut events = subscriptions.subscribe(request.clone()).await.unwrap().into_inner();
    let query = json!({"Key": "k", "AllowStale": true, "MinQueryIndex": follower.store().snapshot().index});
    let falls_behind = async {
        until("the query to be parked", async || follower.lot().counts().parked > 0).await;
        hold_back(follower, follower, FAR_INDEX).await;
    };
    tokio::join!(call(follower, "KVS.Get", query), falls_behind).0.unwrap();
    let ended = async {
        loop {
            if let Err(status) = events.message().await {
                return status.code();
            }
        }
    };
    assert_eq!(promptly("the end of the subscription", ended).await, Code::Aborted);
    assert_eq!(subscriptions.subscribe(request).await.unwrap_err().code(), Code::Unavailable);
    set(cluster.server(leader), "k", "new").await;
    assert_eq!(stale(follower, "k").await, "new");

    // Without a leader, the old state is better than none.
    let fell_behind = Instant::now();
    for number in [other, leader] {
        // A whole server would first hand its leadership to the follower.
        cluster.raft(number).shutdown().await;
    }
    until("the loss of the leader", async || cluster.raft(behind).view().leader.is_none()).await;
    let age_min = fell_behind.elapsed().as_nanos() as u64;
    let read = call(cluster.server(behind), "KVS.Get", json!({"Key": "k", "AllowStale": true})).await.unwrap();
    assert_eq!((&read["Entries"][0]["Value"], &read["KnownLeader"]), (&json!("old"), &json!(false)));
    assert!(read["LastContact"].as_u64().unwrap() >= age_min, "{read}");
}

#[tokio::test]
async fn a_follower_that_holds_a_snapshot_back_accepts_no_withdrawn_permission() {
    let mut cluster = Cluster::start(3, |setup| {
        guarded(setup);
        setup.config.rpc_hold_timeout = Duration::from_secs(1);
    })
    .await;
    let [first, behind, other] = cluster.roles().await;
    let (leader, follower) = (cluster.server(first), cluster.server(behind));
    let manage = async |method: &str, mut request: Value| {
        request["Token"] = MANAGEMENT.into();
        call(leader, method, request).await.unwrap()
    };
    let (deleted, unchanged) = (reader(leader, false).await, reader(leader, false).await);
    let mut policy =
        manage("ACL.PolicySet", json!({"Policy": {"Name": "p", "Rules": r#"key "k" { policy = "read" }"#}})).await;
    let mut role =
        manage("ACL.RoleSet", json!({"Role": {"Name": "r", "Policies": [{"Name": "builtin/global-read-only"}]}})).await;
    let token_with = async |links: Value| manage("ACL.TokenSet", json!({"ACLToken": links})).await["SecretID"].take();
    let by_policy = token_with(json!({"Policies": [{"Name": "p"}]})).await;
    let by_role = token_with(json!({"Roles": [{"Name": "r"}]})).await;
    cluster.settled().await;
    for is_behind in [false, true] {
        if is_behind {
            hold_back(follower, follower, FAR_INDEX).await;
        }
        for secret in [&deleted, &by_policy, &by_role] {
            assert_eq!(may_read(follower, secret).await, Ok(true), "{is_behind}");
        }
    }

    let own = json!({"TokenID": deleted, "TokenIDType": "secret"});
    let accessor = manage("ACL.TokenRead", own).await["Token"]["AccessorID"].take();
    manage("ACL.TokenDelete", json!({"TokenID": accessor})).await;
    policy["Rules"] = r#"key "k" { policy = "deny" }"#.into();
    manage("ACL.PolicySet", json!({"Policy": policy})).await;
    role["Policies"] = json!([]);
    manage("ACL.RoleSet", json!({"Role": role})).await;
    let created = reader(leader, false).await;

    assert_eq!(may_read(follower, &deleted).await, Err("ACL not found".to_owned()));
    for (secret, may) in [(&by_policy, false), (&by_role, false), (&json!(""), false), (&created, true)] {
        assert_eq!(may_read(follower, secret).await, Ok(may), "{secret}");
    }
    for method in ["KVS.Get", "Operator.RaftGetConfiguration"] {
        let refused = call(follower, method, json!({"Key": "k", "Token": deleted, "AllowStale": true})).await;
        assert!(refused.unwrap_err().contains("ACL not found"), "{method}");
    }

    // A client agent fetches the roles of its callers' tokens.
    let resolve = json!({"RoleIDs": [role["ID"]], "Token": by_role, "AllowStale": true});
    let resolved = &call(follower, "ACL.RoleResolve", resolve).await.unwrap()["Roles"][0];
    assert!(resolved["Name"] == "r" && resolved["Policies"][0].is_null(), "{resolved}");

    // The leader's next snapshot has these changes, and then the leader is lost.
    hold_back(follower, leader, 2 * FAR_INDEX).await;
    for number in [other, first] {
        cluster.stop(number).await;
    }
    until("the loss of the leader", async || cluster.raft(behind).view().leader.is_none()).await;
    let follower = cluster.server(behind);
    assert_eq!(may_read(follower, &unchanged).await, Ok(true));
    for secret in [&deleted, &by_policy, &by_role, &created] {
        assert_eq!(may_read(follower, secret).await, Err("No cluster leader".to_owned()), "{secret}");
    }
    // A client agent resolves its callers' tokens by this read, which needs no permission.
    let read = |secret| json!({"TokenID": secret, "TokenIDType": "secret", "AllowStale": true});
    call(follower, "ACL.TokenRead", read(unchanged)).await.unwrap();
    for secret in [deleted, by_policy, by_role] {
        assert_eq!(call(follower, "ACL.TokenRead", read(secret)).await.unwrap_err(), "No cluster leader");
    }
}
