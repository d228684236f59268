//! Runs the health checks of this node.
//!
//! The registry makes one [`Runners`], starts a [`Runner`] for each check, and receives results through its [`CheckSink`]. A runner
//! is one task and knows nothing of registration, persistence or the catalog.
mod runner; // starts and stops the task of a check
mod spec; // definition of a check, and its kind

pub use runner::{CheckSink, LocalHealth, Report, Runner, Runners, StartError};
pub use spec::{CheckKind, CheckSpec, INTERVAL_MIN, OUTPUT_BYTES_DEFAULT, Status};
