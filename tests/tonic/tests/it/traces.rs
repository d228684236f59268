//! W3C headers across a hop, and the spans of `tracing-opentelemetry`.
use std::sync::{Arc, Mutex};

use opentelemetry::{KeyValue, baggage::BaggageExt, context::FutureExt, trace::TracerProvider};
use opentelemetry_sdk::{
    error::OTelSdkResult,
    trace::{SdkTracerProvider, SpanData, SpanExporter},
};
use proconsul_rpc::{Channel, Server, trace};
use tracing::Instrument;
use tracing_subscriber::{Layer, filter::filter_fn, layer::SubscriberExt};

use crate::fixture::*;

const PARENT: &str = "00-000000000000000000000000000000a1-00000000000000b2-03";

async fn two_hops() -> ([Server; 2], Channel) {
    let (back, next) = in_memory(builder()).await;
    let service = Scripted { next: Some(next), ..Scripted::default() };
    let (front, channel) = in_memory(Server::builder().grpc(EchoServer::new(service))).await;
    ([front, back], channel)
}

fn traced(command: &str) -> tonic::Request<Text> {
    let mut request = tonic::Request::new(Text::from(command));
    for (key, value) in
        [("traceparent", PARENT), ("tracestate", "a=1"), ("tracestate", "b=2"), ("baggage", "c=3"), ("baggage", "d=4")]
    {
        request.metadata_mut().append(key, value.parse().unwrap());
    }
    request
}

#[tokio::test(start_paused = true)]
async fn a_handler_and_its_stream_pass_the_trace_on() {
    proconsul_rpc::join_opentelemetry();
    let (_servers, channel) = two_hops().await;
    let mut echo = EchoClient::new(channel);
    for (command, expected) in [
        ("header traceparent", PARENT),
        ("onward header traceparent", PARENT),
        ("onward header tracestate", "a=1,b=2"),
        ("onward header baggage", "c=3,d=4"),
    ] {
        assert_eq!(echo.say(traced(command)).await.unwrap().get_ref().text, expected);
        assert_eq!(
            echo.split(traced(command)).await.unwrap().get_mut().message().await.unwrap().unwrap().text,
            expected
        );
    }
}

#[tokio::test(start_paused = true)]
async fn netrpc_passes_the_state_on_and_a_programs_own_header_is_kept() {
    let (server, channel) = in_memory(builder()).await;
    let current = trace::Context::remote(trace::TraceParent::new(1, 1, 1).unwrap(), false).with_state(["c=3"]);
    let calls = async {
        assert_eq!(SessionClient::new(&server.client().await.unwrap()).tracestate().await.unwrap().unwrap(), "c=3");
        for (command, expected) in [("header traceparent", PARENT), ("header tracestate", "a=1")] {
            assert_eq!(EchoClient::new(channel.clone()).say(traced(command)).await.unwrap().get_ref().text, expected);
        }
    };
    trace::Span::instrument(trace::Span::carrying(current), calls).await;
}

#[derive(Clone, Debug, Default)]
struct Finished(Arc<Mutex<Vec<SpanData>>>);

impl SpanExporter for Finished {
    async fn export(&self, spans: Vec<SpanData>) -> OTelSdkResult {
        self.0.lock().unwrap().extend(spans);
        Ok(())
    }
}

#[tokio::test(start_paused = true)]
async fn one_line_joins_the_spans_of_tracing_opentelemetry() {
    let finished = Finished::default();
    let provider = SdkTracerProvider::builder().with_simple_exporter(finished.clone()).build();
    let layer = tracing_opentelemetry::layer().with_tracer(provider.tracer("test"));
    let own_spans = filter_fn(|span| ["caller", "onward"].contains(&span.name()));
    // With a single dispatcher, tracing would let the thread of another test decide that nobody wants these spans.
    let _second_dispatcher = tracing::Dispatch::new(tracing_subscriber::registry());
    let _subscriber =
        tracing::subscriber::set_default(tracing_subscriber::registry().with(layer.with_filter(own_spans)));
    proconsul_rpc::join_opentelemetry();

    let (servers, channel) = two_hops().await;
    let at_the_back =
        say(channel, "onward header traceparent").instrument(tracing::info_span!("caller")).await.unwrap();
    // h2 keeps the span in which a connection was made.
    drop(servers);
    tokio::time::sleep(SECOND).await;
    let spans = finished.0.lock().unwrap();
    let [caller, onward] = ["caller", "onward"].map(|name| spans.iter().find(|span| span.name == name).unwrap());
    assert_eq!(onward.parent_span_id, caller.span_context.span_id());
    let expected = format!("00-{}-{}-", caller.span_context.trace_id(), onward.span_context.span_id());
    assert!(at_the_back.starts_with(&expected), "{at_the_back}");
}

#[tokio::test(start_paused = true)]
async fn baggage_follows_the_context_of_opentelemetry_whose_own_members_are_added() {
    proconsul_rpc::join_opentelemetry();
    let (_servers, channel) = two_hops().await;
    let caller = trace::Context::remote(trace::TraceParent::new(1, 1, 1).unwrap(), false).with_baggage(["tenant=7"]);
    let in_handler = trace::Span::carrying(caller).instrument(async { opentelemetry::Context::current() }).await;
    let with_own = in_handler.with_baggage([KeyValue::new("user", "a b")]);
    let replacing = in_handler.with_baggage([KeyValue::new("tenant", "8")]);
    for (context, expected) in [(in_handler, "tenant=7"), (with_own, "user=a%20b,tenant=7"), (replacing, "tenant=8")] {
        assert_eq!(say(channel.clone(), "onward header baggage").with_context(context).await.unwrap(), expected);
    }
}
