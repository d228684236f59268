//! Runs the background thread that takes finished trace spans from the queue, converts them to the OpenTelemetry SDK's type, and exports
//! them over OTLP.
use std::{
    sync::Arc,
    thread,
    time::{Duration, Instant},
};

use opentelemetry::{
    InstrumentationScope, KeyValue,
    trace::{SpanContext, SpanKind, Status, TraceFlags},
};
use opentelemetry_otlp::{SpanExporter, WithExportConfig, WithHttpConfig};
use opentelemetry_sdk::{
    Resource,
    trace::{SpanData, SpanExporter as _},
};
use proconsul_trace::{Kind, Record, Value};
use proconsul_types::internal::metric;

use crate::{
    Error,
    collector::Collector,
    environment::{Environment, Protocol},
    queue::Queue,
};

/// The minimum time between two logged warnings about failed exports.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// Starts the background thread that exports the spans in `queue`. The thread exits when the queue is closed and empty.
pub(crate) fn start(environment: &Environment, resource: &Resource, queue: Arc<Queue>) -> Result<(), Error> {
    let collector = Collector::new(environment)?;
    let last_error = collector.last_error();
    let builder = SpanExporter::builder().with_http().with_http_client(collector).with_timeout(environment.timeout);
    let builder = match environment.protocol {
        Protocol::HttpProtobuf => builder.with_protocol(opentelemetry_otlp::Protocol::HttpBinary),
        Protocol::HttpJson => builder.with_protocol(opentelemetry_otlp::Protocol::HttpJson),
        // OTLP uses the same protobuf message over gRPC as over HTTP. So the HTTP exporter is used here too, and `Collector` adds the gRPC
        // framing.
        Protocol::Grpc => {
            let method = "opentelemetry.proto.collector.trace.v1.TraceService/Export";
            let url = format!("{}/{method}", environment.grpc_endpoint.trim_end_matches('/'));
            builder.with_protocol(opentelemetry_otlp::Protocol::HttpBinary).with_endpoint(url)
        }
    };
    let mut exporter = builder.build()?;
    exporter.set_resource(resource);
    thread::Builder::new().name("otlp".into()).spawn(move || {
        let runtime = match tokio::runtime::Builder::new_current_thread().enable_all().build() {
            Ok(runtime) => runtime,
            Err(error) => return tracing::error!(%error, "no traces are exported, because their runtime cannot start"),
        };
        let scope = InstrumentationScope::builder("proconsul").with_version(env!("CARGO_PKG_VERSION")).build();
        let mut warned: Option<Instant> = None;
        while let Some(batch) = queue.next_batch() {
            let count = batch.len() as u64;
            let spans = batch.into_iter().map(|span| span_data(span, &scope)).collect();
            let Err(error) = runtime.block_on(exporter.export(spans)) else {
                metrics::counter!(metric::TRACE_SPANS_EXPORTED.name).increment(count);
                continue;
            };
            metrics::counter!(metric::TRACE_SPANS_DROPPED.name, "reason" => "export_failed").increment(count);
            if warned.is_none_or(|at| at.elapsed() >= WARNING_INTERVAL) {
                warned = Some(Instant::now());
                let error = last_error.lock().clone().unwrap_or_else(|| error.to_string());
                tracing::warn!(error, "spans are dropped: check the collector at OTEL_EXPORTER_OTLP_ENDPOINT");
            }
        }
    })?;
    Ok(())
}

fn span_data(span: Record, scope: &InstrumentationScope) -> SpanData {
    let attribute = |(key, value): (&'static str, Value)| match value {
        Value::Text(text) => Some(KeyValue::new(key, text)),
        Value::Number(number) => Some(KeyValue::new(key, number)),
        _ => None,
    };
    let error = span.error_type.map(|class| KeyValue::new("error.type", class));
    SpanData {
        span_context: SpanContext::new(
            span.id.trace_id.into(),
            span.id.span_id.into(),
            TraceFlags::SAMPLED,
            false,
            span.state.and_then(|state| state.parse().ok()).unwrap_or_default(),
        ),
        parent_span_id: span.parent_id.into(),
        parent_span_is_remote: span.has_remote_parent,
        span_kind: match span.kind {
            Kind::Server => SpanKind::Server,
            Kind::Client => SpanKind::Client,
            _ => SpanKind::Internal,
        },
        name: span.name,
        start_time: span.start,
        end_time: span.start + span.duration,
        status: if error.is_some() { Status::error("") } else { Status::Unset },
        attributes: span.attributes.into_iter().filter_map(attribute).chain(error).collect(),
        dropped_attributes_count: 0,
        events: Default::default(),
        links: Default::default(),
        instrumentation_scope: scope.clone(),
    }
}

#[cfg(test)]
mod tests {
    use parking_lot::Mutex;
    use proconsul_trace::{Context, Sampler, Sink, Span, TraceParent, Tracer};

    use super::*;

    struct Kept(Arc<Mutex<Vec<Record>>>);

    impl Sink for Kept {
        fn record(&self, span: Record) {
            self.0.lock().push(span);
        }
    }

    #[test]
    fn a_span_has_the_trace_state_of_its_parent() {
        let spans = Arc::default();
        assert!(Tracer::new(Sampler::ratio(1.0), 1, Kept(Arc::clone(&spans))).install());
        let caller = Context::remote(TraceParent::new(1, 2, 1).unwrap(), false).with_state(["b=2", "a=1"]);
        let call = Span::server(|| "call".into(), Some(caller));
        let entered = call.enter();
        drop((Span::child("step"), entered, call));
        let scope = InstrumentationScope::builder("test").build();
        let state_of = |span| span_data(span, &scope).span_context.trace_state().header();
        assert_eq!(Vec::from_iter(spans.lock().drain(..).map(state_of)), ["b=2,a=1"; 2]);
    }
}
