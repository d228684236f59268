//! A real Envoy, from the `PATH`.
use std::{net::SocketAddr, sync::Arc};

use futures_util::future::join_all;
use http_body_util::BodyExt;
use hyper_util::rt::TokioExecutor;
use proconsul_rpc::{Client, Server};
use serde_json::{Value, json};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
    sync::Barrier,
};
use tonic::{Code, body::Body};

use crate::{
    datacenter::{Datacenter, Process, ReservedPort, response_head, soon, until},
    service::{ANY_PORT, ProbeClient, RawCaller, grpc_caller, serve, server, tonic_server},
};

pub(crate) struct Sidecar {
    _envoy: Envoy,
    pub(crate) public: ReservedPort,
}

impl Sidecar {
    /// Registers the service `name` at `application`, and starts its Envoy.
    pub(crate) async fn start(datacenter: &Datacenter, name: &str, application: SocketAddr, upstreams: Value) -> Self {
        let public = ReservedPort::new();
        let sidecar = json!({
            "Port": public.address.port(),
            "Proxy": {"Upstreams": upstreams},
            "Checks": [{"TTL": "1h", "Status": "passing"}],
        });
        let service = json!({"Name": name, "Address": "127.0.0.1", "Port": application.port(), "Connect": {"SidecarService": sidecar}});
        datacenter.put("agent/service/register", service).await;
        Self { _envoy: Envoy::start(datacenter, &[&format!("-sidecar-for={name}")]), public }
    }

    /// Registers the terminating gateway `name` at `address`, and starts its Envoy.
    pub(crate) async fn terminating_gateway(datacenter: &Datacenter, name: &str, address: SocketAddr) -> Envoy {
        let gateway =
            json!({"Kind": "terminating-gateway", "Name": name, "Address": address.ip(), "Port": address.port()});
        datacenter.put("agent/service/register", gateway).await;
        Envoy::start(datacenter, &["-gateway=terminating", &format!("-proxy-id={name}")])
    }
}

pub(crate) struct Envoy {
    _process: Process,
    _admin: ReservedPort,
}

impl Envoy {
    fn start(datacenter: &Datacenter, role: &[&str]) -> Self {
        let admin = ReservedPort::new();
        let mut command = datacenter.local.command();
        command.args(["connect", "envoy", "-ignore-envoy-compatibility"]).args(role);
        command.arg(format!("-admin-bind={}", admin.address)).args([
            "--",
            "--concurrency",
            "1",
            "--log-level",
            "warn",
            "--disable-hot-restart",
            "--drain-time-s",
            "1",
        ]);
        Self { _process: Process::start(&mut command).unwrap(), _admin: admin }
    }
}

#[tokio::test]
#[ignore = "needs Envoy"]
async fn calls_pass_a_sidecar_in_both_directions() {
    for protocol in ["grpc", "tcp"] {
        let datacenter = Datacenter::start().await;
        datacenter
            .put("config", json!({"Kind": "proxy-defaults", "Name": "global", "Config": {"protocol": protocol}}))
            .await;
        datacenter.shop_to("stock", "allow").await;
        let shop = datacenter.join("shop").await;
        let _instance = serve(&shop, "a").await;
        let upstream = ReservedPort::new();
        let upstreams = json!([{"DestinationName": "shop", "LocalBindPort": upstream.address.port()}]);
        let _sidecar = Sidecar::start(&datacenter, "stock", tonic_server(), upstreams).await;

        let to_sidecar = shop.client("stock").await.unwrap();
        until("shop calls stock", async || grpc_caller(&to_sidecar).await.is_ok()).await;

        let from_sidecar = Client::connect(format!("http://{}", upstream.address)).await.unwrap();
        let call = async || grpc_caller(&from_sidecar).await.map_err(|status| status.code());
        until("stock is denied", async || call().await == Err(Code::PermissionDenied)).await;
        datacenter.intentions("shop", json!([{"Name": "stock", "Action": "allow"}])).await;
        until("stock calls shop", async || call().await.as_deref() == Ok("stock")).await;
        if protocol == "tcp" {
            assert_eq!(ProbeClient::new(&from_sidecar).caller().await.unwrap().unwrap(), "stock");
        }
    }
}

