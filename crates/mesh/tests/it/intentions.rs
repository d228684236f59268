//! Intentions hold on every way into a server.
use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use futures_util::stream;
use proconsul_mesh::Instance;
use proconsul_rpc::{
    CallError, CallOptions, Certificates, Client, Denied, TestCa,
    guard::{CallHead, Guard},
    internal::SCHEMA_METHOD,
};
use serde_json::{Value, json};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    sync::watch,
};
use tonic::{Code, Status, body::Body};
use tonic_health::pb::{HealthCheckRequest, health_client::HealthClient};
use tonic_reflection::pb::v1::server_reflection_client::ServerReflectionClient;
use tower::ServiceExt;

use crate::{
    datacenter::{Datacenter, PATIENCE, exchange, is_scenario, response_head, soon, until},
    service::{ANY_PORT, Echo, OWN_BYTE, OpenStreams, ProbeClient, RawCaller, grpc_caller, serve, server},
};

/// Returns false for a denial, and panics at any other error.
fn netrpc_passes<T>(result: Result<T, CallError>) -> bool {
    result
        .inspect_err(|error| {
            assert!(!error.may_have_run() && error.to_string().contains("permission denied"), "{error}")
        })
        .is_ok()
}

fn grpc_passes<T>(result: Result<T, Status>) -> bool {
    result.inspect_err(|status| assert_eq!(status.code(), Code::PermissionDenied, "{status}")).is_ok()
}

async fn becomes(client: &Client, is_allowed: bool) {
    until("the intention takes effect", async || netrpc_passes(ProbeClient::new(client).label().await) == is_allowed)
        .await;
}

/// Tries each way into the server.
async fn every_way(instance: &Instance, client: &Client, raw: &RawCaller, is_allowed: bool) {
    let probe = ProbeClient::new(client);
    let external = Client::builder().servers(instance.server().external_address());
    let external = external.tls(Certificates::rustls_client(raw.0.clone())).build().await.unwrap();
    let mut own = raw.connect(instance.address()).await.unwrap();
    own.write_all(&[OWN_BYTE, 1]).await.unwrap();
    let page = client.channel().oneshot(hyper::Request::get("/page").body(Body::empty()).unwrap()).await.unwrap();
    let mut reflection = ServerReflectionClient::new(client.channel());
    for (way, has_passed) in [
        ("net/rpc", netrpc_passes(probe.label().await)),
        ("a stream", netrpc_passes(probe.echo(proconsul_rpc::Streaming::of([])).await)),
        ("a watch", netrpc_passes(probe.value().changed().await)),
        ("the schema", netrpc_passes(client.call::<String>(SCHEMA_METHOD, &json!({})).await)),
        ("gRPC", grpc_passes(grpc_caller(client).await)),
        ("the external listener", grpc_passes(grpc_caller(&external).await)),
        ("health", grpc_passes(HealthClient::new(client.channel()).check(HealthCheckRequest::default()).await)),
        ("reflection", grpc_passes(reflection.server_reflection_info(stream::empty()).await)),
        ("HTTP/1", raw.status(instance.address(), "GET /page", &[]).await.unwrap() != 403),
        ("a public path", raw.status(instance.address(), "GET /public", &[]).await.unwrap() != 403),
        ("HTTP/2", page.status() != 403),
        ("an own protocol", soon(own.read_u8()).await.is_ok()),
    ] {
        assert_eq!(has_passed, is_allowed, "{way}");
    }
}

