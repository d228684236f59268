//! Fallbacks, layers that change or forward a call, and gRPC-Web.
use axum::{Router, routing::any};
use futures_util::stream;
use proconsul_rpc::{BoxError, CallError, GrpcServerSettings, Incoming, Method, Server, ServerBuilder};
use tonic::{
    Code, Request, Status,
    body::Body,
    service::{InterceptorLayer, LayerExt, Routes},
};
use tonic_health::pb::{HealthCheckRequest, health_client::HealthClient};
use tonic_web::GrpcWebLayer;
use tower::{Layer, layer::layer_fn, service_fn, util::MapRequestLayer};

use super::fixture::*;
use crate::interop::call_path;

const SAY: &str = "POST /echo.Echo/Say";
const WEB: &str = "content-type: application/grpc-web+proto\r\n";

fn check_token(request: Request<()>) -> Result<Request<()>, Status> {
    if request.metadata().contains_key("token") { Ok(request) } else { Err(Status::unauthenticated("no token")) }
}

fn pages() -> Router {
    Router::new().route("/ready", any(async || "yes"))
}

#[tokio::test(start_paused = true)]
async fn grpc_web_over_http1_passes_the_token_check_wherever_its_service_is() {
    type Build = fn(ServerBuilder, EchoServer<Handlers>) -> ServerBuilder;
    let builds: [Build; 7] = [
        |builder, service| builder.grpc_layer(GrpcWebLayer::new()).grpc(service),
        |builder, service| builder.grpc_layer(GrpcWebLayer::new()).grpc(service).http(pages()),
        |builder, service| builder.grpc(GrpcWebLayer::new().named_layer(service)),
        |builder, service| builder.grpc(GrpcWebLayer::new().named_layer(service)).http(pages()),
        |builder, service| builder.grpc(service.clone()).http(GrpcWebLayer::new().layer(service)),
        |builder, service| builder.http(GrpcWebLayer::new().layer(service)),
        |builder, service| builder.grpc_layer(GrpcWebLayer::new()).http(GrpcWebLayer::new().layer(service)),
    ];
    for (number, build) in builds.into_iter().enumerate() {
        let (service, count) = counting();
        let piped =
            Piped::start(build(Server::builder(), service).grpc_layer(InterceptorLayer::new(check_token))).await;
        let refused = piped.http1(SAY, WEB, &framed(&sized(0))).await;
        assert!(refused.contains("grpc-status: 16") && *count.borrow() == 0, "{number}: {refused}");
        let served = piped.http1(SAY, &format!("{WEB}token: 1\r\n"), &framed(&sized(0))).await;
        assert!(served.contains("served") && served.contains("grpc-status:0"), "{number}: {served}");
    }
}

/// A generated server looks only at the path.
#[tokio::test(start_paused = true)]
async fn no_content_type_leads_to_a_routers_grpc_service_past_the_layers() {
    let (service, count) = counting();
    let router = Routes::new(service).into_axum_router().merge(pages());
    let piped = Piped::start(Server::builder().http(router).grpc_layer(InterceptorLayer::new(check_token))).await;
    let mut client = Http2::over(piped.pipe(1 << 16)).await;
    for content_type in ["text/plain", "application/grpc", "application/grpc-web", "APPLICATION/GRPC-WEB"] {
        for method in ["POST", "GET", "OPTIONS"] {
            let headers = format!("content-type: {content_type}\r\ngrpc-encoding: identity\r\n");
            piped.http1(&format!("{method} /echo.Echo/Say"), &headers, &framed(&sized(0))).await;
            let request = http::Request::builder().method(method).uri("http://echo/echo.Echo/Say");
            client.send(request.header("content-type", content_type), framed(&sized(0))).await;
            assert_eq!(*count.borrow(), 0, "{method} {content_type}");
        }
    }
    assert!(piped.http1("GET /ready", "token: 1\r\n", b"").await.ends_with("yes"));
}

#[tokio::test(start_paused = true)]
async fn a_router_serves_its_grpc_services_and_a_page_is_no_response_to_a_call() {
    let router = Routes::new(echo()).into_axum_router().merge(pages());
    let (_server, channel) = in_memory(Server::builder().http(router)).await;
    assert_eq!(say(channel, "hello").await.unwrap(), "hello");
    for router in [pages(), pages().fallback(async || "a page")] {
        let (_server, channel) = in_memory(Server::builder().http(router)).await;
        assert_eq!(say(channel, "").await.unwrap_err().code(), Code::Unimplemented);
    }
}

