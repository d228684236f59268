//! Decodes gRPC calls, each on one HTTP/2 stream, into events for their metadata, messages and final status.

use std::time::Duration;

use proconsul_proto::methods;
use proconsul_types::{GrpcRow, internal::GRPC_PREFIX_BYTES};

use crate::{
    Body, Direction, Encoding, EventKind, GrpcEnd, GrpcOutcome, MESSAGE_BYTES_MAX,
    layer::{Broken, EventSink},
    values::Values,
};

/// The maximum number of headers that are kept from one header block. `FIELD_BYTES_MAX` limits the length of each.
const FIELDS_MAX: usize = 32;
const FIELD_BYTES_MAX: usize = 4096;

/// Headers that every call has, and that are not kept.
const USUAL: &[&str] =
    &[":method", ":scheme", ":authority", "te", "content-type", "accept-encoding", "grpc-accept-encoding"];

/// Headers whose values are shown: HTTP headers, trace headers and Consul's query options. The `grpc-` headers other than `grpc-metadata-`
/// are shown too. Any other header may hold a credential.
const SHOWN: &[&str] = &[
    ":path",
    ":status",
    "user-agent",
    "traceparent",
    "tracestate",
    "allow-not-modified-response",
    "allow-stale",
    "max-age",
    "max-query-time",
    "max-stale-duration",
    "min-query-index",
    "must-revalidate",
    "require-consistent",
    "stale-if-error",
    "use-cache",
    "x-consul-consistency-mode",
];

/// One HTTP/2 header field of a recorded gRPC call.
#[derive(Clone, Debug)]
pub(crate) struct Field {
    name: String,
    value: String,
}

impl Field {
    /// Prepares a header for display, and hides its value if that may be a credential. Returns `None` if the header is one that every gRPC
    /// call has, if it is too long, or if `kept` is full.
    pub(crate) fn of(name: &[u8], value: &[u8], kept: &[Self]) -> Option<Self> {
        if kept.len() >= FIELDS_MAX || name.len() + value.len() > FIELD_BYTES_MAX {
            return None;
        }
        let name = String::from_utf8_lossy(name).into_owned();
        if USUAL.contains(&name.as_str()) {
            return None;
        }
        let is_own = name.strip_prefix("grpc-").is_some_and(|rest| !rest.starts_with("metadata-"));
        let is_shown = is_own || SHOWN.contains(&name.as_str());
        let value = if is_shown { String::from_utf8_lossy(value).into_owned() } else { "<hidden>".to_owned() };
        Some(Self { name, value })
    }
}

/// State of one call.
#[derive(Debug, Default)]
pub(crate) struct Grpc {
    path: Option<String>,
    row: Option<&'static GrpcRow>,
    since: Option<Duration>,
    held: [Values; 2],
    numbers: [u64; 2],
    broken: Broken,
    ended: [bool; 2],
    /// True once the event for the end of this call has been emitted.
    told: bool,
}

impl Grpc {
    pub(crate) fn headers(&mut self, out: &mut EventSink<'_>, direction: Direction, fields: Vec<Field>, ends: bool) {
        let value = |name: &str| fields.iter().find(|field| field.name == name).map(|field| field.value.clone());
        if direction == Direction::ToServer {
            if self.since.is_some() {
                return;
            }
            self.since = Some(out.at());
            self.path = value(":path");
            self.row = self.path.as_deref().and_then(methods::find);
            let metadata = fields.into_iter().filter(|field| field.name != ":path");
            let metadata = metadata.map(|Field { name, value }| (name, value)).collect();
            let path = self.path.clone().unwrap_or_default();
            out.emit(direction, EventKind::GrpcCall { path, row: self.row, metadata });
            return;
        }
        let status = value("grpc-status").and_then(|code| code.parse().ok());
        let http = value(":status").filter(|status| status != "200");
        match (status, http) {
            (Some(code), _) => {
                let message = value("grpc-message").map(|text| unescaped(&text)).unwrap_or_default();
                self.tell_end(out, direction, GrpcOutcome::Status(code, message));
            }
            (None, Some(status)) if ends => {
                self.tell_end(out, direction, GrpcOutcome::Status(UNKNOWN, format!("HTTP status {status}")));
            }
            _ => {}
        }
    }

