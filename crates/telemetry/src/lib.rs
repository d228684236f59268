#![doc = include_str!("../README.md")]

mod audit; // the files of the audit log
mod dump; // metrics as plain text
mod exposition; // Prometheus's text format
#[doc(hidden)]
pub mod internal; // for the other crates of this workspace
mod interval; // intervals of 10 seconds, in go-metrics' JSON form
mod log; // the log and its outputs
mod machine; // resource usage of the process and its machine
mod methods; // calls by method, for the admin listener
mod names; // prefix, host name and filter of published names
mod recent; // samples of the last minute
mod recorder; // the recorder, which gives out handles
mod series; // counters, gauges and histograms
mod settings; // settings of metrics and of the log
mod sinks; // statsd, statsite and DogStatsD
mod telemetry; // the metrics of a process, as its settings publish them

pub use audit::{AuditSettings, AuditSink};
pub use log::{Log, LogError, MONITORS_MAX};
pub use machine::describe_machine;
pub use recorder::MemoryRecorder;
pub use settings::{Console, LogSettings, MetricsSettings};
pub use telemetry::{Telemetry, TelemetryError};
pub use tracing::Level;

/// Error of [`install`]: a process can have only one global recorder.
#[derive(Debug, thiserror::Error)]
#[error("another metrics recorder is installed in this process: install only one")]
#[non_exhaustive]
pub struct InstallError;

/// Installs a new recorder as the process's global recorder, and returns it. Handles that were created earlier record nothing.
///
/// # Errors
/// Another recorder is installed.
pub fn install() -> Result<MemoryRecorder, InstallError> {
    let memory = MemoryRecorder::default();
    metrics::set_global_recorder(memory.clone()).map_err(|_| InstallError)?;
    Ok(memory)
}

#[cfg(test)]
mod tests;
