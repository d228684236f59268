//! When clients and channels dial their servers, and what they report about failed dials.
use std::{io, time::Duration};

use futures_util::future::BoxFuture;
use proconsul_client::{
    Cause, Client, DialCause, DialError, DialStep, Dialler, Io, Options, Route, Transport,
    structs::{kvs::KeyRequest, methods::kvs},
};
use proconsul_testkit::ReservedPort;
use tokio::{net::TcpListener, runtime::Builder};

use crate::fake_cluster::{FakeCluster, World};

/// Fails each dial in the way that the server's name says.
struct Unreachable;

impl Dialler for Unreachable {
    fn dial<'a>(&'a self, server: &'a str, _: Route) -> BoxFuture<'a, Result<Box<dyn Io>, DialError>> {
        Box::pin(async move {
            let cause = match server.split_once(':') {
                Some(("silent", _)) => std::future::pending().await,
                Some(("unknown", _)) => DialCause::NoAddress,
                _ => DialCause::Io(io::ErrorKind::ConnectionRefused.into()),
            };
            Err(DialError { server: server.to_owned(), step: DialStep::Connect, cause })
        })
    }
}

fn servers_in(errors: &[DialError]) -> Vec<&str> {
    errors.iter().map(|error| error.server.as_str()).collect()
}

#[test]
fn a_client_is_built_without_a_runtime() {
    let cluster = FakeCluster::new(World { index: 5, content: 1 });
    let client = Client::lazy(["a:8300", "b:8300"], cluster.clone(), Options::default());
    assert_eq!(&*client.server(), "a:8300");
    assert!(cluster.dialled().is_empty());
    let runtime = Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(client.call::<kvs::Get>(&KeyRequest::default())).unwrap();
}

#[tokio::test(start_paused = true)]
async fn the_error_of_a_call_lists_every_server_however_long_ago_its_dial_has_failed() {
    let servers = ["unknown:1", "silent:1", "127.0.0.1:0", "silent:2", "127.0.0.1:8300", "silent:3", "silent:4"];
    let options = Options { dial_timeout: Duration::from_secs(20), hold: Duration::ZERO, ..Options::default() };
    let client = Client::lazy(servers, Unreachable, Options { call_timeout: Duration::from_secs(600), ..options });
    let error = client.call::<kvs::Get>(&KeyRequest::default()).await.unwrap_err();
    let Cause::Unreachable(unreachable) = &error.cause else { panic!("{error:?}") };
    assert_eq!(servers_in(&unreachable.tried), servers);
    let [unknown, silent, refusing, ..] = &unreachable.tried[..] else { unreachable!() };
    assert!(matches!(unknown.cause, DialCause::NoAddress), "{unknown:?}");
    assert!(matches!(silent.cause, DialCause::TimedOut(_)), "{silent:?}");
    assert!(matches!(&refusing.cause, DialCause::Io(it) if it.kind() == io::ErrorKind::ConnectionRefused));
}

#[tokio::test]
async fn connect_takes_the_first_server_that_it_reaches_and_otherwise_lists_them_all() {
    let ports = [ReservedPort::new(), ReservedPort::new()];
    let refusing = ports.each_ref().map(|port| port.address.to_string());
    let error = Client::connect(refusing.clone(), Transport::Plain).await.unwrap_err();
    assert_eq!(servers_in(&error.tried), refusing);
    assert!(error.tried.iter().all(|it| matches!(&it.cause, DialCause::Io(cause) if cause.raw_os_error().is_some())));

    let listeners = [TcpListener::bind("127.0.0.1:0").await.unwrap(), TcpListener::bind("127.0.0.1:0").await.unwrap()];
    let listening = listeners.each_ref().map(|listener| listener.local_addr().unwrap().to_string());
    let client = Client::connect([refusing, listening.clone()].concat(), Transport::Plain).await.unwrap();
    assert_eq!(*client.server(), listening[0]);
}

#[tokio::test]
async fn the_error_for_a_url_asks_for_the_rpc_port() {
    let client =
        Client::lazy(["http://localhost:8500"], Unreachable, Options { hold: Duration::ZERO, ..Options::default() });
    let error = client.kv().get("k").await.unwrap_err().to_string();
    assert!(error.contains("a server's RPC port"), "{error}");
}

