#![doc = include_str!("../README.md")]

mod dump; // text for people
mod exposition; // Prometheus's text format
mod methods; // calls by method, for the admin listener
mod recent; // samples of the last minute
mod recorder; // the recorder, which gives out handles
mod series; // counters, gauges and histograms
mod settings; // settings of metrics and of the log

pub use recorder::MemoryRecorder;
pub use settings::{Console, LogSettings, MetricsSettings};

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