    pub(crate) fn data(&mut self, out: &mut EventSink<'_>, direction: Direction, data: &[u8]) {
        if self.broken.is(direction) {
            return;
        }
        self.held[direction.index()].push(data);
        loop {
            let held = &mut self.held[direction.index()];
            let Some(length) = held.prefix() else { return };
            if length > MESSAGE_BYTES_MAX {
                let why = format!("a gRPC message of {length} bytes");
                return self.broken.report(out, direction, held.offset(), why);
            }
            let Some(mut bytes) = held.exactly(GRPC_PREFIX_BYTES + length) else { return };
            let compressed = bytes[0] != 0;
            let message = bytes.split_off(GRPC_PREFIX_BYTES);
            let type_name = self.row.map_or("", |row| match direction {
                Direction::ToServer => row.row.arg,
                Direction::ToClient => row.row.reply,
            });
            let encoding = if compressed { Encoding::Compressed } else { Encoding::Protobuf };
            let number = self.numbers[direction.index()];
            self.numbers[direction.index()] += 1;
            let took = self.since.filter(|_| direction == Direction::ToClient);
            let took = took.map(|since| out.at().saturating_sub(since));
            let body = Body { type_name, encoding, bytes: message };
            out.emit(direction, EventKind::GrpcMessage { path: self.path.clone(), number, body, took });
        }
    }

    /// Ends one direction; returns true once both have ended.
    pub(crate) fn half_end(&mut self, out: &mut EventSink<'_>, direction: Direction) -> bool {
        let held = &self.held[direction.index()];
        if !held.is_empty() {
            let why = format!("a gRPC message ends after {} bytes of it", held.len());
            self.broken.report(out, direction, held.offset(), why);
        }
        self.ended[direction.index()] = true;
        self.ended == [true; 2]
    }

    pub(crate) fn reset(&mut self, out: &mut EventSink<'_>, direction: Direction, code: u32) {
        self.tell_end(out, direction, GrpcOutcome::Reset(code));
    }

    /// Ends the call because the connection or the recording has ended.
    pub(crate) fn cut(&mut self, out: &mut EventSink<'_>) {
        self.tell_end(out, Direction::ToClient, GrpcOutcome::Cut);
    }

    fn tell_end(&mut self, out: &mut EventSink<'_>, direction: Direction, whose: GrpcOutcome) {
        if self.told {
            return;
        }
        self.told = true;
        let took = self.since.map(|since| out.at().saturating_sub(since));
        out.emit(direction, EventKind::GrpcEnd(GrpcEnd { path: self.path.clone(), whose, took }));
    }
}

/// gRPC's status code for errors without one.
const UNKNOWN: u32 = 2;

impl Values {
    /// Returns the length of the next gRPC message according to its prefix, or `None` if the prefix is incomplete.
    fn prefix(&self) -> Option<usize> {
        let [_, l0, l1, l2, l3] = self.first()?;
        Some(u32::from_be_bytes([l0, l1, l2, l3]) as usize)
    }
}

/// Decodes a status message in a header, in which gRPC escapes unprintable bytes as `%0a`.
fn unescaped(text: &str) -> String {
    percent_encoding::percent_decode_str(text).decode_utf8_lossy().into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_values_of_known_headers_are_shown() {
        let value = |name: &str| Field::of(name.as_bytes(), b"value", &[]).unwrap().value;
        assert_eq!(["grpc-timeout", "min-query-index"].map(value), ["value"; 2]);
        assert_eq!(["x-consul-token", "x-api-key", "grpc-metadata-token"].map(value), ["<hidden>"; 3]);
    }
}
