//! Serves HTTP/1 connections, which carry gRPC-Web calls and plain HTTP requests.
mod discard; // reads the rest of a request body that a handler has dropped
mod head_timer; // the idle timeout, and the timeout for reading request headers
mod loan; // keeps control of a socket after an upgrade

use std::{convert::Infallible, pin::pin, sync::Arc, time::Duration};

use futures_util::FutureExt;
use http::{StatusCode, header};
use hyper::{server::conn::http1::Builder, service::service_fn};
use hyper_util::rt::TokioIo;
use proconsul_grpc_server::{MethodFilter, internal::SurfaceExt as _};
use proconsul_mux::{
    Reason,
    driver::{Entry, Stream},
    internal::close_lingering,
};
use proconsul_types::Stop;
use tonic::body::Body;

use self::{
    discard::discarding_unread,
    head_timer::{HeadTimer, REQUEST_HEAD_TIMEOUT},
    loan::Loan,
};
use super::ConnectInfo;
use crate::server::{Port, drain::DrainSignal};

/// How long an idle connection stays open by default. It is longer than the hour for which Envoy pools an idle connection, so that Envoy
/// closes the connection first.
const IDLE_TIMEOUT_DEFAULT: Duration = Duration::from_secs(65 * 60);

/// The response body for plain HTTP requests if the server has no service for them.
const NOT_SERVED: &str =
    "This is an RPC port, and gRPC needs HTTP/2. To serve HTTP/1 here, the server has to call `ServerBuilder::http`.\n";

/// Serves an HTTP/1 connection until it closes. A graceful shutdown lets the request in flight finish.
pub(crate) async fn serve_http1(port: &Port, mut io: Stream, entry: Arc<Entry>) -> Reason {
    let drain = port.drain_signals.register(entry.id(), DrainSignal::new());
    let info = ConnectInfo::of(&port.grpc, port.caller(&entry, &mut io), &mut io);
    let service = service_fn(|request| {
        discarding_unread(request, |request| respond(port, &info, &entry, request)).map(Ok::<_, Infallible>)
    });
    let mut builder = Builder::new();
    let idle_timeout = port.grpc.http1_idle_timeout.unwrap_or(IDLE_TIMEOUT_DEFAULT);
    builder.timer(HeadTimer::new(Arc::clone(&entry), idle_timeout)).header_read_timeout(REQUEST_HEAD_TIMEOUT);
    let (mut loan, io) = Loan::of(io);
    let requests = async {
        let mut connection = pin!(builder.serve_connection(TokioIo::new(io), service).with_upgrades());
        tokio::select! {
            result = &mut connection => return result.map(|()| Reason::PeerClosed),
            () = port.asked_to_stop(Stop::Drain) => connection.as_mut().graceful_shutdown(),
            () = drain.asked() => connection.as_mut().graceful_shutdown(),
        }
        // The server has asked this connection to close, so its result does not matter.
        let _ = connection.await;
        Ok(Reason::Stopped)
    };
    let with_upgrade = async {
        let ended = requests.await;
        loan.returned().await;
        // hyper responds to malformed or oversized headers without reading the rest of the request. Closing a socket with unread data
        // resets the connection, and the client could lose that response, so use a lingering close.
        if ended.as_ref().is_err_and(hyper::Error::is_parse)
            && let Some(io) = loan.take_back()
        {
            Box::pin(close_lingering(io, &[])).await;
        }
        ended.unwrap_or_else(|error| reason_of(&error, &entry))
    };
    tokio::select! {
        reason = with_upgrade => reason,
        () = port.asked_to_stop(Stop::Now) => Reason::Stopped,
    }
}

async fn respond(port: &Port, info: &ConnectInfo, entry: &Entry, request: http::Request<Body>) -> http::Response<Body> {
    let (mut head, body) = request.into_parts();
    if port.grpc.internal.is_call(&head) {
        return port.grpc.internal.call_over_http1(head, body, entry.peer(), info).await;
    }
    let Some(handler) = &port.grpc.plain_http else {
        entry.note("the client speaks HTTP/1, which needs `ServerBuilder::http`");
        let mut response = http::Response::new(Body::new(NOT_SERVED.to_owned()));
        *response.status_mut() = StatusCode::BAD_REQUEST;
        response.headers_mut().insert(header::CONNECTION, header::HeaderValue::from_static("close"));
        return response;
    };
    info.annotate(&mut head.extensions);
    let Ok(response) = handler.call(http::Request::from_parts(head, body)).await;
    response
}

fn reason_of(error: &hyper::Error, entry: &Entry) -> Reason {
    entry.note(format!("HTTP/1: {error}"));
    if error.is_timeout() { Reason::Idle } else { Reason::Reset }
}
