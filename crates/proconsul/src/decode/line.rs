//! Formats each decoded event as a line of text.
use std::{
    fmt::Display,
    io::{self, Write},
    time::Duration,
};

use proconsul_decode::{Body, Direction, Event, EventKind, GrpcEnd, GrpcOutcome, Message};
use proconsul_yamux::internal::{Flags, Header, Kind};

use super::{
    Detail,
    body::{Bodies, Rendered, without_zeros},
};

/// Most characters of a body on a short line.
const SHORT_CHARS: usize = 160;

/// Writes an event, and its body below it.
pub(super) fn event(out: &mut impl Write, event: &Event, bodies: &Bodies, how: Detail) -> io::Result<()> {
    let arrow = match event.direction {
        Some(Direction::ToServer) => "->",
        Some(Direction::ToClient) => "<-",
        None => "--",
    };
    let place = match event.stream {
        Some(stream) => format!("{}/{stream}", event.conn.0),
        None => event.conn.0.to_string(),
    };
    let (text, body) = describe(&event.what);
    writeln!(out, "{:>10.3} {place:<5} {arrow} {text}", event.at.as_secs_f64() * 1000.0)?;
    let Some(body) = body.filter(|_| how != Detail::None) else { return Ok(()) };
    let Rendered { json, mismatch } = bodies.show(body);
    let Some(json) = json else { return Ok(()) };
    if let Some(mismatch) = mismatch {
        let name = if body.type_name.is_empty() { "its type" } else { body.type_name };
        writeln!(out, "{INDENT}not as {name}: {}", escaped(&mismatch))?;
    }
    if how == Detail::Full {
        for line in format!("{json:#}").lines() {
            writeln!(out, "{INDENT}{}", escaped(line))?;
        }
        return Ok(());
    }
    let whole = without_zeros(json).to_string();
    match whole.char_indices().nth(SHORT_CHARS) {
        Some((at, _)) => writeln!(out, "{INDENT}{} … {} bytes", escaped(&whole[..at]), body.bytes.len()),
        None => writeln!(out, "{INDENT}{}", escaped(&whole)),
    }
}

const INDENT: &str = "                    ";

