//! Builds the RPC system by itself, without Consul's methods or state store. Two servers each serve a net/rpc method and a gRPC service
//! on one port with mTLS. A router calls both, and goes on when one is lost. `proconsul-rpc` does this wiring for you.
//!
//! Run it with `cargo run -p proconsul-router --example own_rpc_system`.
use std::{convert::Infallible, fs, future, net::SocketAddr, path::Path, sync::Arc, time::Duration};

use hyper_util::rt::{TokioExecutor, TokioIo};
use proconsul_grpc_server::{self as grpc, Surface};
use proconsul_mux::driver::{self as port, Accepted, Serve};
use proconsul_mux::{Reason, Route};
use proconsul_netrpc::{Dispatch, Registry, server as netrpc, waiting};
use proconsul_router::{Area, Destination, Directory, Order, Outgoing, Router, RouterOptions, ServerMeta, TcpConnect};
use proconsul_tls::create::{self, CaRequest, CertRequest, Kind};
use proconsul_tls::{Policy, Settings, Tls};
use proconsul_types::{CallInfo, GrpcListener::Internal, GrpcRow, Listener, MethodRow};
use serde::de::IgnoredAny;
use tokio::runtime::Runtime;
use tonic::{Request, Response, Status, body::Body, codegen::BoxFuture, server::NamedService};
use tonic_prost::ProstCodec;

type Result<T, E = Box<dyn std::error::Error>> = std::result::Result<T, E>;

const DATACENTER: &str = "dc1";
const HELLO_PATH: &str = "/example.Greeter/Hello";

static METHODS: [MethodRow; 2] = [MethodRow::bare("Greeter.Hello"), MethodRow::bare("Status.Ping")];
static GRPC_METHODS: [GrpcRow; 1] = [GrpcRow::bare("example.Greeter.Hello", HELLO_PATH, &[Internal])];

