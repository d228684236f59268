//! The gRPC transport: streams, windows, further connections, and headers.
use std::sync::Arc;

use futures_util::{
    StreamExt,
    stream::{self, BoxStream},
};
use proconsul_proto_public::pbserverdiscovery::{
    self, WatchServersRequest, WatchServersResponse,
    server_discovery_service_client::ServerDiscoveryServiceClient,
    server_discovery_service_server::{ServerDiscoveryService, ServerDiscoveryServiceServer},
};
use proconsul_rpc::{Balance, CallError, Client, Server, trace};
use tokio::time::{sleep, timeout};
use tonic::{Request, Response, Status, Streaming};

use super::world::*;

type Items = BoxStream<'static, Result<WatchServersResponse, Status>>;

/// Responds to each call with the stream of a function, and with the request's `traceparent`.
pub(super) struct Feed(pub(super) Box<dyn Fn() -> Items + Send + Sync>);

#[tonic::async_trait]
impl ServerDiscoveryService for Feed {
    type WatchServersStream = Items;

    async fn watch_servers(&self, request: Request<WatchServersRequest>) -> Result<Response<Items>, Status> {
        let mut response = Response::new(self.0());
        if let Some(parent) = request.metadata().get("traceparent") {
            response.metadata_mut().insert("seen", parent.clone());
        }
        Ok(response)
    }
}

async fn serve(items: impl Fn() -> Items + Send + Sync + 'static) -> (Server, Client) {
    let server =
        Server::builder().grpc(ServerDiscoveryServiceServer::new(Feed(Box::new(items)))).in_memory().await.unwrap();
    let client = server.client().await.unwrap();
    (server, client)
}

fn endless() -> Items {
    let server = pbserverdiscovery::Server { id: "x".repeat(1 << 15), ..Default::default() };
    stream::repeat(Ok(WatchServersResponse { servers: vec![server] })).boxed()
}

async fn open(
    client: &Client,
    prepare: impl FnOnce(&mut Request<WatchServersRequest>),
) -> Response<Streaming<WatchServersResponse>> {
    let mut request = Request::new(WatchServersRequest::default());
    prepare(&mut request);
    timeout(SECOND, ServerDiscoveryServiceClient::new(client.channel()).watch_servers(request)).await.unwrap().unwrap()
}

#[tokio::test(start_paused = true)]
async fn unread_streams_do_not_stop_other_calls() {
    let (_server, client) = serve(endless).await;
    let mut unread = Vec::new();
    for _ in 0..8 {
        let mut items = open(&client, |_| ()).await.into_inner();
        timeout(SECOND, items.message()).await.unwrap().unwrap();
        unread.push(items);
        sleep(SECOND).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_deadline_ends_a_stream_that_always_has_a_message() {
    let (_server, client) = serve(endless).await;
    let mut items = open(&client, |request| request.set_timeout(SECOND)).await.into_inner();
    sleep(SECOND * 2).await;
    assert!(CallError::from(items.message().await.unwrap_err()).is_timeout());
}

#[tokio::test(start_paused = true)]
async fn a_deadline_ends_a_complete_stream_whose_messages_are_unread() {
    let (_server, client) = serve(|| endless().take(2).boxed()).await;
    let mut items = open(&client, |request| request.set_timeout(SECOND)).await.into_inner();
    sleep(SECOND * 2).await;
    assert!(CallError::from(items.message().await.unwrap_err()).is_timeout());
}

#[tokio::test(start_paused = true)]
async fn a_stream_that_passes_on_a_refusal_has_run() {
    let back = World::new(1).await;
    back.machines[0].state.lock().refuses = true;
    let Err(CallError::NotRun(refusal)) = Job::write(0).send(&back.client().await, System::Grpc).await else {
        panic!("it has run")
    };
    let refusal = *refusal.downcast::<Status>().unwrap();
    assert!(!refusal.metadata().contains_key("proconsul-not-run"), "another server would pass it on");
    let (_server, client) = serve(move || stream::iter([Err(refusal.clone())]).boxed()).await;
    assert!(CallError::from(open(&client, |_| ()).await.into_inner().message().await.unwrap_err()).may_have_run());
}

#[tokio::test(start_paused = true)]
async fn a_dropped_stream_goes_at_the_server_and_a_quiet_one_stays() {
    let held = Arc::new(());
    let weak = Arc::downgrade(&held);
    let (_server, client) =
        serve(move || stream::pending().zip(stream::repeat(weak.upgrade())).map(|it| it.0).boxed()).await;
    let items = open(&client, |_| ()).await;
    sleep(SECOND * 600).await;
    assert!(Arc::strong_count(&held) > 1);
    drop(items);
    sleep(MS).await;
    assert_eq!(Arc::strong_count(&held), 1);
}

#[tokio::test(start_paused = true)]
async fn a_full_connection_leads_to_another() {
    let world = World::new(1).await;
    let client = world.client().await;
    let calls = (0..2001).map(|_| Job::write(1000).send(&client, System::Grpc));
    let (result, time) = timed(futures_util::future::try_join_all(calls)).await;
    assert!(result.is_ok() && time < SECOND * 2);
    assert_eq!(world.machines[0].state.lock().dials, 2);
}

#[tokio::test(start_paused = true)]
async fn a_repeatable_call_whose_large_reply_is_cut_goes_to_another_server() {
    let world = World::new(2).await;
    world.machines[0].link.send_modify(|link| link.round_trip = MS * 100);
    let client = world.builder().balance(Balance::FirstListed).build().await.unwrap();
    Job::read(0).send(&client, System::Grpc).await.unwrap();
    // The reply needs three windows, and so three round trips.
    let call = Job { reply_bytes: 3 << 20, ..Job::read(0) }.send(&client, System::Grpc);
    assert_eq!(meanwhile(call, MS * 150, async || world.machines[0].kill()).await.unwrap(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_traceparent_of_the_program_is_kept() {
    const OWN: &str = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";
    let (_server, client) = serve(endless).await;
    let current = trace::TraceParent::parse(OWN.replace("00f0", "11f0").as_bytes()).unwrap();
    let call = open(&client, |request| drop(request.metadata_mut().insert("traceparent", OWN.parse().unwrap())));
    let response = trace::Span::carrying(trace::Context::remote(current, false)).instrument(call).await;
    assert_eq!(response.metadata().get("seen").unwrap(), OWN);
}

#[tokio::test(start_paused = true)]
async fn the_timeout_of_a_client_cuts_no_stream_of_responses() {
    let (server, _) = serve(|| stream::pending().boxed()).await;
    let client = Client::builder().in_memory(&server).grpc_timeout(SECOND).build().await.unwrap();
    assert!(timeout(SECOND * 5, open(&client, |_| ()).await.into_inner().message()).await.is_err());
}