#[tokio::test(start_paused = true)]
async fn routes_bring_their_own_health_service_and_pages_behind_the_layers() {
    let (reporter, health) = tonic_health::server::health_reporter();
    reporter.set_service_status("", tonic_health::ServingStatus::NotServing).await;
    let routes = || Routes::from(Routes::new(echo()).add_service(health.clone()).into_axum_router().merge(pages()));
    let piped = Piped::start(Server::builder().grpc_routes(routes())).await;
    let channel = piped.channel().await;
    assert_eq!(say(channel.clone(), "hello").await.unwrap(), "hello");
    let checked = HealthClient::new(channel).check(HealthCheckRequest::default()).await.unwrap();
    assert_eq!(checked.get_ref().status().as_str_name(), "NOT_SERVING");
    assert!(piped.http1("GET /ready", "", b"").await.ends_with("yes"));

    let piped =
        Piped::start(Server::builder().grpc_routes(routes()).grpc_layer(InterceptorLayer::new(check_token))).await;
    assert_eq!(say(piped.channel().await, "").await.unwrap_err().code(), Code::Unauthenticated);
    assert!(piped.http1("GET /ready", "", b"").await.contains("grpc-status: 16"));
}

#[tokio::test(start_paused = true)]
async fn a_fallback_gets_the_calls_of_unknown_services_only() {
    let fallback =
        service_fn(
            async |request: http::Request<Body>| Ok(Status::not_found(request.uri().path()).into_http::<Body>()),
        );
    let (_server, channel) = in_memory(builder().grpc_fallback(fallback)).await;
    assert_eq!(call_path(channel.clone(), "/other.Service/Get").await.unwrap_err().message(), "/other.Service/Get");
    assert_eq!(call_path(channel.clone(), "/echo.Echo/Missing").await.unwrap_err().code(), Code::Unimplemented);
    HealthClient::new(channel).check(HealthCheckRequest::default()).await.unwrap();
}

#[tokio::test]
async fn a_layer_can_strip_a_path_prefix_but_reaches_no_service_of_the_other_listener() {
    let strip = MapRequestLayer::new(|mut request: http::Request<Body>| {
        *request.uri_mut() = request.uri().path().trim_start_matches("/api").parse().unwrap();
        request
    });
    let builder = builder().grpc_layer(strip).external_listener(ANY_PORT);
    let server = builder.bind(ANY_PORT).await.unwrap();
    for (address, code) in [(server.address(), Code::Ok), (server.external_address().unwrap(), Code::Unimplemented)] {
        let channel = tonic::transport::Endpoint::from_shared(format!("http://{address}")).unwrap().connect_lazy();
        let reply = EchoClient::with_origin(channel, "http://echo/api".parse().unwrap()).say(sized(0)).await;
        assert_eq!(reply.map_or_else(|status| status.code(), |_| Code::Ok), code);
    }
}