#[cfg(feature = "grpc")]
mod channel {
    use std::{
        convert::Infallible,
        sync::{
            Arc,
            atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst},
        },
    };

    use hyper::{server::conn::http2, service::service_fn};
    use hyper_util::rt::{TokioExecutor, TokioIo};
    use proconsul_client::grpc::{GrpcChannel, GrpcOptions, NOBODY_WAIT_MAX, ServerWatch, ServerWatchOptions};
    use proconsul_proto_public::pbdns::{QueryRequest, dns_service_client::DnsServiceClient};
    use tokio::{
        sync::Notify,
        time::{Instant, sleep},
    };
    use tonic::{Code, Status, body::Body};

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    /// A server in memory, which responds to every call with `NOT_FOUND`.
    #[derive(Default)]
    struct Server {
        dials: AtomicUsize,
        refuses: AtomicBool,
        /// The server closes the connection of each call, in place of a response.
        loses_calls: AtomicBool,
        close: Notify,
    }

    struct InMemory(Arc<Server>);

    impl Dialler for InMemory {
        fn dial<'a>(&'a self, name: &'a str, route: Route) -> BoxFuture<'a, Result<Box<dyn Io>, DialError>> {
            self.0.dials.fetch_add(1, SeqCst);
            if self.0.refuses.load(SeqCst) {
                return Unreachable.dial(name, route);
            }
            let (near, far) = tokio::io::duplex(1 << 16);
            let (server, closing) = (Arc::clone(&self.0), Arc::clone(&self.0));
            let respond = service_fn(move |_| {
                let server = Arc::clone(&server);
                async move {
                    if server.loses_calls.load(SeqCst) {
                        server.close.notify_one();
                        std::future::pending::<()>().await;
                    }
                    Ok::<_, Infallible>(Status::not_found("").into_http::<Body>())
                }
            });
            let connection = http2::Builder::new(TokioExecutor::new()).serve_connection(TokioIo::new(far), respond);
            tokio::spawn(async move {
                tokio::select! {
                    _ = connection => {}
                    () = closing.close.notified() => {}
                }
            });
            Box::pin(async { Ok(Box::new(near) as Box<dyn Io>) })
        }
    }

    fn channel_to(server: &Arc<Server>) -> GrpcChannel {
        let options = GrpcOptions { retries: false, random: || 0, ..GrpcOptions::default() };
        GrpcChannel::new("a:8502", InMemory(Arc::clone(server)), options)
    }

    async fn query(channel: &GrpcChannel) -> Status {
        DnsServiceClient::new(channel.clone()).query(QueryRequest::default()).await.unwrap_err()
    }

    #[tokio::test(start_paused = true)]
    async fn takes_an_interceptor() {
        let token = proconsul_proto_public::Token::new("secret").unwrap();
        let mut client = DnsServiceClient::with_interceptor(channel_to(&Arc::default()), token);
        assert_eq!(client.query(QueryRequest::default()).await.unwrap_err().code(), Code::NotFound);
    }

    #[test]
    fn is_built_without_a_runtime() {
        let server = Arc::default();
        let channel = channel_to(&server);
        assert_eq!((&**channel.server(), server.dials.load(SeqCst)), ("a:8502", 0));
        let runtime = Builder::new_current_thread().enable_all().build().unwrap();
        assert_eq!(runtime.block_on(query(&channel)).code(), Code::NotFound);
    }

    #[tokio::test(start_paused = true)]
    async fn fails_at_once_between_dials_whose_pauses_double_until_one_succeeds() {
        let server = Arc::<Server>::default();
        let channel = channel_to(&server);
        for _ in 0..2 {
            server.refuses.store(true, SeqCst);
            for pause in [SECOND, SECOND * 2, SECOND * 4] {
                let began = Instant::now();
                for status in [query(&channel).await, channel.connect().await.unwrap_err(), query(&channel).await] {
                    assert!(status.code() == Code::Unavailable && status.message().contains("a:8502"), "{status:?}");
                }
                assert_eq!(began.elapsed(), Duration::ZERO);
                sleep(pause * 9 / 10).await;
                query(&channel).await;
                assert_eq!(server.dials.swap(0, SeqCst), 1, "{pause:?}");
                sleep(pause / 10).await;
            }
            server.refuses.store(false, SeqCst);
            channel.connect().await.unwrap();
            assert_eq!(query(&channel).await.code(), Code::NotFound);
            assert_eq!(server.dials.swap(0, SeqCst), 1);
            server.close.notify_one();
            sleep(SECOND).await;
        }
    }

    #[tokio::test(start_paused = true)]
    async fn dials_again_at_once_after_a_new_connection_has_lost_its_call() {
        let server = Arc::new(Server { loses_calls: true.into(), ..Server::default() });
        let channel = channel_to(&server);
        assert_eq!(query(&channel).await.code(), Code::Unavailable);
        server.loses_calls.store(false, SeqCst);
        assert_eq!(query(&channel).await.code(), Code::NotFound);
    }

    #[tokio::test(start_paused = true)]
    async fn of_a_watch_waits_for_a_server_for_a_limited_time() {
        let watch = ServerWatch::start([""; 0], ServerWatchOptions::default()).unwrap();
        let began = Instant::now();
        let status = DnsServiceClient::new(watch.channel()).query(QueryRequest::default()).await.unwrap_err();
        assert_eq!((status.code(), began.elapsed()), (Code::Unavailable, NOBODY_WAIT_MAX));
    }
}
