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

    /// Of two attributes with the same key, the later one wins.
    fn resource(&self, environment: &Environment) -> Resource {
        let attributes = self.attributes.iter().chain(&environment.resource).cloned();
        Resource::builder_empty().with_detector(Box::new(TelemetryResourceDetector)).with_attributes(attributes).build()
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
