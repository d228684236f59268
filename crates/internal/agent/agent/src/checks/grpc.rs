//! gRPC's health protocol: the method `grpc.health.v1.Health/Check`.
use bytes::Bytes;
use http::Request;
use percent_encoding::percent_decode;
use proconsul_types::internal::{GRPC_PREFIX_BYTES, GoQuoted};
use prost::Message;
use tokio::time::Instant;

use super::probe::Secure;
use crate::{
    host::GrpcStatus,
    outbound::{
        dial::{Endpoint, Stream},
        exchange::{self, Failure, Limits, Response, before},
        proxy::connect_or_tunnel,
        tls::Alpn,
    },
};

/// Size of a response message, and of the status message that becomes the output.
const MESSAGE_BYTES_MAX: usize = 4096;

const UNKNOWN: u8 = 2;
const DEADLINE_EXCEEDED: u8 = 4;
const PERMISSION_DENIED: u8 = 7;
const UNIMPLEMENTED: u8 = 12;
const INTERNAL: u8 = 13;
const UNAVAILABLE: u8 = 14;
const UNAUTHENTICATED: u8 = 16;

#[derive(Message)]
struct HealthCheckRequest {
    #[prost(string, tag = "1")]
    service: String,
}

#[derive(Message)]
struct HealthCheckResponse {
    #[prost(int32, tag = "1")]
    status: i32,
}

/// Checks `HOST:PORT` as a whole, or one service with `HOST:PORT/SERVICE`. Returns the output of a success or of a failure.
pub(super) async fn check(target: &str, secure: Secure<'_>, deadline: Instant) -> Result<String, String> {
    let (address, service) = target.split_once('/').unwrap_or((target, ""));
    let response = call(address, service, secure, deadline).await.map_err(status_of_failure);
    let name = match response.and_then(serving_status).map_err(|status| status.to_string())? {
        1 => return Ok(format!("gRPC check {target}: success")),
        0 => "UNKNOWN".into(),
        2 => "NOT_SERVING".into(),
        3 => "SERVICE_UNKNOWN".into(),
        other => other.to_string(),
    };
    Err(format!("gRPC {target} serving status: {name}"))
}

async fn call(address: &str, service: &str, secure: Secure<'_>, deadline: Instant) -> Result<Response, Failure> {
    let connect = async {
        let dial_error = |error| format!("transport: Error while dialing: {error}");
        let endpoint = Endpoint::parse("tcp", address).map_err(dial_error)?;
        let stream = connect_or_tunnel(endpoint).await.map_err(dial_error)?;
        let Some((tls, options)) = secure else { return Ok(stream) };
        match tls.handshake(stream, endpoint.host, options, Alpn::H2).await {
            Ok(stream) => Ok(Box::new(stream) as Box<dyn Stream>),
            Err(error) => Err(format!("transport: authentication handshake failed: {error}")),
        }
    };
    let stream = before(deadline, connect).await?;
    let message = HealthCheckRequest { service: service.into() }.encode_to_vec();
    let length = u32::try_from(message.len()).unwrap_or(u32::MAX).to_be_bytes();
    let server_name = secure.map(|(_, options)| options.server_name.as_str()).filter(|name| !name.is_empty());
    let (scheme, host) =
        (if secure.is_some() { "https" } else { "http" }, if address.starts_with(':') { "localhost" } else { "" });
    let timeout_ms = deadline.saturating_duration_since(Instant::now()).as_millis().clamp(1, 99_999_999);
    let request = Request::post(format!(
        "{scheme}://{}/grpc.health.v1.Health/Check",
        server_name.unwrap_or(&format!("{host}{address}"))
    ))
    .header("content-type", "application/grpc")
    .header("user-agent", "Consul Health Check")
    .header("te", "trailers")
    .header("grpc-timeout", format!("{timeout_ms}m"))
    .body(Bytes::from([&[0], length.as_slice(), &message].concat()))
    .map_err(|error| Failure::Other(error.to_string()))?;
    exchange::http2(stream, request, Limits { deadline, kept_bytes: MESSAGE_BYTES_MAX, follows_redirects: false }).await
}

fn status_of_failure(failure: Failure) -> GrpcStatus {
    match failure {
        Failure::TimedOut => GrpcStatus::new(DEADLINE_EXCEEDED, "context deadline exceeded"),
        Failure::Other(error) => GrpcStatus::new(UNAVAILABLE, format!("connection error: desc = {}", GoQuoted(&error))),
    }
}

fn serving_status(response: Response) -> Result<i32, GrpcStatus> {
    // A response without a message has its status in the headers.
    let field = |name| response.trailers.get(name).or(response.head.headers.get(name));
    match field("grpc-status").map(|code| code.to_str().ok().and_then(|code| code.parse().ok()).unwrap_or(UNKNOWN)) {
        Some(0) => {}
        Some(code) => {
            let message = field("grpc-message").map_or(&[][..], |message| message.as_bytes());
            let message = message.get(..MESSAGE_BYTES_MAX).unwrap_or(message);
            return Err(GrpcStatus::new(code, percent_decode(message).decode_utf8_lossy()));
        }
        None => return Err(status_without_code(response)),
    }
    let is_whole = response.body.total() <= MESSAGE_BYTES_MAX;
    let body = response.body.into_bytes();
    let message = body.get(GRPC_PREFIX_BYTES..).filter(|_| is_whole && body.first() == Some(&0));
    let decoded = message.and_then(|message| HealthCheckResponse::decode(message).ok());
    decoded
        .map(|decoded| decoded.status)
        .ok_or_else(|| GrpcStatus::new(INTERNAL, "grpc: failed to unmarshal the received message"))
}

/// Maps a response that has no `grpc-status`, by the table of gRPC's specification.
fn status_without_code(response: Response) -> GrpcStatus {
    let http_status = response.head.status;
    let code = match (http_status.as_u16(), response.body_failure) {
        (200, Some(failure)) => return status_of_failure(failure),
        (200, None) => return GrpcStatus::new(INTERNAL, "server closed the stream without sending trailers"),
        (400, _) => INTERNAL,
        (401, _) => UNAUTHENTICATED,
        (403, _) => PERMISSION_DENIED,
        (404, _) => UNIMPLEMENTED,
        (429 | 502..=504, _) => UNAVAILABLE,
        _ => UNKNOWN,
    };
    let reason = http_status.canonical_reason().unwrap_or_default();
    GrpcStatus::new(
        code,
        format!("unexpected HTTP status code received from server: {} ({reason})", http_status.as_u16()),
    )
}