/// The gRPC service, with the name of its server. A server type that `tonic-prost-build` generates can take its place.
struct Greeter(&'static str);

impl NamedService for Greeter {
    const NAME: &str = "example.Greeter";
}

impl grpc::Handler for Greeter {
    fn call(&self, request: hyper::Request<Body>) -> BoxFuture<hyper::Response<Body>, Infallible> {
        let node = self.0;
        let hello = tower::service_fn(move |name: Request<String>| {
            future::ready(Ok::<_, Status>(Response::new(format!("{node} greets {}", name.get_ref()))))
        });
        Box::pin(async move { Ok(tonic::server::Grpc::new(ProstCodec::default()).unary(hello, request).await) })
    }
}

/// Receives each connection of the port after its TLS handshake, once its route is known.
struct Routes {
    netrpc: netrpc::Server<Dispatch>,
    grpc: Arc<Surface>,
}

impl Serve for Routes {
    fn serves(&self, route: Route) -> bool {
        matches!(route, Route::RpcMulti | Route::InternalGrpc)
    }

    async fn serve(&self, Accepted { route, io, peer, .. }: Accepted) -> Reason {
        let closed_cleanly = match route {
            Route::RpcMulti => self.netrpc.session(io, netrpc::Connection::new(peer)).await.is_ok(),
            _ => grpc::Connection::new(peer, ()).run(self.grpc.clone(), io, || true).await.is_ok(),
        };
        if closed_cleanly { Reason::PeerClosed } else { Reason::Reset }
    }
}

/// Starts a server on a runtime of its own. Dropping that runtime closes every socket, as a crash of the process would.
fn start_server(node: &'static str, tls: Tls) -> Result<(SocketAddr, Runtime)> {
    let mut registry = Registry::new(&METHODS, Listener::Rpc);
    registry.insert(0, waiting(move |_: CallInfo, name: String| future::ready(Ok(format!("{node} greets {name}")))));
    // The router calls `Status.Ping` to learn whether a server that failed is back.
    registry.insert(1, waiting(async |_: CallInfo, _: IgnoredAny| Ok(())));
    let service = registry.into_service();
    let routes = Routes {
        netrpc: netrpc::Server::new(service.clone(), service.registry(), netrpc::Limits::default()),
        grpc: Arc::new(Surface::without_rate_limits(&GRPC_METHODS, Internal).with(Greeter(node))),
    };

    let runtime = Runtime::new()?;
    let listener = runtime.block_on(async { port::Listener::bind(([127, 0, 0, 1], 0).into()) })?;
    let address = listener.address();
    let settings = port::Settings { tls: Some(tls), ..port::Settings::default() };
    runtime.spawn(port::serve(listener, settings, port::Registry::new(), routes, future::pending()));
    Ok((address, runtime))
}

/// Issues a certificate, and loads TLS settings that verify the peer in both directions.
fn mutual_tls(folder: &Path, ca: &create::Pair, name: &str, kind: Kind) -> Result<Tls> {
    let issued = create::cert(&CertRequest { kind, ..CertRequest::default() }, &ca.cert_pem, &ca.key_pem)?;
    let file = |suffix: &str, pem: &str| {
        let path = folder.join(format!("{name}-{suffix}.pem"));
        fs::write(&path, pem).map(|()| Some(path))
    };
    let internal_rpc = Policy {
        ca_file: file("ca", &ca.cert_pem)?,
        cert_file: file("cert", &issued.cert_pem)?,
        key_file: file("key", &issued.key_pem)?,
        verify_incoming: true,
        verify_server_hostname: true,
        ..Policy::default()
    };
    Ok(Tls::load(Settings { datacenter: DATACENTER.into(), internal_rpc, ..Settings::default() })?)
}

/// Calls the net/rpc method. As the call is `repeatable`, the router retries it on another server after a failure.
async fn hello(router: &Router, name: &str) -> Result<String> {
    let (body, timeout) = (&proconsul_msgpack::to_vec(name)?, Some(Duration::from_secs(30)));
    let call = Outgoing { method: "Greeter.Hello", body, repeatable: true, timeout, ..Outgoing::default() };
    Ok(proconsul_msgpack::from_slice(&router.call(Destination::Datacenter(DATACENTER), call).await?)?)
}

/// Calls the gRPC method, on a connection that the router opens to a server that it can reach.
async fn grpc_hello(router: &Router, name: &str) -> Result<String> {
    let io = router.open(Destination::Datacenter(DATACENTER), Route::InternalGrpc).await?;
    let (mut sender, connection) =
        hyper::client::conn::http2::handshake(TokioExecutor::new(), TokioIo::new(io)).await?;
    tokio::spawn(connection);
    let channel = tower::service_fn(move |request| sender.send_request(request));
    let mut client = tonic::client::Grpc::with_origin(channel, "http://greeter".parse()?);
    Ok(client.unary(Request::new(name.to_owned()), HELLO_PATH.parse()?, ProstCodec::default()).await?.into_inner())
}

fn main() -> Result<()> {
    let (folder, ca) = (tempfile::tempdir()?, create::ca(&CaRequest::default())?);
    let connect = TcpConnect::new(DATACENTER, Some(mutual_tls(folder.path(), &ca, "client", Kind::Client)?));
    let directory = Directory::new(DATACENTER, "client", Order::Consul, fastrand::u64(..));
    let router = Router::new(directory, connect, RouterOptions::default());

    let mut servers = Vec::new();
    for node in ["alpha", "beta"] {
        let tls = mutual_tls(folder.path(), &ca, node, Kind::Server { node: Some(node.into()) })?;
        let (address, runtime) = start_server(node, tls)?;
        router.upsert(Area::Lan, ServerMeta::at(DATACENTER, node, address));
        servers.push((node, runtime));
    }

    let client = Runtime::new()?;
    let maintained = router.clone();
    client.spawn(async move { maintained.run().await });
    let first = client.block_on(hello(&router, "net/rpc"))?;
    println!("{first}\n{}", client.block_on(grpc_hello(&router, "gRPC"))?);

    servers.retain(|(node, _)| !first.starts_with(node));
    let [(survivor, _)] = servers[..] else { return Err("exactly one server should have replied".into()) };
    println!("only {survivor} is left");

    let replies = [client.block_on(hello(&router, "net/rpc"))?, client.block_on(grpc_hello(&router, "gRPC"))?];
    println!("{}", replies.join("\n"));
    assert_eq!(replies, [format!("{survivor} greets net/rpc"), format!("{survivor} greets gRPC")]);
    Ok(())
}

#[test]
fn both_kinds_of_call_survive_the_loss_of_a_server() -> Result<()> {
    main()
}