#[tokio::test]
async fn every_way_in_needs_an_intention_and_a_denial_ends_what_is_open() {
    let datacenter = Datacenter::start().await;
    let server = server("a").external_grpc(Echo).external_listener(ANY_PORT);
    let instance = datacenter.join("billing").await.register(server).bind(ANY_PORT).await.unwrap();
    let client = datacenter.join("shop").await.client("billing").await.unwrap();
    let raw = RawCaller::new(&datacenter, Some("shop")).await;
    soon(every_way(&instance, &client, &raw, false)).await;

    datacenter.shop_to("billing", "allow").await;
    becomes(&client, true).await;
    soon(every_way(&instance, &client, &raw, true)).await;
    assert_eq!(ProbeClient::new(&client).caller().await.unwrap().unwrap(), "shop");
    assert_eq!(grpc_caller(&client).await.unwrap(), "shop");
    assert_eq!(raw.status(instance.address(), "PROPFIND /", &[]).await, Some(200));
    let upgrade = ["Connection: upgrade", "Upgrade: websocket"];
    assert_eq!(raw.status(instance.address(), "GET /", &upgrade).await, Some(200));

    let mut streams = OpenStreams::open(&client).await;
    let mut health =
        HealthClient::new(client.channel()).watch(HealthCheckRequest::default()).await.unwrap().into_inner();
    health.message().await.unwrap();
    let mut values = ProbeClient::new(&client).value();
    values.changed().await.unwrap();
    let waiting = tokio::spawn(async move { values.changed().await });
    let mut own = raw.connect(instance.address()).await.unwrap();
    own.write_all(&[OWN_BYTE, 1]).await.unwrap();
    own.read_u8().await.unwrap();
    let mut download = raw.connect(instance.address()).await.unwrap();
    download.write_all(b"POST / HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n1\r\na\r\n").await.unwrap();
    download.read_u8().await.unwrap();

    datacenter.shop_to("billing", "deny").await;
    let written = Instant::now();
    assert!(!grpc_passes(soon(streams.grpc.message()).await));
    assert!(!grpc_passes(soon(health.message()).await));
    assert!(soon(streams.netrpc.message()).await.unwrap_err().to_string().contains("an intention denies it"));
    soon(own.read_u8()).await.unwrap_err();
    let mut rest = Vec::new();
    let _cut_off = soon(download.read_to_end(&mut rest)).await;
    assert!(!rest.ends_with(b"\r\n0\r\n\r\n"), "the response looks complete");
    assert!(!netrpc_passes(soon(waiting).await.unwrap()));
    println!("the denial has ended all open calls after {:?}", written.elapsed());
    assert!(!is_scenario() || written.elapsed() < Duration::from_secs(1));
    soon(every_way(&instance, &client, &raw, false)).await;
}

#[tokio::test]
async fn at_an_agent_without_a_default_the_servers_default_holds() {
    let mut datacenter = Datacenter::of(json!({}), true).await;
    datacenter.local.kill();
    datacenter.local.config["acl"].as_object_mut().unwrap().remove("default_policy");
    datacenter.local.start().await;
    let instance = serve(&datacenter.join("billing").await, "a").await;
    let stranger = RawCaller::new(&datacenter, Some("stranger")).await;
    assert_eq!(stranger.status(instance.address(), "GET /", &[]).await, Some(403));
}

#[tokio::test]
async fn permissions_select_calls_and_end_only_the_streams_that_they_deny() {
    let datacenter = Datacenter::with(json!({"default_intention_policy": "allow"})).await;
    datacenter.protocol("billing", "grpc").await;
    let instance = serve(&datacenter.join("billing").await, "a").await;
    let client = datacenter.join("shop").await.client("billing").await.unwrap();
    let mut streams = OpenStreams::open(&client).await;

    let conditions = [
        json!({"PathExact": "/Probe/Label"}),
        json!({"PathRegex": "/test.Echo/O.*"}),
        json!({"PathPrefix": "/admin/"}),
        json!({"Header": [{"Name": "Role", "Exact": "guest"}]}),
    ];
    let permissions = conditions.map(|http| json!({"Action": "deny", "HTTP": http}));
    // The wildcard must not be taken for the default policy.
    let sources = json!([{"Name": "shop", "Permissions": permissions}, {"Name": "*", "Action": "deny"}]);
    datacenter.intentions("billing", sources).await;
    becomes(&client, false).await;
    streams.echo(2).await;
    assert!(!grpc_passes(grpc_caller(&client).await));
    assert!(netrpc_passes(ProbeClient::new(&client).caller().await));
    let guest = client.with_options(CallOptions::new().metadata("role", "guest"));
    assert!(!netrpc_passes(ProbeClient::new(&guest).caller().await));

    let raw = RawCaller::new(&datacenter, Some("shop")).await;
    assert_eq!(raw.status(instance.address(), "GET /page?next=//admin/", &[]).await, Some(200));
    for path in
        ["/admin/a?b", "//admin/a", "/a/../admin/a", "/%61dmin/a", "/admin%2Fa", "/admin;b/a", "http://a/admin/a"]
    {
        assert_eq!(raw.status(instance.address(), &format!("GET {path}"), &[]).await, Some(403), "{path}");
    }
}

