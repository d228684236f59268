#![doc = include_str!("../README.md")]
mod collector; // the connection to the collector
mod environment; // the `OTEL_*` variables
mod export; // the thread that converts and sends spans
mod queue; // the bounded queue of spans

use std::{sync::Arc, time::Duration};

use opentelemetry::KeyValue;
use opentelemetry_sdk::{Resource, resource::TelemetryResourceDetector};
use proconsul_trace::{TRACES_PER_SECOND_DEFAULT, Tracer};

use self::{environment::Environment, queue::Queue};

/// The maximum time for which dropping the exporter waits for the queued spans to be sent.
const FLUSH_TIME_MAX: Duration = Duration::from_secs(2);

/// An error that prevents the trace exporter from being installed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// An `OTEL_*` environment variable has a value that cannot be used.
    #[error("{name} cannot be used: {remedy}")]
    Variable {
        /// The name of the environment variable.
        name: String,
        /// What is wrong with the variable's value, or which values are allowed.
        remedy: String,
    },
    /// `opentelemetry-otlp` could not build its exporter, because it rejected an environment variable that it reads itself.
    #[error(transparent)]
    Exporter(#[from] opentelemetry_otlp::ExporterBuildError),
    /// The thread of the exporter cannot be started.
    #[error("the exporter's thread cannot be started: {0}")]
    Thread(#[from] std::io::Error),
    /// A process-wide tracer has already been installed.
    #[error("this process has a tracer already: install only one")]
    Installed,
}

/// The trace export settings that the program supplies, such as its service name. The `OTEL_*` environment variables override them.
#[derive(Clone, Debug)]
#[must_use]
pub struct Options {
    attributes: Vec<KeyValue>,
    traces_per_second: u32,
}

impl Options {
    /// Creates options with this service name. The environment variable `OTEL_SERVICE_NAME` overrides the name.
    pub fn new(service_name: impl Into<String>) -> Self {
        Self { attributes: Vec::new(), traces_per_second: TRACES_PER_SECOND_DEFAULT }
            .attribute("service.name", service_name)
    }

    /// Adds an OpenTelemetry resource attribute, which describes this process in all exported spans. An attribute with the same key in
    /// `OTEL_RESOURCE_ATTRIBUTES` overrides it.
    pub fn attribute(mut self, key: &'static str, value: impl Into<String>) -> Self {
        self.attributes.push(KeyValue::new(key, value.into()));
        self
    }

    /// Sets the maximum number of calls per second that are sampled for tracing. The default is 100. See [`Tracer::new`] for how the limit
    /// applies.
    pub fn traces_per_second(self, traces_per_second: u32) -> Self {
        Self { traces_per_second, ..self }
    }

    /// Installs the process-wide tracer, and starts exporting its spans. Install the metrics recorder before you call this.
    ///
    /// Returns `None`, and does nothing, unless `OTEL_EXPORTER_OTLP_ENDPOINT`, `OTEL_EXPORTER_OTLP_TRACES_ENDPOINT` or
    /// `OTEL_TRACES_EXPORTER=otlp` is set.
    ///
    /// # Errors
    /// See [`Error`]. A collector that is down is no error. An unknown sampler or protocol, or a malformed number, is
    /// ignored after a warning, as OpenTelemetry's specification requires.
    pub fn install(self) -> Result<Option<Exporter>, Error> {
        let Some(environment) = Environment::read(&|name| std::env::var(name).ok())? else { return Ok(None) };
        for ignored in &environment.ignored {
            tracing::warn!(error = %ignored, "a variable is ignored, and its default applies");
        }
        let queue = Arc::new(Queue::new(environment.batches));
        export::start(&environment, &self.resource(&environment), Arc::clone(&queue))?;
        let exporter = Exporter(Arc::clone(&queue));
        let tracer = Tracer::new(environment.sampler, self.traces_per_second, queue::QueueSink::new(queue));
        if tracer.install() { Ok(Some(exporter)) } else { Err(Error::Installed) }
    }

    /// Builds the OpenTelemetry resource that describes this process. Attributes from the environment come last, so they override the
    /// program's attributes with the same key.
    fn resource(&self, environment: &Environment) -> Resource {
        let attributes = self.attributes.iter().chain(&environment.resource).cloned();
        Resource::builder_empty().with_detector(Box::new(TelemetryResourceDetector)).with_attributes(attributes).build()
    }
}

/// A handle to the running trace exporter. Dropping it stops the export, and blocks for up to 2 s while the queued spans are sent.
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::environment::tests::read;

    #[test]
    fn the_variable_of_the_service_name_wins_and_attributes_are_decoded() {
        for (words, name, zone) in [
            ("", "own", "own"),
            ("RESOURCE_ATTRIBUTES=service.name=a,zone=x%20y%2Cz", "a", "x y,z"),
            ("RESOURCE_ATTRIBUTES=service.name=a SERVICE_NAME=b", "b", "own"),
        ] {
            let environment = read(&format!("{words} TRACES_EXPORTER=otlp")).unwrap().unwrap();
            let resource = Options::new("own").attribute("zone", "own").resource(&environment);
            let found = ["service.name", "zone", "telemetry.sdk.language"].map(|key| resource.get(&key.into()));
            assert_eq!(found, [name, zone, "rust"].map(|value| Some(value.into())), "{words}");
        }
    }
}