#[tokio::test(start_paused = true)]
async fn the_error_of_a_layer_that_has_forwarded_the_call_is_no_refusal() {
    let leader = Piped::start(builder()).await;
    let to_leader = leader.channel().await;
    let forward = layer_fn(move |_local| to_leader.clone());
    let follower = builder().grpc_layer(tower::timeout::TimeoutLayer::new(SECOND)).grpc_layer(forward);
    let (_follower, channel) = in_memory(follower).await;
    assert_eq!(say(channel.clone(), "hello").await.unwrap(), "hello");
    let without_message = EchoClient::new(channel.clone()).join(stream::empty()).await.unwrap_err();
    let (failed, late) = (say(channel.clone(), "corrupt").await.unwrap_err(), say(channel, "hang").await.unwrap_err());
    for status in [without_message, failed, late] {
        let error = CallError::from(status);
        assert!(error.may_have_run(), "{error:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_layer_of_both_systems_that_may_have_forwarded_the_call_does_not_refuse_it() {
    let leader =
        builder().service(Method::once("Shop.Order", async |_, _: u8| Err::<(), _>("written, and failed".into())));
    let leader = leader.in_memory().await.unwrap();
    let to_leader = leader.client().await.unwrap();
    let forward = layer_fn(move |_local| {
        let to_leader = to_leader.clone();
        service_fn(move |call: Incoming| {
            let to_leader = to_leader.clone();
            async move {
                Err::<proconsul_rpc::Response, BoxError>(match call.context().method() {
                    "Shop.Order" => {
                        let argument: u8 = call.argument().unwrap();
                        to_leader.call::<()>("Shop.Order", &argument).await.unwrap_err().to_string().into()
                    }
                    "Shop.Reorder" => to_leader.call::<()>("Shop.Order", &1).await.unwrap_err().into(),
                    "Shop.Missing" => to_leader.call::<()>("Shop.Missing", &1).await.unwrap_err().into(),
                    "/echo.Echo/Say" => say(to_leader.channel(), "corrupt").await.unwrap_err().into(),
                    "Shop.Vault" => Status::from_error(std::io::Error::other("no key file").into()).into(),
                    _ => Status::unauthenticated("no token").into(),
                })
            }
        })
    });
    let methods = [
        ("Shop.Order", true),
        ("Shop.Reorder", true),
        ("Shop.Missing", false),
        ("Shop.Secret", false),
        ("Shop.Vault", false),
    ];
    let with_method = |builder: ServerBuilder, (name, _)| builder.service(Method::once(name, async |_, _: u8| Ok(())));
    let follower = methods.into_iter().fold(builder(), with_method).layer(forward).in_memory().await.unwrap();
    let client = follower.client().await.unwrap();
    for (method, may_have_run) in methods {
        assert_eq!(client.call::<()>(method, &1).await.unwrap_err().may_have_run(), may_have_run, "{method}");
    }
    assert!(CallError::from(say(client.channel(), "").await.unwrap_err()).may_have_run());
}

#[tokio::test(start_paused = true)]
async fn a_layer_may_respond_at_once_and_pass_the_call_on_later() {
    for code in [Code::Ok, Code::Unavailable] {
        let later = layer_fn(move |next: proconsul_rpc::GrpcRoutes| {
            service_fn(move |request: http::Request<Body>| {
                let next = next.clone();
                tokio::spawn(async move {
                    tokio::time::sleep(SECOND).await;
                    tower::ServiceExt::oneshot(next, request).await
                });
                std::future::ready(Ok::<_, BoxError>(Status::new(code, "queued").into_http::<Body>()))
            })
        });
        let (service, count) = counting();
        let (_server, channel) = in_memory(Server::builder().grpc(service).grpc_layer(later)).await;
        assert!(CallError::from(say(channel, "").await.unwrap_err()).may_have_run());
        tokio::time::sleep(2 * SECOND).await;
        assert_eq!(*count.borrow(), 1, "{code:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn grpc_web_text_is_measured_after_decoding() {
    // The prefix 00 00 00 17 74, the field's head 0a f1 2e, and 6,001 zeros.
    let text = format!("AAAAF3QK8S4A{}", "A".repeat(8000));
    for (bytes_max, is_served) in [(6004, true), (6000, false)] {
        let settings = GrpcServerSettings::default().max_request_message_size(bytes_max);
        let (service, count) = counting();
        let piped =
            Piped::start(Server::builder().grpc(service).grpc_layer(GrpcWebLayer::new()).grpc_settings(settings)).await;
        piped.http1(SAY, "content-type: application/grpc-web-text\r\n", text.as_bytes()).await;
        let request =
            http::Request::post("http://echo/echo.Echo/Say").header("content-type", "application/grpc-web-text");
        Http2::over(piped.pipe(1 << 16)).await.send(request, text.clone().into()).await;
        piped.http1(SAY, WEB, &framed(&sized(6001))).await;
        assert_eq!(*count.borrow(), if is_served { 3 } else { 0 }, "{bytes_max}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_browsers_preflight_is_answered_by_the_router_or_by_a_layer() {
    const ALLOWS: [(&str, &str); 1] = [("access-control-allow-origin", "*")];
    let cors = layer_fn(|_next| {
        service_fn(async |_: http::Request<Body>| {
            http::Response::builder().header(ALLOWS[0].0, "*").body(Body::empty())
        })
    });
    let in_router =
        builder().http(Router::new().fallback(async || ALLOWS)).grpc_layer(InterceptorLayer::new(check_token));
    for builder in [in_router, builder().http(pages()).grpc_layer(cors), builder().grpc_layer(cors)] {
        let piped = Piped::start(builder).await;
        for line in ["OPTIONS /echo.Echo/Say", "OPTIONS /api/echo.Echo/Say"] {
            let response = piped.http1(line, "access-control-request-headers: content-type,x-grpc-web\r\n", b"").await;
            assert!(response.contains(ALLOWS[0].0), "{response}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn plain_http_may_begin_with_any_method() {
    let piped = Piped::start(builder().http(pages())).await;
    for method in ["PROPFIND", "M-SEARCH", "PRINT", "P", "purge"] {
        assert!(piped.http1(&format!("{method} /ready"), "", b"").await.ends_with("yes"), "{method}");
    }
}

#[tokio::test(start_paused = true)]
async fn health_lists_the_services_and_reflection_can_be_turned_off() {
    #[derive(prost::Message)]
    struct Listed {
        #[prost(btree_map = "string, message", tag = 1)]
        statuses: std::collections::BTreeMap<String, tonic_health::pb::HealthCheckResponse>,
    }
    let (server, channel) = in_memory(builder().without_reflection()).await;
    server.health().set_service_status("echo.Echo", tonic_health::ServingStatus::NotServing).await;
    let mut client = tonic::client::Grpc::new(channel.clone());
    client.ready().await.unwrap();
    let path = "/grpc.health.v1.Health/List".parse().unwrap();
    let listed = client.unary(Request::new(()), path, tonic_prost::ProstCodec::<(), Listed>::default()).await.unwrap();
    let statuses =
        listed.get_ref().statuses.iter().map(|(name, health)| (name.as_str(), health.status().as_str_name()));
    assert_eq!(Vec::from_iter(statuses), [("", "SERVING"), ("echo.Echo", "NOT_SERVING")]);
    for version in ["v1", "v1alpha"] {
        let path = format!("/grpc.reflection.{version}.ServerReflection/ServerReflectionInfo");
        assert_eq!(call_path(channel.clone(), path.leak()).await.unwrap_err().code(), Code::Unimplemented);
    }
}
