//! A follower that holds a snapshot back, as a slow follower of a Consul leader does without limit.
use std::time::Duration;

use futures_util::{FutureExt, future::BoxFuture};
use proconsul_client::{
    Transport,
    grpc::{GrpcChannel, GrpcOptions, GrpcPort},
};
use proconsul_proto::pbsubscribe::{
    SubscribeRequest, Topic, state_change_subscription_client::StateChangeSubscriptionClient,
    subscribe_request::Subject,
};
use proconsul_proto_public::{
    pbconnectca::{WatchRootsRequest, connect_ca_service_client::ConnectCaServiceClient},
    pbresource::{Type, WatchListRequest, resource_service_client::ResourceServiceClient},
    pbserverdiscovery::{WatchServersRequest, server_discovery_service_client::ServerDiscoveryServiceClient},
};
use proconsul_raft::wire::{Header, InstallSnapshotRequest, Request};
use proconsul_server::{PortAt, Server, internal::ServerInternals};
use proconsul_services::Access;
use proconsul_state::snapshot::write_snapshot;
use proconsul_structs::Token;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex};
use tonic::{Code, Response, Status, Streaming};

use super::{
    rights::{MANAGEMENT, guarded, reader},
    support::{Cluster, call, set, stale},
};
use crate::support::{promptly, until};

const FAR_INDEX: u64 = 100_000;

