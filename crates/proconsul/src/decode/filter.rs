//! Selection of events by connection, stream and method.
use proconsul_decode::{Event, EventKind, GrpcEnd};

/// Conditions for events to be shown; an empty one always holds.
pub(super) struct Filter {
    conns: Vec<u64>,
    streams: Vec<u32>,
    method: Option<String>,
    calls: bool,
}

impl Filter {
    pub(super) fn new(conns: &[u64], streams: &[u32], method: Option<&str>, calls: bool) -> Self {
        let method = method.map(str::to_lowercase);
        Self { conns: conns.to_vec(), streams: streams.to_vec(), method, calls }
    }

    pub(super) fn shows(&self, event: &Event) -> bool {
        let of_conn = self.conns.is_empty() || self.conns.contains(&event.conn.0);
        let of_stream = self.streams.is_empty() || event.stream.is_some_and(|stream| self.streams.contains(&stream));
        let frame = matches!(event.what, EventKind::Frame(_) | EventKind::Http2 { .. } | EventKind::Tls(_));
        let named = match &self.method {
            None => true,
            Some(pattern) => name(&event.what).is_some_and(|name| name.to_lowercase().contains(pattern)),
        };
        of_conn && of_stream && named && !(self.calls && frame)
    }
}

/// Name of the call that an event is part of.
fn name(what: &EventKind) -> Option<&str> {
    match what {
        EventKind::Call(message) | EventKind::Reply { message, .. } => Some(&message.method),
        EventKind::Unanswered { method, .. } => Some(method),
        EventKind::Raft { call, .. } => Some(call.name()),
        EventKind::RaftEntry { name, kind, .. } => Some(name.as_deref().unwrap_or(kind)),
        EventKind::GrpcCall { path, .. } => Some(path),
        EventKind::GrpcMessage { path, .. } | EventKind::GrpcEnd(GrpcEnd { path, .. }) => path.as_deref(),
        _ => None,
    }
}
