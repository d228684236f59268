//! Unary gRPC calls over an in-memory HTTP/2 connection, so that they pass the same layers as a call on a port.
use std::net::SocketAddr;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use http::{HeaderMap, HeaderValue, Request, header};
use percent_encoding::percent_decode;
use proconsul_agent::host::{GrpcReply, GrpcRequest, GrpcStatus};
use proconsul_server::LocalServer;
use proconsul_types::GRPC_PREFIX_BYTES;
use tokio::io::{DuplexStream, duplex};

/// Bytes that the connection buffers in each direction.
const BUFFER_BYTES: usize = 64 * 1024;

/// Beginning of the paths of the methods that only the server port has.
const INTERNAL: &str = "/hashicorp.consul.internal.";

const UNKNOWN: u8 = 2;
const UNAVAILABLE: u8 = 14;

/// Makes one call on a separate connection. Both ends run in this future, so dropping it closes the connection.
pub(super) async fn call(
    server: &LocalServer,
    peer: SocketAddr,
    request: GrpcRequest,
) -> Result<GrpcReply, GrpcStatus> {
    let (near, far) = duplex(BUFFER_BYTES);
    let serving = async {
        server.serve_grpc(far, peer, request.path.starts_with(INTERNAL)).await;
        // The client end still reads what was sent, and then finds the connection closed.
        std::future::pending().await
    };
    tokio::select! {
        outcome = Box::pin(exchange(near, &request)) => outcome,
        never = Box::pin(serving) => never,
    }
}

async fn exchange(io: DuplexStream, call: &GrpcRequest) -> Result<GrpcReply, GrpcStatus> {
    let (client, connection) = h2::client::handshake(io).await.map_err(unavailable)?;
    let mut request = Request::post(format!("http://localhost{}", call.path)).body(()).map_err(unavailable)?;
    *request.headers_mut() = call.metadata.clone();
    request.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
    request.headers_mut().insert(header::TE, HeaderValue::from_static("trailers"));
    let mut message = BytesMut::with_capacity(GRPC_PREFIX_BYTES + call.message.len());
    message.put_u8(0);
    message.put_u32(u32::try_from(call.message.len()).map_err(unavailable)?);
    message.put_slice(&call.message);
    let driving = async {
        let _the_stream_reports_it = connection.await;
        std::future::pending().await
    };
    let (metadata, body) = tokio::select! {
        response = send(client, request, message.freeze()) => response.map_err(unavailable)?,
        never = driving => never,
    };
    reply(metadata, body)
}

/// Sends a request, and returns the headers and trailers of the response, and its body.
async fn send(
    client: h2::client::SendRequest<Bytes>,
    request: Request<()>,
    message: Bytes,
) -> Result<(HeaderMap, Bytes), h2::Error> {
    let mut client = client.ready().await?;
    let (response, mut stream) = client.send_request(request, false)?;
    stream.send_data(message, true)?;
    let (head, mut stream) = response.await?.into_parts();
    let (mut metadata, mut body) = (head.headers, BytesMut::new());
    // A refusal is complete with its headers. The server may reset the stream after it, if it has not read the whole request.
    if !metadata.contains_key("grpc-status") {
        while let Some(data) = stream.data().await.transpose()? {
            stream.flow_control().release_capacity(data.len())?;
            body.put_slice(&data);
        }
        metadata.extend(stream.trailers().await?.unwrap_or_default());
    }
    Ok((metadata, body.freeze()))
}

fn reply(mut metadata: HeaderMap, mut body: Bytes) -> Result<GrpcReply, GrpcStatus> {
    let code = metadata.remove("grpc-status").and_then(|code| code.to_str().ok()?.parse().ok()).unwrap_or(UNKNOWN);
    if code != 0 {
        let message = metadata.get("grpc-message").map(HeaderValue::as_bytes).unwrap_or_default();
        return Err(GrpcStatus::new(code, percent_decode(message).decode_utf8_lossy()));
    }
    body.advance(GRPC_PREFIX_BYTES.min(body.len()));
    Ok(GrpcReply::new(metadata, body))
}

fn unavailable(error: impl std::fmt::Display) -> GrpcStatus {
    GrpcStatus::new(UNAVAILABLE, error.to_string())
}
