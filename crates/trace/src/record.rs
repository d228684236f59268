//! The data of a finished span, in the form in which an exporter receives it.
use std::{
    borrow::Cow,
    sync::Arc,
    time::{Duration, SystemTime},
};

use proconsul_types::WireText;

use crate::TraceParent;

/// Role of a span in a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Kind {
    /// The handling of a request.
    Server,
    /// A request to another process.
    Client,
    /// A step within a process.
    Internal,
}

/// Value of an attribute.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Value {
    /// A text.
    Text(Cow<'static, str>),
    /// A whole number.
    Number(i64),
}

impl From<&'static str> for Value {
    fn from(text: &'static str) -> Self {
        Self::Text(text.into())
    }
}

impl From<String> for Value {
    fn from(text: String) -> Self {
        Self::Text(text.into())
    }
}

impl From<i64> for Value {
    fn from(number: i64) -> Self {
        Self::Number(number)
    }
}

/// A finished span.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Record {
    /// The span's trace ID and span ID.
    pub id: TraceParent,
    /// The W3C `tracestate` header that the span has inherited from its parent span.
    pub state: Option<Arc<str>>,
    /// The ID of the parent span; zero for the root of a trace.
    pub parent_id: u64,
    /// The parent is a span of another process.
    pub has_remote_parent: bool,
    /// The span's name, such as the RPC method.
    pub name: Cow<'static, str>,
    /// Whether the span handles a request, sends a request, or times a step within the process.
    pub kind: Kind,
    /// The span's start time, by this machine's clock.
    pub start: SystemTime,
    /// The span's duration, measured with the monotonic clock.
    pub duration: Duration,
    /// Attributes, under the names of OpenTelemetry's conventions where those have one.
    pub attributes: Vec<(&'static str, Value)>,
    /// The span's `error.type`, or `None` for success.
    pub error_type: Option<&'static str>,
}

/// Classifies the text of a net/rpc error for the attribute `error.type`. An error without a class of its own is `_OTHER`.
pub fn error_type(text: &[u8]) -> &'static str {
    // Match the ACL errors first. They quote names that a user chose, and such a name could contain one of the other
    // phrases.
    let classes = [
        (WireText::PERMISSION_DENIED, "permission_denied"),
        (WireText::ACL_NOT_FOUND, "acl_not_found"),
        (WireText::RATE_LIMITED, "rate_limited"),
        (WireText::RATE_LIMITED_AT_LEADER, "rate_limited"),
        (WireText::RPC_RATE_EXCEEDED, "rate_limited"),
        (WireText::NO_LEADER, "no_leader"),
        (WireText::NO_PATH_TO_DATACENTER, "no_path_to_datacenter"),
    ];
    // Search only the start. A known phrase is preceded only by the prefixes that forwarding servers add, and the rest
    // of an error may quote megabytes of its request.
    let beginning = String::from_utf8_lossy(&text[..text.len().min(512)]);
    classes.iter().find(|(phrase, _)| beginning.contains(phrase.as_str())).map_or("_OTHER", |(_, class)| class)
}