/// Describes an event in words, and returns its body.
fn describe(what: &EventKind) -> (String, Option<&Body>) {
    match what {
        EventKind::Opened { between, midway } => {
            let who = between.map(|(client, server)| format!(" {client} to {server}")).unwrap_or_default();
            let begins = if *midway { " (its beginning is not recorded)" } else { "" };
            (format!("connection{who}{begins}"), None)
        }
        EventKind::Route { label, carries, guessed } => {
            let guessed = if *guessed { " (guessed)" } else { "" };
            (format!("route {label}{guessed}: {carries}"), None)
        }
        EventKind::Ended => ("end".to_owned(), None),
        EventKind::Frame(header) => (frame(header), None),
        EventKind::Call(Message { method, row, seq, timeout, body }) => {
            let unknown = if row.is_none() { " (unknown method)" } else { "" };
            let limit = timeout.map(|limit| format!(" within {limit:?}")).unwrap_or_default();
            (format!("call {}{unknown} seq {seq}{limit}", escaped(method)), Some(body))
        }
        EventKind::Reply { message, error, took } => {
            let error = error.as_ref().map(|error| format!(" error: {}", escaped(error))).unwrap_or_default();
            let took = after(*took, " to a request that is not recorded");
            (format!("reply {} seq {}{took}{error}", escaped(&message.method), message.seq), Some(&message.body))
        }
        EventKind::Unanswered { method, seq, waited } => {
            (format!("no reply to {} seq {seq}, after {}", escaped(method), ms(*waited)), None)
        }
        EventKind::Value(body) => ("value".to_owned(), Some(body)),
        EventKind::Raft { call, body, reply: None } => (format!("raft {}", call.name()), Some(body)),
        EventKind::Raft { call, body, reply: Some((error, took)) } => {
            let error = error.as_ref().map(|error| format!(" error: {}", escaped(error))).unwrap_or_default();
            (format!("raft {} reply{}{error}", call.name(), after(*took, "")), Some(body))
        }
        EventKind::RaftEntry { index, term, kind, name, body } => {
            let name = name.as_ref().map(|name| format!(" {name}")).unwrap_or_default();
            (format!("raft entry {index} of term {term}: {kind}{name}"), Some(body))
        }
        EventKind::Snapshot { reply: false, body, .. } => ("snapshot request".to_owned(), Some(body)),
        EventKind::Snapshot { reply: true, body, took } => (format!("snapshot reply{}", after(*took, "")), Some(body)),
        EventKind::Archive { of, bytes, form } => {
            let form = if form.is_empty() { "" } else { &format!(" ({form})") };
            (format!("{of}: a stream of {bytes} bytes{form}"), None)
        }
        EventKind::Http2 { kind, flags, length } => {
            let flags = if *flags == 0 { String::new() } else { format!(" flags {flags:02x}") };
            (format!("http2 {}{flags} {length} bytes", kind.name()), None)
        }
        EventKind::GrpcCall { path, row, metadata } => {
            let unknown = if row.is_none() { " (unknown method)" } else { "" };
            let metadata: String =
                metadata.iter().map(|(name, value)| format!(" {}={}", escaped(name), escaped(value))).collect();
            (format!("grpc call {}{unknown}{metadata}", escaped(path)), None)
        }
        EventKind::GrpcMessage { path, number, body, took } => {
            let path = path.as_deref().unwrap_or("of a call that is not recorded");
            (format!("grpc message {number} {}{}", escaped(path), after(*took, "")), Some(body))
        }
        EventKind::GrpcEnd(GrpcEnd { path, whose, took }) => {
            let path = path.as_deref().unwrap_or("of a call that is not recorded");
            let how = match whose {
                GrpcOutcome::Status(code, message) if message.is_empty() => format!("status {code}"),
                GrpcOutcome::Status(code, message) => format!("status {code} {}", escaped(message)),
                GrpcOutcome::Reset(code) => format!("reset with code {code}"),
                GrpcOutcome::Cut => "no status".to_owned(),
            };
            (format!("grpc end {} {how}{}", escaped(path), after(*took, "")), None)
        }
        EventKind::Tls(record) => {
            let says = if record.says.is_empty() { String::new() } else { format!(": {}", escaped(&record.says)) };
            (format!("tls {} {} bytes{says}", record.kind, record.length), None)
        }
        EventKind::Opaque { of, bytes } => (format!("{bytes} bytes of {of}"), None),
        EventKind::Lost { bytes } => (format!("{bytes} bytes are not in the recording"), None),
        EventKind::Tail { bytes } => {
            (format!("{bytes} bytes of messages whose beginning is not in the recording"), None)
        }
        EventKind::Trouble { why, offset } => (
            format!("makes no sense from byte {offset} on: {}; the rest of this direction is skipped", escaped(why)),
            None,
        ),
        _ => ("an event that this version cannot describe".to_owned(), None),
    }
}

fn frame(header: &Header) -> String {
    let names = [(Flags::SYN, " SYN"), (Flags::ACK, " ACK"), (Flags::FIN, " FIN"), (Flags::RST, " RST")];
    let flags: String =
        names.iter().filter(|(flag, _)| header.flags.intersects(*flag)).map(|(_, name)| *name).collect();
    match header.kind {
        Kind::Data => format!("yamux data{flags} {} bytes", header.length),
        Kind::WindowUpdate => format!("yamux window update{flags} +{}", header.length),
        Kind::Ping => format!("yamux ping{flags} {}", header.length),
        Kind::GoAway => format!("yamux go away{flags} code {}", header.length),
    }
}

fn after(took: Option<Duration>, otherwise: &str) -> String {
    took.map_or_else(|| otherwise.to_owned(), |took| format!(" after {}", ms(took)))
}

fn ms(time: Duration) -> String {
    format!("{:.3} ms", time.as_secs_f64() * 1000.0)
}

/// Escapes control characters, which a terminal would obey, in a peer's text.
fn escaped(text: impl Display) -> String {
    let text = text.to_string();
    if text.chars().any(char::is_control) {
        text.chars().flat_map(|c| if c.is_control() { c.escape_default().collect() } else { vec![c] }).collect()
    } else {
        text
    }
}
