//! Serves HTTP/2.
use std::{convert::Infallible, sync::Arc};

use http::{Method, StatusCode};
use hyper::{body::Incoming, rt::Executor, server::conn::http2::Builder, service::service_fn};
use hyper_util::rt::TokioIo;
use proconsul_budget::charged_to_connection;

use super::Stream;
use crate::{
    clients::{Connection, Peer, count_rejection},
    dispatch::{self, ResponseFuture},
    state::State,
};

/// Number of streams that a client may have open on one connection. It is Go's default.
const STREAMS_MAX: u32 = 250;

/// Number of requests in flight on one connection. It includes writes that go on after their stream was reset.
const REQUESTS_MAX: usize = 2 * STREAMS_MAX as usize;

pub(super) async fn serve(state: &Arc<State>, connection: &Arc<Connection>, stream: Stream) {
    let service = service_fn(|request| {
        let response = respond(state, connection, request);
        async move { Ok::<_, Infallible>(response.await) }
    });
    let header_bytes_max = u32::try_from(dispatch::header_bytes_max(&state.settings)).unwrap_or(u32::MAX);
    let mut builder = Builder::new(ChargedTasks);
    builder.max_concurrent_streams(STREAMS_MAX).max_header_list_size(header_bytes_max);
    if let Err(error) = builder.serve_connection(TokioIo::new(stream), service).await {
        tracing::debug!(from = %Peer(connection.peer), %error, "HTTP/2 connection failed");
    }
}

fn respond(state: &Arc<State>, connection: &Arc<Connection>, request: http::Request<Incoming>) -> ResponseFuture {
    if connection.in_flight() >= REQUESTS_MAX {
        count_rejection("requests");
        let text = "Too many requests are in flight on this connection";
        return Box::pin(std::future::ready(dispatch::plain_error(StatusCode::TOO_MANY_REQUESTS, text)));
    }
    let is_read = request.method() == Method::GET;
    let (response, _) = dispatch::respond(state, connection, request);
    if is_read {
        return response;
    }
    // hyper drops the future of a stream that is reset, and a write must not stop halfway.
    let task = tokio::spawn(charged_to_connection(response));
    let stopped = |_| dispatch::plain_error(StatusCode::SERVICE_UNAVAILABLE, "The server is stopping");
    Box::pin(async move { task.await.unwrap_or_else(stopped) })
}

/// Runs each stream in a task that is charged to the work budget of its connection.
#[derive(Clone, Copy)]
struct ChargedTasks;

impl<F: Future<Output = ()> + Send + 'static> Executor<F> for ChargedTasks {
    fn execute(&self, future: F) {
        tokio::spawn(charged_to_connection(future));
    }
}