/// Gives a follower a snapshot of its own state in its leader's name, at an index that the leader does not commit during the test.
async fn hold_back(follower: &Server) {
    let (raft, mut content) = (follower.raft().unwrap(), Vec::new());
    let view = raft.view();
    let leader = view.leader.unwrap();
    write_snapshot(&follower.store().snapshot(), &mut content).unwrap();
    let request = Request::InstallSnapshot(InstallSnapshotRequest {
        header: Header::new(&leader.id, &leader.address),
        snapshot_version: 1,
        term: view.term,
        last_log_term: view.term,
        last_log_index: FAR_INDEX,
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
    assert_eq!(raft.progress().snapshot.index, FAR_INDEX);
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
    let query = json!({"Key": "k", "AllowStale": true, "MinQueryIndex": follower.store().snapshot().index});
    let falls_behind = async {
        until("the query to be parked", async || follower.parked_queries().counts().parked > 0).await;
        hold_back(follower).await;
    };
    tokio::join!(call(follower, "KVS.Get", query), falls_behind).0.unwrap();
    set(cluster.server(leader), "k", "new").await;
    assert_eq!(stale(follower, "k").await, "new");

    // The old state would take this caller back in time.
    for number in [other, leader] {
        // A whole server would first hand its leadership to the follower.
        cluster.raft(number).shutdown().await;
    }
    until("the loss of the leader", async || cluster.raft(behind).view().leader.is_none()).await;
    let read = call(cluster.server(behind), "KVS.Get", json!({"Key": "k", "AllowStale": true})).await;
    assert_eq!(read.unwrap_err(), "No cluster leader");
}

/// Waits for the status with which a stream is refused or closed.
fn end_of<T: Send + 'static>(opened: Result<Response<Streaming<T>>, Status>) -> BoxFuture<'static, (Code, String)> {
    let read_all = async {
        let mut messages = opened?.into_inner();
        while messages.message().await?.is_some() {}
        Ok(())
    };
    read_all.map(|ended: Result<(), Status>| ended.unwrap_err()).map(|it| (it.code(), it.message().to_owned())).boxed()
}

fn with_token<T>(message: T) -> tonic::Request<T> {
    let mut request = tonic::Request::new(message);
    request.metadata_mut().insert("x-consul-token", MANAGEMENT.parse().unwrap());
    request
}

/// Opens one stream of each kind. `WatchServers` comes last: it looks at the server's state when it opens, and then only at intervals.
async fn open_streams(server: &Server) -> [BoxFuture<'static, (Code, String)>; 4] {
    let options = || GrpcOptions { retries: false, ..GrpcOptions::default() };
    let internal = GrpcChannel::new(server.rpc_address().to_string(), Transport::Plain, options());
    let external = GrpcChannel::new(server.grpc_address().unwrap().to_string(), GrpcPort::Plain, options());
    let topic = SubscribeRequest {
        topic: Topic::ServiceResolver.into(),
        subject: Some(Subject::WildcardSubject(true)),
        token: MANAGEMENT.into(),
        ..SubscribeRequest::default()
    };
    let album = Type { group: "demo".into(), group_version: "v2".into(), kind: "Album".into() };
    let list = WatchListRequest { r#type: Some(album), ..WatchListRequest::default() };
    let (roots, servers) = (WatchRootsRequest::default(), WatchServersRequest::default());
    [
        end_of(StateChangeSubscriptionClient::new(internal.clone()).subscribe(topic).await),
        end_of(ResourceServiceClient::new(internal).watch_list(with_token(list)).await),
        end_of(ConnectCaServiceClient::new(external.clone()).watch_roots(with_token(roots)).await),
        end_of(ServerDiscoveryServiceClient::new(external).watch_servers(with_token(servers)).await),
    ]
}

async fn assert_unavailable(streams: impl IntoIterator<Item = BoxFuture<'static, (Code, String)>>) {
    for (number, stream) in streams.into_iter().enumerate() {
        let status = promptly("the end of a stream", stream).await;
        assert_eq!(status, (Code::Unavailable, "No cluster leader".to_owned()), "stream {number}");
    }
}

#[tokio::test]
async fn a_follower_that_holds_a_snapshot_back_is_unavailable_to_every_kind_of_stream() {
    for has_acls in [false, true] {
        let cluster = Cluster::start(3, |setup| {
            guarded(setup);
            setup.features.acl.enabled = has_acls;
            (setup.config.grpc, setup.config.rpc_hold_timeout) = (PortAt::At(0), Duration::from_millis(300));
        })
        .await;
        let [leader, behind, other] = cluster.roles().await;
        let follower = cluster.server(behind);
        let roots = async || call(follower, "ConnectCA.Roots", json!({"AllowStale": true, "Token": MANAGEMENT})).await;
        until("the roots", async || roots().await.is_ok_and(|roots| roots["Roots"][0].is_object())).await;
        until("the token", async || may_read(follower, &MANAGEMENT.into()).await.is_ok()).await;
        let running = open_streams(follower).await;
        hold_back(follower).await;
        assert_unavailable(running.into_iter().take(3)).await;
        assert_unavailable(open_streams(follower).await).await;

        for number in [other, leader] {
            cluster.raft(number).shutdown().await;
        }
        until("the loss of the leader", async || cluster.raft(behind).view().leader.is_none()).await;
        assert_unavailable(open_streams(follower).await).await;
    }
}

#[tokio::test]
async fn a_follower_that_holds_a_snapshot_back_accepts_no_withdrawn_permission() {
    let cluster = Cluster::start(3, |setup| {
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
            hold_back(follower).await;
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

    // The leader is lost, and no snapshot has these changes.
    for number in [other, first] {
        cluster.raft(number).shutdown().await;
    }
    until("the loss of the leader", async || cluster.raft(behind).view().leader.is_none()).await;
    for secret in [&deleted, &by_policy, &by_role, &created, &unchanged] {
        assert_eq!(may_read(follower, secret).await, Err("No cluster leader".to_owned()), "{secret}");
    }
    // A client agent resolves its callers' tokens by this read, which needs no permission.
    let read = |secret| json!({"TokenID": secret, "TokenIDType": "secret", "AllowStale": true});
    for secret in [deleted, unchanged] {
        assert_eq!(call(follower, "ACL.TokenRead", read(secret)).await.unwrap_err(), "No cluster leader");
    }
}
