//! The innermost tower service, which passes a call to its handler after all layers have admitted it.
use std::{
    convert::Infallible,
    pin::Pin,
    task::{Context, Poll, ready},
    time::Instant,
};

use http::Response;
use proconsul_budget::Work;
use proconsul_http2::fields;
use proconsul_trace::Span;
use proconsul_types::GrpcRow;
use tonic::{Status, body::Body, codegen::BoxFuture};
use tower_service::Service;

use crate::{
    answer::{Answer, Refusal},
    call::GrpcCall,
    go_status::in_gos_words,
    long_status,
    own_task::{TaskResponse, in_own_task},
    rules::Rules,
};

/// Innermost service: calls the method's handler.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Dispatch;

/// The future of [`Dispatch`]. It is a named type, so that the handler's boxed future need not be boxed again.
pub(crate) struct Dispatched {
    handling: Handling,
    row: &'static GrpcRow,
    rules: &'static Rules,
    deadline: Option<Instant>,
}

enum Handling {
    InTask(TaskResponse),
    Inline(BoxFuture<Response<Body>, Infallible>),
}

impl Service<GrpcCall> for Dispatch {
    type Response = Answer;
    type Error = Refusal;
    type Future = Dispatched;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Refusal>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, call: GrpcCall) -> Dispatched {
        let GrpcCall { info, row, request, handler, rules, own_task, .. } = call;
        let handling = match own_task {
            Some(ticket) => Handling::InTask(in_own_task(handler, request, ticket)),
            // `Work` moves CPU-heavy calls to a thread pool. It may abort and restart a `Work::read`, which is impossible here because the
            // handler consumes the request, so every gRPC call is a `Work::write`. The handler starts on this thread, and can ask to move
            // to the pool, for example before it decodes a large message or iterates over many rows.
            None if rules.uses_pool => {
                let handling = Span::current().instrument(handler.call_when_ready(*request));
                Handling::Inline(Box::pin(async move { Work::write(info.method_index, 0).complete(handling).await }))
            }
            None => Handling::Inline(handler.call_when_ready(*request)),
        };
        Dispatched { handling, row, rules, deadline: info.deadline }
    }
}

impl Future for Dispatched {
    type Output = Result<Answer, Refusal>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let Ok(mut response) = ready!(match &mut self.handling {
            Handling::InTask(response) => Pin::new(response).poll(cx).map(Ok),
            Handling::Inline(response) => response.as_mut().poll(cx),
        });
        let Self { row, rules, deadline, .. } = *self;
        long_status::shorten(response.headers_mut());
        // A handler may have forwarded another server's response. tonic panics on status details that are not valid
        // base64, so they are removed before the status is parsed.
        fields::remove_malformed_details(response.headers_mut());
        let head = response.headers();
        Poll::Ready(match fields::find(head, "grpc-status").and_then(|_| Status::from_header_map(head)) {
            Some(status) if status.code() != tonic::Code::Ok => {
                Err(match in_gos_words(&status, row).filter(|_| rules.has_go_texts) {
                    Some(status) => Refusal::new(&status),
                    None => Refusal(Box::new(response)),
                })
            }
            _ => {
                let trace = if rules.traces_streams { Span::current() } else { Span::default() };
                Ok(Answer::new(response, row.server_streaming, deadline, trace))
            }
        })
    }
}