#[tokio::test]
async fn what_cannot_be_identified_or_evaluated_is_denied_although_the_default_allows() {
    let datacenter = Datacenter::with(json!({"default_intention_policy": "allow"})).await;
    let token = datacenter.token("billing").await;
    let billing = datacenter.agent(&token).join("billing").await.unwrap();
    let instance = serve(&billing, "a").await;
    // A fixed address, as the instance turns critical while it denies every call.
    let shop = Certificates::rustls_client(RawCaller::new(&datacenter, Some("shop")).await.0);
    let at_instance = || Client::builder().servers([instance.address()]).hold(Duration::ZERO);
    let client = at_instance().tls(shop).build().await.unwrap();
    becomes(&client, true).await;

    let anonymous = Certificates::rustls_client(RawCaller::new(&datacenter, None).await.0);
    for stranger in [at_instance(), at_instance().tls(anonymous), Client::builder().in_memory(instance.server())] {
        let stranger = stranger.build().await.unwrap();
        ProbeClient::new(&stranger).label().await.unwrap_err();
        grpc_caller(&stranger).await.unwrap_err();
    }
    let in_clear = exchange(TcpStream::connect(instance.address()).await.unwrap(), "GET / HTTP/1.1", "").await;
    assert!(!matches!(in_clear, Some((200, _))));

    let target =
        json!({"Config": {"GrpcService": {"Target": {"URI": instance.address()}}}, "ProxyType": "connect-proxy"});
    let authorization =
        |is_required: bool| json!({"Name": "builtin/ext-authz", "Required": is_required, "Arguments": target});
    let script = json!({"ProxyType": "connect-proxy", "Listener": "inbound", "Script": "dofile('gate.lua')"});
    for (kind, name, extension) in [
        ("service-defaults", "billing", authorization(false)),
        ("proxy-defaults", "global", authorization(true)),
        ("service-defaults", "billing", json!({"Name": "builtin/lua", "Arguments": script})),
    ] {
        datacenter.put("config", json!({"Kind": kind, "Name": name, "EnvoyExtensions": [extension]})).await;
        becomes(&client, false).await;
        datacenter.lists("billing", &["critical"]).await;
        datacenter.api("DELETE", &format!("config/{kind}/{name}"), Value::Null).await;
        becomes(&client, true).await;
    }

    datacenter.protocol("billing", "grpc").await;
    let keys = json!({"Local": {"JWKS": "eyJrZXlzIjpbXX0="}});
    datacenter.put("config", json!({"Kind": "jwt-provider", "Name": "sso", "JSONWebKeySet": keys})).await;
    let jwt = json!({"Providers": [{"Name": "sso"}]});
    let permission = json!({"Action": "allow", "HTTP": {"PathPrefix": "/"}, "JWT": jwt});
    for (source, jwt) in [
        (json!({"Name": "shop", "Action": "allow"}), jwt),
        (json!({"Name": "shop", "Permissions": [permission]}), Value::Null),
    ] {
        datacenter
            .put("config", json!({"Kind": "service-intentions", "Name": "billing", "Sources": [source], "JWT": jwt}))
            .await;
        becomes(&client, false).await;
        datacenter.shop_to("billing", "allow").await;
        becomes(&client, true).await;
    }

    // A server that can no longer learn of denials must not go on allowing.
    datacenter.delete_token(&token).await;
    until("no call is served", async || ProbeClient::new(&client).label().await.is_err()).await;
}

#[tokio::test]
async fn a_caller_cannot_claim_an_identity_in_a_header() {
    let datacenter = Datacenter::start().await;
    datacenter.protocol("billing", "http").await;
    let only_dc2 = json!({"Name": "X-Forwarded-Client-Cert", "Suffix": "/dc/dc2/svc/shop"});
    let permissions = [json!({"PathExact": "/open"}), json!({"Header": [only_dc2]})];
    let permissions = permissions.map(|http| json!({"Action": "allow", "HTTP": http}));
    datacenter.intentions("billing", json!([{"Name": "shop", "Permissions": permissions}])).await;
    let instance = serve(&datacenter.join("billing").await, "a").await;
    let shop = RawCaller::new(&datacenter, Some("shop")).await;

    let forged = "x-forwarded-client-cert: URI=spiffe://any.consul/ns/default/dc/dc2/svc/shop";
    assert_eq!(shop.status(instance.address(), "GET /", &[forged]).await, Some(403));
    let io = shop.connect(instance.address()).await.unwrap();
    let (status, head) = response_head(io, &format!("GET /open HTTP/1.1\r\n{forged}")).await.unwrap();
    assert!(status == 200 && !head.contains("claimed"), "{head}");
}

