//! One keepalive decides that a peer is dead, and nothing else postpones or anticipates it.
use std::{future::ready, sync::Arc, time::Duration};

use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, future::try_join_all, stream};
use proconsul_rpc::{
    Client, ClientBuilder, GrpcClientSettings, Limits, Server, ServerBuilder, Streaming, YamuxConfig,
    internal::{ServerBuilderExt, ServerExt},
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt, duplex},
    sync::watch,
    time::{Instant, sleep, timeout},
};

use super::{
    link::{Link, relay},
    world::*,
};

#[proconsul_rpc::service]
trait Transfers {
    async fn request(&self, data: Bytes) -> usize {
        data.len()
    }
    async fn reply(&self, bytes: usize) -> Bytes {
        sleep(SECOND).await;
        vec![0; bytes].into()
    }
    async fn download(&self, count: usize) -> Streaming<Bytes> {
        chunks(count)
    }
    async fn upload(&self, chunks: Streaming<Bytes>) -> usize {
        chunks.count().await
    }
}

impl Transfers for () {}

fn chunks(count: usize) -> Streaming<Bytes> {
    Streaming::new(stream::repeat(Bytes::from(vec![0; 100_000])).take(count).map(Ok))
}

/// Returns a client that has one connection to a server, and the link between them.
async fn connect(client: ClientBuilder, server: ServerBuilder, link: Link) -> (TransfersClient, watch::Sender<Link>) {
    let server = server.service(TransfersServer::new(())).in_memory().await.unwrap();
    let (link, settings) = watch::channel(link);
    let open = move |_, route| ready(server.connect_in_memory(route).map(|io| relay(settings.clone(), io)));
    let client = client.timeout(None).servers(["127.0.0.1:1"]).connect_with(open).build().await.unwrap();
    let transfers = TransfersClient::new(&client);
    transfers.request(Bytes::new()).await.unwrap();
    (transfers, link)
}

fn with_yamux(interval: u32, timeout: u32) -> ServerBuilder {
    let (keepalive_interval, write_timeout) = (Some(SECOND * interval), SECOND * timeout);
    let yamux = Arc::new(YamuxConfig { keepalive_interval, write_timeout, ..YamuxConfig::default() });
    Server::builder().limits(Limits { yamux, ..Limits::default() })
}

