//! Options of one call, and what a handler's own calls inherit.
use std::{collections::BTreeSet, time::Duration};

use proconsul_proto_public::pbdns::{
    QueryRequest, QueryResponse,
    dns_service_server::{DnsService, DnsServiceServer},
};
use proconsul_rpc::{CallOptions, Client, Incoming, METADATA_BYTES_MAX, Method, Outgoing, Server, within_call};
use tokio::time::{Instant, timeout};
use tonic::{Request, Response, Status};
use tower::{filter::FilterLayer, limit::ConcurrencyLimitLayer, timeout::TimeoutLayer, util::MapRequestLayer};

use crate::fixture::*;

const SECOND: Duration = Duration::from_secs(1);

/// Returns what the handlers of both RPC systems see.
async fn seen(client: &Client) -> [Seen; 2] {
    [LaboratoryClient::new(client).seen().await.unwrap(), query(client.channel(), "seen").await.unwrap()]
}

#[tokio::test(start_paused = true)]
async fn options_and_a_refreshed_token_reach_the_handlers_of_both_systems() {
    let name_user = MapRequestLayer::new(|mut call: Incoming| {
        let user = call.context().metadata("User").unwrap_or("nobody").to_owned();
        call.context_mut().insert(User(user));
        call
    });
    let server = Node::new("alpha").builder().layer(name_user).in_memory().await.unwrap();
    let client = Client::builder().in_memory(&server).token("first").build().await.unwrap();
    let special =
        client.with_options(CallOptions::new().timeout(MINUTE * 2).token("Bearer abc").metadata("user", "bob"));
    for seen in seen(&special.with_options(CallOptions::new().metadata("USER", "ann"))).await {
        assert_eq!(
            (seen.seconds_left, seen.token.as_deref(), seen.user.as_deref()),
            (Some(120), Some("Bearer abc"), Some("ann"))
        );
    }
    for token in ["first", "second"] {
        for seen in seen(&client).await {
            assert_eq!((seen.token.as_deref(), seen.user.as_deref()), (Some(token), Some("nobody")));
        }
        special.set_token("second").unwrap();
    }
    assert!(!format!("{special:?}").contains("abc"));
}

#[tokio::test(start_paused = true)]
async fn a_call_with_invalid_options_has_not_run() {
    let server = Node::new("alpha").builder().in_memory().await.unwrap();
    let client = server.client().await.unwrap();
    let options = CallOptions::new;
    for (options, text) in [
        (options().token("a\nb"), "token"),
        (options().metadata("a b", ""), "key"),
        (options().metadata("grpc-timeout", "1S"), "reserved"),
        (options().metadata("a", "ü"), "ASCII"),
        (options().metadata("a", "x".repeat(METADATA_BYTES_MAX)), "bytes"),
        (options().deadline(Instant::now()), "deadline"),
    ] {
        let client = client.with_options(options);
        assert_not_run(LaboratoryClient::new(&client).name().await, text);
        assert_not_run(query::<String>(client.channel(), "name").await, text);
    }
    let largest =
        options().token("t".repeat(proconsul_rpc::TOKEN_BYTES_MAX)).metadata("a", "x".repeat(METADATA_BYTES_MAX - 33));
    seen(&client.with_options(largest.timeout(Duration::MAX))).await;
}

#[tokio::test(start_paused = true)]
async fn a_key_stays_with_its_server_on_both_systems() {
    let (_servers, client) = crate::failover::pair().await;
    let mut names = BTreeSet::new();
    for key in 0..20 {
        let client = client.with_options(CallOptions::new().key([key]));
        let name = LaboratoryClient::new(&client).name().await.unwrap();
        assert_eq!(query::<String>(client.channel(), "name").await.unwrap(), name);
        names.insert(name);
    }
    assert_eq!(names.len(), 2);
}

struct Front(Client);

#[tonic::async_trait]
impl DnsService for Front {
    async fn query(&self, _: Request<QueryRequest>) -> Result<Response<QueryResponse>, Status> {
        Ok(Response::new(QueryResponse { msg: proconsul_msgpack::to_vec(&seen(&self.0).await).unwrap().into() }))
    }
}

#[tokio::test(start_paused = true)]
async fn onward_calls_inherit_the_deadline_from_either_system_to_either() {
    let back = Node::new("back").builder().in_memory().await.unwrap();
    let onward = back.client().await.unwrap();
    let front = Server::builder().grpc(DnsServiceServer::new(Front(onward.clone()))).service(Method::once(
        "A.Relay",
        move |_, spawns: bool| {
            let onward = onward.clone();
            let calling = async move { seen(&onward).await };
            async move { Ok(if spawns { tokio::spawn(within_call(calling)).await?.unwrap() } else { calling.await }) }
        },
    ));
    let front = front.in_memory().await.unwrap();
    let client = front.client().await.unwrap().with_options(CallOptions::new().timeout(SECOND * 2));
    let all: [[Seen; 2]; 3] = [
        client.call("A.Relay", &false).await.unwrap(),
        client.call("A.Relay", &true).await.unwrap(),
        query(client.channel(), "").await.unwrap(),
    ];
    assert!(all.iter().flatten().all(|seen| seen.seconds_left == Some(2)), "{all:?}");
    assert_eq!(seen(&back.client().await.unwrap()).await.map(|seen| seen.seconds_left), [Some(60), None]);
}

#[tokio::test(start_paused = true)]
async fn onward_calls_end_when_the_first_caller_goes() {
    let node = Node::new("back");
    let back = node.builder().in_memory().await.unwrap();
    let onward = back.client().await.unwrap();
    let relay = Method::once("A.Relay", move |_, (): ()| {
        let onward = onward.clone();
        async move {
            tokio::spawn(within_call(query::<String>(onward.channel(), "sleep")));
            Ok(LaboratoryClient::new(&onward).sleep(MINUTE).await?)
        }
    });
    let client = Client::mock(relay).await.unwrap();
    tokio::select! {
        _ = client.call::<String>("A.Relay", &()) => unreachable!(),
        () = node.until_sleeping(2) => {}
    }
    timeout(SECOND, node.until_sleeping(0)).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_watch_passes_the_layers_of_its_client_and_waits_outside_them() {
    let node = Node::new("alpha");
    let check = |call: Incoming| if call.context().token().is_some() { Ok(call) } else { Err("no token") };
    let server = node.builder().layer(FilterLayer::new(check)).in_memory().await.unwrap();
    let client =
        Client::builder().in_memory(&server).layer(TimeoutLayer::new(SECOND)).layer(ConcurrencyLimitLayer::new(1));
    let sign = MapRequestLayer::new(|call: Outgoing| call.with_options(CallOptions::new().token("t")));
    let lab = LaboratoryClient::new(&client.layer(sign).build().await.unwrap());
    let mut changes = lab.value("a".into());
    assert_eq!(changes.changed().await.unwrap(), 0);
    assert!(timeout(MINUTE * 12, changes.changed()).await.is_err());
    lab.name().await.unwrap();
    node.value.set(1);
    assert_eq!(changes.changed().await.unwrap(), 1);
}