#[tokio::test]
async fn a_denial_in_a_restored_snapshot_is_enforced_before_the_blocking_query_ends() {
    let datacenter = Datacenter::start().await;
    datacenter.shop_to("billing", "deny").await;
    let folder = tempfile::TempDir::new().unwrap();
    let snapshot = async |action: &str| {
        let mut command = datacenter.local.command();
        command.args(["snapshot", action]).arg(folder.path().join("snapshot"));
        let output = tokio::process::Command::from(command).output().await.unwrap();
        assert!(output.status.success(), "{output:?}");
    };
    let instance = serve(&datacenter.join("billing").await, "a").await;
    let shop = RawCaller::new(&datacenter, Some("shop")).await;
    snapshot("save").await;
    // A blocking query waits for 60 s. If each denial waited for its end, the rounds would count as a hang.
    soon(async {
        for _ in 0..=PATIENCE.as_secs() / 60 {
            datacenter.shop_to("billing", "allow").await;
            until("shop is allowed", async || shop.status(instance.address(), "GET /", &[]).await == Some(200)).await;
            snapshot("restore").await;
            until("shop is denied", async || shop.status(instance.address(), "GET /", &[]).await == Some(403)).await;
        }
    })
    .await;
}

/// A guard that has its own name for callers, and admits them while its value is true.
struct Switch(watch::Sender<bool>, watch::Sender<()>);

impl Switch {
    fn set(&self, is_open: bool) {
        self.0.send_replace(is_open);
        self.1.send_replace(());
    }
}

impl Guard for Switch {
    fn identify(&self, _: &[u8]) -> Option<String> {
        Some("a visitor".into())
    }

    fn check(&self, caller: &str, _: Option<&dyn CallHead>) -> Result<(), Denied> {
        if caller == "a visitor" && *self.0.borrow() { Ok(()) } else { Err(Denied::new("it is switched off")) }
    }

    fn changes(&self) -> watch::Receiver<()> {
        self.1.subscribe()
    }
}

#[tokio::test]
async fn a_call_needs_both_the_intentions_and_the_servers_own_guard() {
    let datacenter = Datacenter::start().await;
    datacenter.shop_to("billing", "allow").await;
    let switch = Arc::new(Switch(watch::Sender::new(false), watch::Sender::new(())));
    let server = server("a").external_grpc(Echo).external_listener(ANY_PORT).guard(switch.clone());
    let instance = datacenter.join("billing").await.register(server).bind(ANY_PORT).await.unwrap();
    let client = datacenter.join("shop").await.client("billing").await.unwrap();
    let raw = RawCaller::new(&datacenter, Some("shop")).await;
    soon(every_way(&instance, &client, &raw, false)).await;

    switch.set(true);
    soon(every_way(&instance, &client, &raw, true)).await;
    assert_eq!(grpc_caller(&client).await.unwrap(), "shop");
    let mut streams = OpenStreams::open(&client).await;
    switch.set(false);
    assert!(!grpc_passes(soon(streams.grpc.message()).await));
    assert!(soon(streams.netrpc.message()).await.unwrap_err().to_string().contains("it is switched off"));

    switch.set(true);
    let mut streams = OpenStreams::open(&client).await;
    datacenter.shop_to("billing", "deny").await;
    assert!(!grpc_passes(soon(streams.grpc.message()).await));
    soon(every_way(&instance, &client, &raw, false)).await;
}

#[tokio::test]
async fn the_mesh_rejects_a_builder_with_certificates_of_its_own() {
    let datacenter = Datacenter::start().await;
    let (mesh, ca) = (datacenter.join("billing").await, TestCa::new().unwrap());
    let of_server = mesh.register(server("a").tls(ca.server().unwrap())).bind(ANY_PORT).await.unwrap_err();
    let of_client = mesh.client("shop").configure(|client| client.tls(ca.client("a").unwrap())).await.unwrap_err();
    for error in [of_server, of_client] {
        assert!(error.to_string().contains("remove `tls`"), "{error}");
    }
}
