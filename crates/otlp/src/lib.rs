//! Exports the spans of `proconsul-trace` by OTLP, under the standard `OTEL_*` variables.
//!
//! ```no_run
//! // Keep the exporter until the program ends: dropping it sends the last spans.
//! let _exporter = proconsul_otlp::Options::new("my-service").install()?;
//! # Ok::<(), proconsul_otlp::Error>(())
//! ```
//!
//! Calls only put their spans into a bounded queue. One thread sends them, so a collector that is down or slow costs spans, which the metric
//! `trace.spans.dropped` counts, and nothing else. Not here: what a span is, and which calls have one.
mod collector; // the connection to the collector
mod environment; // the `OTEL_*` variables
mod export; // the thread that converts and sends spans
mod queue; // spans that wait

use std::{sync::Arc, time::Duration};

use opentelemetry::KeyValue;
use opentelemetry_sdk::Resource;
use proconsul_trace::{TRACES_PER_SECOND_DEFAULT, Tracer};

use self::{environment::Environment, queue::Queue};

/// Time for which a stop waits for the last spans.
const FLUSH_TIME_MAX: Duration = Duration::from_secs(2);

/// Reason why no traces are exported.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// A variable has a value that cannot be used.
    #[error("{name} cannot be used: {remedy}")]
    Variable {
        /// Name of the variable.
        name: String,
        /// The cause, or the values that it may have.
        remedy: String,
    },
    /// The exporter has rejected a variable that it reads itself.
    #[error(transparent)]
    Exporter(#[from] opentelemetry_otlp::ExporterBuildError),
    /// The thread of the exporter cannot be started.
    #[error("the exporter's thread cannot be started: {0}")]
    Thread(#[from] std::io::Error),
    /// The process has a tracer already.
    #[error("this process has a tracer already: install only one")]
    Installed,
}

/// What the program knows about itself. The variables win over it.
#[derive(Clone, Debug)]
#[must_use]
pub struct Options {
    attributes: Vec<KeyValue>,
    traces_per_second: u32,
}

impl Options {
    /// Names the service, unless `OTEL_SERVICE_NAME` does.
    pub fn new(service_name: impl Into<String>) -> Self {
        Self { attributes: Vec::new(), traces_per_second: TRACES_PER_SECOND_DEFAULT }
            .attribute("service.name", service_name)
    }

    /// Adds an attribute of the resource, unless `OTEL_RESOURCE_ATTRIBUTES` has it.
    pub fn attribute(mut self, key: &'static str, value: impl Into<String>) -> Self {
        self.attributes.push(KeyValue::new(key, value.into()));
        self
    }

    /// Sets the limit of [`Tracer::new`]. The default is 100.
    pub fn traces_per_second(self, traces_per_second: u32) -> Self {
        Self { traces_per_second, ..self }
    }

    /// Installs the tracer of the process. Returns `None`, and does nothing, unless `OTEL_EXPORTER_OTLP_ENDPOINT`,
    /// `OTEL_EXPORTER_OTLP_TRACES_ENDPOINT` or `OTEL_TRACES_EXPORTER=otlp` is set. Install the recorder of metrics first.
    ///
    /// # Errors
    /// See [`Error`]. A collector that is down is no error.
    pub fn install(self) -> Result<Option<Exporter>, Error> {
        let Some(environment) = Environment::read(&|name| std::env::var(name).ok())? else { return Ok(None) };
        let queue = Arc::new(Queue::new(environment.batches));
        export::start(&environment, &self.resource(), Arc::clone(&queue))?;
        let exporter = Exporter(Arc::clone(&queue));
        let tracer = Tracer::new(environment.sampler, self.traces_per_second, queue::QueueSink::new(queue));
        if tracer.install() { Ok(Some(exporter)) } else { Err(Error::Installed) }
    }

    fn resource(&self) -> Resource {
        let detected = Resource::builder().build();
        let is_unset =
            |own: &&KeyValue| detected.get(&own.key).is_none_or(|value| value.as_str().starts_with("unknown_service"));
        Resource::builder().with_attributes(self.attributes.iter().filter(is_unset).cloned()).build()
    }
}

/// The running exporter. Dropping it sends the queued spans, waits for that for 2 s at most, and ends the export.
#[must_use]
pub struct Exporter(Arc<Queue>);

impl Drop for Exporter {
    fn drop(&mut self) {
        self.0.close(FLUSH_TIME_MAX);
    }
}

impl std::fmt::Debug for Exporter {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Exporter").finish_non_exhaustive()
    }
}
