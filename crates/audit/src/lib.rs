//! Audit events in the format of Consul Enterprise.
//!
//! A listener describes a [`Request`], and gets an [`Operation`] from [`Auditor::start`]. That writes two events, each one line of JSON:
//! `OperationStart` before the handler runs, and `OperationComplete` with its status. Not here: files, queues and the resolution of
//! tokens, which are the two functions that an [`Auditor`] is made of.
mod auditor; // the two events of a request
mod event; // the format of an event

pub use auditor::{AuditLog, Auditor, IDENTIFY_TIME_MAX, Operation};
pub use event::{Auth, Request, TEXT_CHARS_MAX, bounded_text, dropped_events};
