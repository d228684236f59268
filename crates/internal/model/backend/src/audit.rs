//! Audit events in the format of Consul Enterprise.
//!
//! A listener describes a [`Request`], and gets an [`Operation`] from [`Auditor::start`]. That writes two events, each one line of JSON:
//! `OperationStart` before the handler runs, and `OperationComplete` with its status. Both are made from the record of the call, which
//! the code that acts on the request fills in. Files, queues and the resolution of tokens are outside this module: an [`Auditor`] gets
//! them as functions.
mod auditor; // writes the start and completion events of a request
mod current; // the current call's record, in a thread-local
mod event; // the format of an event
mod facts; // the contents of a record, and the event that they make
mod free_form; // token secrets that are not UUIDs
mod methods; // extracts audit facts from net/rpc requests and replies
mod record; // the record of a call
mod secrets; // finds and hides secrets in a caller's text
mod targets; // names the records that a call changes

pub use auditor::{AuditLog, Auditor, Operation};
pub use event::{Auth, Request, TEXT_CHARS_MAX, dropped_events};
pub use {
    current::in_current_call,
    free_form::FreeFormSecrets,
    methods::{is_keyring_change, may_change, transaction_denial},
    record::CallRecord,
    secrets::{Ids, Secrecy, check_hiding, hide_ids},
    targets::Targets,
};
