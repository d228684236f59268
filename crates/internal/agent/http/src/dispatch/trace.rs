//! The span of a request, by OpenTelemetry's conventions for HTTP. It has the route's template in place of the path, because a path may
//! contain KV keys.
use std::{future::poll_fn, task::Poll};

use http::{HeaderName, Method};
use proconsul_trace::{Context, Span, TraceParent, internal::STATE_KEY};

use super::{HttpResponse, ResponseFuture, Target};
use crate::request::{Request, abandonment::CANCELLED_STATUS};

const TRACEPARENT: HeaderName = HeaderName::from_static(TraceParent::KEY);

/// Begins the span of a request to a route. A malformed or repeated `traceparent` is ignored.
pub(super) fn begin(request: &Request, method: &Method, target: &Target) -> Span {
    let Target::Pattern(index) = *target else { return Span::default() };
    let mut values = request.headers.get_all(TRACEPARENT).into_iter();
    let parent = values.next().filter(|_| values.next().is_none()).and_then(|only| TraceParent::parse(only.as_bytes()));
    let route = || request.state.router.pattern(index).route(method, &request.path).map(|(route, _)| route);
    let name = || route().map_or("HTTP".into(), |route| format!("{route:?}").into());
    let mut span = Span::server(
        name,
        parent.map(|parent| Context::remote(parent, false).with_state(request.headers.get_all(STATE_KEY))),
    );
    if span.is_recording() {
        span.set("http.request.method", route().map_or("_OTHER", |route| route.verb.as_str()));
        route().into_iter().for_each(|route| span.set("http.route", route.path));
        request.peer.into_iter().for_each(|peer| span.set_client(peer));
        span.set_error(Some("cancelled"));
    }
    span
}

/// Runs a request inside its span, which ends with the head of the response.
pub(super) fn around(mut span: Span, mut response: ResponseFuture) -> impl Future<Output = HttpResponse> {
    poll_fn(move |cx| {
        let _entered = span.enter();
        let polled = response.as_mut().poll(cx);
        if let Poll::Ready(response) = &polled {
            let mut span = std::mem::take(&mut span);
            span.set("http.response.status_code", i64::from(response.status().as_u16()));
            if response.status() != CANCELLED_STATUS {
                span.set_error(response.status().is_server_error().then_some("_OTHER"));
            }
        }
        polled
    })
}
