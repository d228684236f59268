//! A real Envoy, from the `PATH`. Without one these tests say that they skip, or fail if `PROCONSUL_REQUIRE_ENVOY` is set.
use std::{env, io::Write, net::SocketAddr};

use proconsul_rpc::Client;
use serde_json::{Value, json};
use tonic::Code;

use crate::{
    datacenter::{Datacenter, Process, ReservedPort, until},
    service::{ANY_PORT, ProbeClient, RawCaller, grpc_caller, serve, server, tonic_server},
};

fn has_envoy() -> bool {
    let is_found = env::split_paths(&env::var_os("PATH").unwrap_or_default()).any(|dir| dir.join("envoy").is_file());
    if !is_found {
        let is_required = env::var_os("PROCONSUL_REQUIRE_ENVOY").is_some_and(|value| value != "0");
        assert!(!is_required, "no envoy on the PATH, and PROCONSUL_REQUIRE_ENVOY is set: see CONTRIBUTING.md");
        // The test harness would hide the output of `eprintln!`.
        let _closed = writeln!(std::io::stderr(), "skipped {:?}: no envoy on the PATH", std::thread::current().name());
    }
    is_found
}

struct Sidecar {
    _process: Process,
    _admin: ReservedPort,
    public: ReservedPort,
}

impl Sidecar {
    /// Registers the service `stock` at `application`, and starts its Envoy.
    async fn start(datacenter: &Datacenter, application: SocketAddr, upstreams: Value) -> Self {
        let admin = ReservedPort::new();
        let public = ReservedPort::new();
        let sidecar = json!({
            "Port": public.address.port(),
            "Proxy": {"Upstreams": upstreams},
            "Checks": [{"TTL": "1h", "Status": "passing"}],
        });
        let service = json!({"Name": "stock", "Address": "127.0.0.1", "Port": application.port(), "Connect": {"SidecarService": sidecar}});
        datacenter.put("agent/service/register", service).await;
        let mut command = datacenter.local.command();
        command.args(["connect", "envoy", "-sidecar-for=stock", "-ignore-envoy-compatibility"]);
        command.arg(format!("-admin-bind={}", admin.address)).args(["--", "--concurrency", "1", "--log-level", "warn"]);
        Self { _process: Process::start(&mut command), _admin: admin, public }
    }
}

#[tokio::test]
async fn calls_pass_a_sidecar_in_both_directions() {
    if !has_envoy() {
        return;
    }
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
        let _sidecar = Sidecar::start(&datacenter, tonic_server(), upstreams).await;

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
async fn permissions_have_the_same_effect_as_in_a_sidecar() {
    if !has_envoy() {
        return;
    }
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
    let sidecar = Sidecar::start(&datacenter, application.address(), json!([])).await;
    let native = serve(&datacenter.join("stock").await, "b").await;
    let shop = RawCaller::new(&datacenter, Some("shop")).await;
    until("the sidecar serves", async || shop.status(sidecar.public.address, "GET /open", &[]).await == Some(200))
        .await;
    for (request, headers) in requests {
        let expected = shop.status(sidecar.public.address, &request, headers).await.unwrap();
        assert_eq!(shop.status(native.address(), &request, headers).await, Some(expected), "{request} {headers:?}");
    }
}
