use http::Request;
use hyper::client::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};
use proconsul_layers::{LimitMode, RequestRates};
use tonic::{Code, Status, body::Body};

use super::*;
use crate::{Connection, Reach};

/// External surface of a server that leads, or does not, and lets no call through that is counted.
fn shut(leads: bool) -> Surface {
    let rates = RequestRates { mode: LimitMode::Enforcing, read_rate: 0.0, write_rate: 0.0 };
    let limits = Arc::new(RequestLimits::new(rates, move || leads));
    let (_, health) = Health::new();
    let services = Services::new((*crate::test_server::context()).clone(), Features::default());
    Surface::new(External, Arc::default(), limits)
        .with(AclServiceServer::new(Acl { services: Arc::clone(&services), others: None, cluster: None }))
        .with(ConnectCaServiceServer::new(ConnectCa::new(&services, &Arc::default())))
        .with(health)
}

/// Calls a method over a connection. `None`: the status is not in the headers, so the call is not refused.
async fn status(surface: Surface, path: &str) -> Option<Status> {
    let (here, there) = tokio::io::duplex(16 * 1024);
    let connection = Connection::new(([127, 0, 0, 1], 1).into(), Reach::All);
    tokio::spawn(connection.run(Arc::new(surface), there, || true));
    let (mut client, io) = http2::handshake(TokioExecutor::new(), TokioIo::new(here)).await.expect("a connection");
    tokio::spawn(io);
    let request = Request::post(format!("http://server{path}")).header("content-type", "application/grpc");
    let response = client.send_request(request.body(Body::empty()).expect("a request")).await.expect("a response");
    Status::from_header_map(response.headers())
}

#[tokio::test]
async fn a_call_beyond_the_rates_has_consuls_code_and_words() {
    let elsewhere = "rate limit exceeded, try again later or against a different server";
    let later = "rate limit exceeded for operation that can only be performed by the leader, try again later";
    for (leads, path, code, text) in [
        (true, "/hashicorp.consul.acl.ACLService/Login", Code::Unavailable, later),
        (false, "/hashicorp.consul.acl.ACLService/Login", Code::ResourceExhausted, elsewhere),
        (true, "/hashicorp.consul.connectca.ConnectCAService/Sign", Code::Unavailable, later),
        (true, "/hashicorp.consul.connectca.ConnectCAService/WatchRoots", Code::ResourceExhausted, elsewhere),
        (true, "/hashicorp.consul.acl.ACLService/Nothing", Code::Unimplemented, ""),
    ] {
        let status = status(shut(leads), path).await.expect("it is refused");
        assert_eq!(status.code(), code, "{path}: {status}");
        assert!(text.is_empty() || status.message() == text, "{path}: {status}");
    }
    let ours = status(shut(true), "/grpc.health.v1.Health/Check").await;
    assert!(ours.is_none_or(|status| status.code() != Code::ResourceExhausted), "what is not Consul's is not counted");
}