#[tokio::test]
#[ignore = "needs Envoy"]
async fn permissions_have_the_same_effect_as_in_a_sidecar() {
    let datacenter = Datacenter::start().await;
    datacenter.protocol("stock", "http").await;
    let headers = [
        json!({"Name": "Role", "Exact": "admin"}),
        json!({"Name": "role", "Exact": "admin", "Invert": true}),
        json!({"Name": "role", "Prefix": "AD", "IgnoreCase": true}),
        json!({"Name": "role", "Suffix": "min"}),
        json!({"Name": "role", "Contains": "dm"}),
        json!({"Name": "role", "Regex": "a.m|admin"}),
        json!({"Name": "role", "Present": true}),
        json!({"Name": "role", "Present": true, "Invert": true}),
    ];
    let mut permissions = vec![
        json!({"Action": "deny", "HTTP": {"PathRegex": "/open/[0-9]+"}}),
        json!({"Action": "allow", "HTTP": {"PathPrefix": "/open", "Methods": ["GET", "PUT"]}}),
    ];
    let paths = ["GET /open/1", "GET /open/1a", "GET /open/1?a", "PUT /opener", "POST /open", "GET /Open"];
    let mut requests: Vec<(String, &[&str])> = paths.map(|request| (request.to_owned(), &[][..])).into();
    for (number, header) in headers.iter().enumerate() {
        permissions.push(json!({"Action": "allow", "HTTP": {"PathExact": format!("/{number}"), "Header": [header]}}));
        requests.extend([&[][..], &["role: admin"], &["role: Admins"]].map(|sent| (format!("GET /{number}"), sent)));
    }
    datacenter.intentions("stock", json!([{"Name": "*", "Permissions": permissions}])).await;

    let application = server("a").bind(ANY_PORT).await.unwrap();
    let sidecar = Sidecar::start(&datacenter, "stock", application.address(), json!([])).await;
    let native = serve(&datacenter.join("stock").await, "b").await;
    let shop = RawCaller::new(&datacenter, Some("shop")).await;
    until("the sidecar serves", async || shop.status(sidecar.public.address, "GET /open", &[]).await == Some(200))
        .await;
    for (request, headers) in requests {
        let expected = shop.status(sidecar.public.address, &request, headers).await.unwrap();
        assert_eq!(shop.status(native.address(), &request, headers).await, Some(expected), "{request} {headers:?}");
    }
}

#[tokio::test]
#[ignore = "needs Envoy"]
async fn streams_reach_an_http1_service_and_a_tcp_service_behind_sidecars() {
    let datacenter = Datacenter::start().await;
    datacenter.protocol("stock", "http").await;
    datacenter.shop_to("*", "allow").await;
    let rest = server("a").bind(ANY_PORT).await.unwrap();
    let database = TcpListener::bind(ANY_PORT).await.unwrap();
    let _stock = Sidecar::start(&datacenter, "stock", rest.address(), json!([])).await;
    let sidecar = Sidecar::start(&datacenter, "database", database.local_addr().unwrap(), json!([])).await;
    tokio::spawn(async move {
        // As in MySQL, the server speaks first.
        while let Ok((mut connection, _)) = database.accept().await {
            tokio::spawn(async move {
                connection.write_u8(1).await?;
                let number = connection.read_u8().await?;
                connection.write_u8(number + 1).await
            });
        }
    });
    let shop = datacenter.join("shop").await;

    let client = hyper_util::client::legacy::Client::builder(TokioExecutor::new()).build(shop.clone());
    let post = || client.request(hyper::Request::post("http://stock/items").body("bread".to_owned()).unwrap());
    until("stock serves", async || post().await.is_ok_and(|response| response.status() == 200)).await;
    let response = post().await.unwrap();
    assert_eq!(response.version(), hyper::Version::HTTP_11);
    assert_eq!(response.into_body().collect().await.unwrap().to_bytes(), "bread");

    until("the database serves", async || shop.connect("database").await.is_ok()).await;
    let mut stream = shop.connect("database").await.unwrap();
    assert_eq!((stream.peer_address(), soon(stream.read_u8()).await.unwrap()), (sidecar.public.address, 1));
    stream.write_u8(7).await.unwrap();
    assert_eq!(soon(stream.read_u8()).await.unwrap(), 8);

    datacenter.shop_to("database", "deny").await;
    until("a denial closes the stream", async || {
        // Envoy decides on a connection when its first bytes arrive.
        let mut stream = shop.connect("database").await.unwrap();
        stream.write_u8(7).await.is_err() || stream.read_u16().await.is_err()
    })
    .await;
}

#[tokio::test]
#[ignore = "needs Envoy"]
async fn a_sidecar_may_open_a_connection_for_each_of_150_requests() {
    const REQUESTS: usize = 150;
    let datacenter = Datacenter::start().await;
    datacenter.entry("proxy-defaults", "global", json!({"Config": {"protocol": "http"}})).await;
    datacenter.entry("service-resolver", "shop", json!({"ConnectTimeout": "100s", "RequestTimeout": "100s"})).await;
    datacenter.intentions("shop", json!([{"Name": "stock", "Action": "allow"}])).await;
    let all_have_arrived = Arc::new(Barrier::new(REQUESTS));
    let waits = tower::service_fn(move |request: hyper::Request<Body>| {
        let all_have_arrived = Arc::clone(&all_have_arrived);
        async move {
            if request.uri() == "/burst" {
                all_have_arrived.wait().await;
            }
            Ok(hyper::Response::new(String::new()))
        }
    });
    let _instance = datacenter.join("shop").await.register(Server::builder().http(waits)).bind(ANY_PORT).await.unwrap();
    let upstream = ReservedPort::new();
    let upstreams = json!([{"DestinationName": "shop", "LocalBindPort": upstream.address.port()}]);
    let _sidecar = Sidecar::start(&datacenter, "stock", tonic_server(), upstreams).await;
    let status = async |path| {
        Some(response_head(TcpStream::connect(upstream.address).await.ok()?, &format!("GET {path} HTTP/1.1")).await?.0)
    };
    until("the upstream serves", async || status("/").await == Some(200)).await;
    assert_eq!(join_all([(); REQUESTS].map(|()| status("/burst"))).await, [Some(200); REQUESTS]);
}
