//! The examples run against a server of ours.
use std::{
    ops::ControlFlow,
    sync::atomic::{AtomicUsize, Ordering::SeqCst},
};

use proconsul_client::{
    Client, Transport,
    structs::{
        kvs::{DirEntry, KvOp, KvsRequest},
        methods::kvs,
    },
};
use proconsul_proto_public::{
    Token,
    pbmulticluster::v2::ExportedServices,
    pbresource::{Id, ReadRequest, resource_service_client::ResourceServiceClient},
};
use tonic::{Code, Status, transport::Channel};

use crate::support::{ROOT, promptly, start, start_with_acls};

#[path = "../../examples/election.rs"]
#[expect(dead_code, reason = "its main is not ours")]
mod election;
#[path = "../../examples/keys.rs"]
#[expect(dead_code, reason = "its main is not ours")]
mod keys;
#[path = "../../examples/registration.rs"]
#[expect(dead_code, reason = "its main is not ours")]
mod registration;
#[path = "../../../../proto-public/examples/stock_tonic.rs"]
#[expect(dead_code, reason = "its main is not ours")]
mod stock_tonic;
#[path = "../../examples/watch.rs"]
#[expect(dead_code, reason = "its main is not ours")]
mod watch;

#[tokio::test]
async fn keys_are_written_read_and_removed() {
    let (_server, client) = start().await;
    for _ in 0..2 {
        promptly("the example", keys::run(&client)).await.expect("it works, and leaves nothing behind");
    }
}

#[tokio::test]
async fn a_service_is_registered_found_and_removed() {
    let (_server, client) = start().await;
    for _ in 0..2 {
        promptly("the example", registration::run(&client)).await.expect("it works, and leaves nothing behind");
    }
}

#[tokio::test]
async fn one_candidate_leads_at_a_time_and_each_leads_once() {
    let (server, client) = start().await;
    let (leading, led) = (AtomicUsize::new(0), AtomicUsize::new(0));
    let candidate = async |name: &str| {
        let lead = async {
            assert_eq!(leading.fetch_add(1, SeqCst), 0, "{name} is not the only one");
            assert_eq!(client.kv().get("example/leader").await.unwrap().unwrap(), name);
            led.fetch_add(1, SeqCst);
            leading.fetch_sub(1, SeqCst);
        };
        Box::pin(election::campaign(&client, server.node_name(), name, lead)).await.expect("it works");
    };
    promptly("all to have led", Box::pin(async { tokio::join!(candidate("a"), candidate("b"), candidate("c")) })).await;
    assert_eq!(led.into_inner(), 3);
    assert_eq!(client.kv().list("example/terms/").await.unwrap().len(), 3);
}

#[tokio::test]
async fn a_watch_shows_what_changes() {
    let (server, client) = start().await;
    let writer = Client::connect([server.rpc_address().to_string()], Transport::Plain).await.expect("a connection");
    let (seen, mut answers) = tokio::sync::mpsc::channel(1);
    let watching = watch::run(&client, "w/", |answer| {
        let count = answer.entries.map_or(0, |entries| entries.len());
        seen.try_send(count).expect("the last one was taken");
        if count == 2 { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    });
    let changing = async {
        for count in 0..=2 {
            assert_eq!(answers.recv().await, Some(count));
            let dir_ent = DirEntry { key: format!("w/{count}").into(), ..DirEntry::default() };
            let request = KvsRequest { op: KvOp::Set, dir_ent, ..KvsRequest::default() };
            writer.call::<kvs::Apply>(&request).await.expect("it is written");
        }
    };
    promptly("three answers", async { tokio::join!(watching, changing) }).await;
}

#[tokio::test]
async fn stock_tonic_writes_a_resource_and_watches_the_servers_with_a_token() {
    let server = start_with_acls().await;
    let channel = Channel::from_shared(format!("http://{}", server.grpc_address().unwrap())).unwrap().connect_lazy();
    let denial = stock_tonic::run(channel.clone(), Token::new("").unwrap(), drop).await.unwrap_err();
    assert_eq!(denial.downcast_ref::<Status>().map(Status::code), Some(Code::PermissionDenied), "{denial}");

    let token = Token::new(ROOT).unwrap();
    let (seen, mut lists) = tokio::sync::mpsc::channel(1);
    tokio::select! {
        ended = stock_tonic::run(channel.clone(), token.clone(), |list| drop(seen.try_send(list))) => panic!("{ended:?}"),
        list = lists.recv() => assert_eq!(list.unwrap()[0].id, server.node_id()),
    }
    let request = ReadRequest { id: Some(Id::of::<ExportedServices>("web")) };
    let read = ResourceServiceClient::with_interceptor(channel, token).read(request).await.unwrap().into_inner();
    assert_eq!(read.resource.unwrap().data.unwrap().to_msg::<ExportedServices>().unwrap().services, ["web"]);
}

#[test]
fn the_readmes_lead_with_their_examples() {
    for (readme, example) in [
        (include_str!("../../README.md"), include_str!("../../examples/election.rs")),
        (
            include_str!("../../../../proto-public/README.md"),
            include_str!("../../../../proto-public/examples/stock_tonic.rs"),
        ),
    ] {
        let program = readme.split("```").nth(1).unwrap().strip_prefix("rust,no_run").unwrap();
        assert!(example.replace("pub(crate) ", "").ends_with(program), "{program}");
    }
}