/// Makes 1.2 MB of requests beside a call that stays in flight.
async fn make_answered_requests(client: &Client, system: System) {
    let waiting = client.clone();
    tokio::spawn(async move { Job::write(3_600_000).send(&waiting, system).await });
    for _ in 0..150 {
        Job { padding: "x".repeat(8000), ..Job::write(0) }.send(client, system).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn no_request_postpones_a_clients_keepalive() {
    for (system, is_set) in SYSTEMS.into_iter().flat_map(|system| [(system, false), (system, true)]) {
        // The second size is an upload that the link's buffers cannot hold.
        for bytes in [0, 3_000_000] {
            let world = World::new(1).await;
            let mut builder = world.builder().timeout(None);
            if is_set {
                let grpc = GrpcClientSettings::default().keepalive(SECOND, SECOND * 3);
                builder = builder.netrpc_keepalive(SECOND, SECOND * 3).grpc_settings(grpc);
            }
            let client = builder.build().await.unwrap();
            make_answered_requests(&client, system).await;
            world.machines[0].freeze(true);
            let began = Instant::now();
            let error = Job { padding: "x".repeat(bytes), ..Job::write(0) }.send(&client, system).await.unwrap_err();
            let expected = if is_set { 3..=4 } else { 120..=121 };
            assert!(expected.contains(&began.elapsed().as_secs()), "{system:?}: {error} after {:?}", began.elapsed());
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_repeatable_call_leaves_a_forgotten_connection_after_answered_requests() {
    for system in SYSTEMS {
        let world = World::new(1).await;
        let client = world.client().await;
        make_answered_requests(&client, system).await;
        world.set_links(|link| link.losses += 1);
        timeout(SECOND * 8, Job::read(0).send(&client, system)).await.unwrap().unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_write_avoids_a_server_that_has_missed_the_ping_of_an_idle_connection() {
    for idle_seconds in [35, 41, 60, 100, 115] {
        let world = World::new(3).await;
        let client = world.client().await;
        let frozen = Job::write(0).send(&client, System::NetRpc).await.unwrap();
        // The server freezes only once the connection has come to rest.
        sleep(SECOND * 2).await;
        world.machines[frozen].freeze(true);
        sleep(SECOND * idle_seconds).await;
        let (server, waited) = timed(Job::write(0).send(&client, System::NetRpc)).await;
        assert_ne!(server.unwrap(), frozen);
        assert!(waited < SECOND * 3, "{waited:?} after {idle_seconds} s without calls");
    }
}

#[tokio::test(start_paused = true)]
async fn a_server_gives_a_silent_client_the_time_that_is_set() {
    let longer_writes = Limits { write_timeout: SECOND * 15, ..Limits::default() };
    for (row, (builder, seconds)) in [
        (Server::builder(), 120),
        (Server::builder().limits(longer_writes.clone()), 120),
        (Server::builder().netrpc_keepalive(SECOND * 30, SECOND * 10).limits(longer_writes), 40),
        (with_yamux(2, 3).netrpc_keepalive(SECOND * 60, SECOND * 600), 660),
        (with_yamux(2, 3), 5),
        (with_yamux(5, 10), 15),
        (with_yamux(30, 15), 120),
        (with_yamux(60, 10), 120),
        (with_yamux(30, 200), 230),
        (Server::builder().keep_consuls_keepalive(), 40),
    ]
    .into_iter()
    .enumerate()
    {
        let server = builder.in_memory().await.unwrap();
        let (mut io, began) = (server.connect_in_memory(proconsul_rpc::Route::RpcMulti).unwrap(), Instant::now());
        io.read_to_end(&mut Vec::new()).await.unwrap();
        assert_eq!(began.elapsed().as_secs(), seconds, "row {row}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_servers_keepalive_applies_to_a_given_connection_once_it_is_set() {
    let server = Server::builder().netrpc_keepalive(SECOND * 30, SECOND * 90).in_memory().await.unwrap();
    let ((mut near, far), began) = (duplex(4096), Instant::now());
    near.write_u8(4).await.unwrap();
    timeout(SECOND * 200, server.serve_connection(far)).await.unwrap().unwrap_err();
    assert_eq!(began.elapsed().as_secs(), 120);
}

/// Runs a download and an upload of `count` chunks, and a call on a new stream after a second.
async fn transfer(client: &TransfersClient, count: usize) {
    let download = async { client.download(count).await?.try_fold(0, |sum, _| ready(Ok(sum + 1))).await };
    let call = async {
        sleep(SECOND).await;
        client.request(Bytes::new()).await
    };
    let (downloaded, uploaded, call) = tokio::join!(download, client.upload(chunks(count)), call);
    assert_eq!((downloaded.unwrap(), uploaded.unwrap(), call.unwrap()), (count, count, 0));
}

#[tokio::test(start_paused = true)]
async fn transfers_and_new_calls_outlast_an_outage_that_is_shorter_than_the_keepalive() {
    let longer = (SECOND * 30, SECOND * 15);
    for (client, server, outage) in [
        (Client::builder(), Server::builder(), 110),
        (
            Client::builder().netrpc_keepalive(longer.0, longer.1),
            Server::builder().netrpc_keepalive(longer.0, longer.1),
            40,
        ),
    ] {
        let (client, link) = connect(client, server, Link { bytes_per_second: Some(600_000), ..Link::default() }).await;
        let dropping_out = async {
            sleep(SECOND / 2).await;
            link.send_modify(|link| link.is_frozen = true);
            sleep(SECOND * outage).await;
            link.send_modify(|link| link.is_frozen = false);
        };
        tokio::join!(transfer(&client, 50), dropping_out);
    }
}

/// The peer has the times of Consul's keepalive. Its ping waits for minutes behind its own data.
#[tokio::test(start_paused = true)]
async fn a_peer_with_40_seconds_keeps_its_connection_on_a_narrow_link() {
    let (interval, limit) = (SECOND * 30, SECOND * 10);
    let narrow = Link { round_trip: SECOND / 20, bytes_per_second: Some(2000), ..Link::default() };
    let (client, _link) = connect(Client::builder().netrpc_keepalive(interval, limit), Server::builder(), narrow).await;
    assert_eq!(client.upload(chunks(2)).await.unwrap(), 2);
    let (client, _link) = connect(Client::builder(), Server::builder().netrpc_keepalive(interval, limit), narrow).await;
    assert_eq!(client.download(4).await.unwrap().try_collect::<Vec<_>>().await.unwrap().len(), 4);
}

#[tokio::test(start_paused = true)]
async fn a_server_with_yamuxs_defaults_delivers_many_large_replies() {
    let (client, _link) = connect(Client::builder(), with_yamux(60, 10), Link::default()).await;
    try_join_all((0..40).map(|_| client.reply(3 << 20))).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_large_request_gets_its_window_at_once_however_slowly_it_begins() {
    const ROUND_TRIP: Duration = Duration::from_millis(400);
    let link = Link { round_trip: ROUND_TRIP, bytes_per_second: Some(200_000), ..Link::default() };
    let (client, link) = connect(Client::builder(), Server::builder(), link).await;
    let began = Instant::now();
    // As in TCP's slow start, the first window arrives slowly.
    let speeding_up = async {
        sleep(ROUND_TRIP * 2).await;
        link.send_modify(|link| link.bytes_per_second = None);
    };
    tokio::join!(client.request(vec![0; 4_000_000].into()), speeding_up).0.unwrap();
    assert!(began.elapsed() < ROUND_TRIP * 6, "{:?}", began.elapsed());
}
