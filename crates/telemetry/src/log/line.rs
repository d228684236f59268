//! The forms of a line. Whatever a client has put into a message or a value, an event is one line without control characters.
use std::{
    collections::BTreeMap,
    fmt::{self, Write as _},
};

use serde_json::Value;
use time::OffsetDateTime;
use tracing::{
    Level,
    field::{Field, Visit},
};

use super::syslog;

/// hclog's logger names, by the crate that logs. Every other crate is a part of the server.
const MODULES: &[(&str, &str)] = &[
    ("openraft", "agent.server.raft"),
    ("proconsul", "agent"),
    ("proconsul_agent", "agent"),
    ("proconsul_config", "agent"),
    ("proconsul_dns", "agent.dns"),
    ("proconsul_gossip", "agent.server.serf"),
    ("proconsul_http", "agent.http"),
    ("proconsul_node", "agent"),
    ("proconsul_raft", "agent.server.raft"),
    ("proconsul_router", "agent.router"),
    ("proconsul_telemetry", "agent"),
];

/// Form of a line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Form {
    /// `2026-01-02T03:04:05.678901Z  INFO conn{id=7}: proconsul_mux: text key="value"`
    Spans { colours: bool },
    /// `2026-01-02T03:04:05.678Z [INFO]  agent.server: text: key=value`
    Hclog,
    /// `{"@level":"info","@message":"text","@module":"agent.server","@timestamp":"…","key":"value"}`
    Json,
}

/// Value of a field.
#[derive(Clone, Debug)]
pub(super) enum FieldValue {
    /// A number or a boolean.
    Plain(Value),
    /// A string.
    Text(String),
    /// The output of `Display` or `Debug`.
    Formatted(String),
}

pub(super) type Pair = (&'static str, FieldValue);

/// Message and values of an event or a span.
#[derive(Default)]
pub(super) struct Fields {
    message: String,
    pub(super) values: Vec<Pair>,
}

impl Visit for Fields {
    fn record_f64(&mut self, field: &Field, value: f64) {
        self.values.push((field.name(), FieldValue::Plain(value.into())));
    }

    fn record_i64(&mut self, field: &Field, value: i64) {
        self.values.push((field.name(), FieldValue::Plain(value.into())));
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        self.values.push((field.name(), FieldValue::Plain(value.into())));
    }

    fn record_bool(&mut self, field: &Field, value: bool) {
        self.values.push((field.name(), FieldValue::Plain(value.into())));
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        match field.name() {
            "message" => self.message.push_str(value),
            name => self.values.push((name, FieldValue::Text(value.to_owned()))),
        }
    }

    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        let mut text = String::new();
        // Unlike `format!`, this does not panic if the value's formatting fails.
        let _incomplete = write!(text, "{value:?}");
        match field.name() {
            "message" => self.message = text,
            name => self.values.push((name, FieldValue::Formatted(text))),
        }
    }
}

/// An event, ready to be formatted.
pub(super) struct Line<'a> {
    pub(super) time: OffsetDateTime,
    level: Level,
    target: &'a str,
    pub(super) fields: Fields,
    /// The enclosing spans as text, the outermost first.
    pub(super) spans: String,
    /// Values of the enclosing spans.
    pub(super) span_values: Vec<Pair>,
}

impl<'a> Line<'a> {
    pub(super) fn new(level: Level, target: &'a str) -> Self {
        let (time, fields) = (OffsetDateTime::now_utc(), Fields::default());
        Self { time, level, target, fields, spans: String::new(), span_values: Vec::new() }
    }

    /// Creates a line of the log itself.
    pub(super) fn own(level: Level, message: &str) -> Self {
        let mut line = Self::new(level, module_path!());
        line.fields.message.push_str(message);
        line
    }

    /// Formats the line for an output. With a `facility`, syslog's header replaces hclog's time and level; JSON stays whole.
    pub(super) fn for_output(&self, form: Form, facility: Option<u8>) -> Vec<u8> {
        let Some(facility) = facility else { return self.format(form).into_bytes() };
        let mut text = syslog::header(facility, self.level, syslog::local(self.time));
        let _infallible =
            if form == Form::Json { self.write_json(&mut text) } else { self.write_hclog_message(&mut text) };
        text.push('\n');
        text.into_bytes()
    }

    /// Formats the line, with its line end.
    pub(super) fn format(&self, form: Form) -> String {
        let mut text = String::with_capacity(160);
        // Writing to a String does not fail.
        let _ = match form {
            Form::Spans { colours } => self.write_with_spans(&mut text, colours),
            Form::Hclog => self.write_hclog(&mut text),
            Form::Json => self.write_json(&mut text),
        };
        text.push('\n');
        text
    }

    fn write_with_spans(&self, to: &mut String, colours: bool) -> fmt::Result {
        let (time, level) = (self.timestamp(6), self.level.as_str());
        if colours {
            let colour = match self.level {
                Level::ERROR => 31,
                Level::WARN => 33,
                Level::INFO => 32,
                Level::DEBUG => 34,
                Level::TRACE => 35,
            };
            write!(to, "\x1b[2m{time}\x1b[0m \x1b[{colour}m{level:>5}\x1b[0m ")?;
        } else {
            write!(to, "{time} {level:>5} ")?;
        }
        let gap = if self.spans.is_empty() { "" } else { " " };
        write!(to, "{}{gap}{}: {}", self.spans, self.target, Escaped(&self.fields.message))?;
        self.fields.values.iter().try_for_each(|pair| write!(to, " {}", WithSpans(pair)))
    }

    fn write_hclog(&self, to: &mut String) -> fmt::Result {
        let level = format!("[{}]", self.level.as_str());
        write!(to, "{} {level:<7} ", self.timestamp(3))?;
        self.write_hclog_message(to)
    }

    fn write_hclog_message(&self, to: &mut String) -> fmt::Result {
        write!(to, "{}: {}", self.module(), Escaped(&self.fields.message))?;
        for (at, (name, value)) in self.all_values().enumerate() {
            write!(to, "{} {name}=", if at == 0 { ":" } else { "" })?;
            match value {
                FieldValue::Plain(value) => write!(to, "{value}")?,
                FieldValue::Text(text) | FieldValue::Formatted(text) => {
                    let is_word = !text.is_empty() && text.bytes().all(|byte| (b'-'..=b'~').contains(&byte));
                    if is_word { to.push_str(text) } else { write!(to, "{text:?}")? }
                }
            }
        }
        Ok(())
    }

    fn write_json(&self, to: &mut String) -> fmt::Result {
        let value = |value: &FieldValue| match value {
            FieldValue::Plain(value) => value.clone(),
            FieldValue::Text(text) | FieldValue::Formatted(text) => text.as_str().into(),
        };
        let mut object: BTreeMap<&str, Value> = self.all_values().map(|(name, it)| (*name, value(it))).collect();
        object.extend([
            ("@level", self.level.as_str().to_ascii_lowercase().into()),
            ("@message", self.fields.message.as_str().into()),
            ("@module", self.module().into()),
            ("@timestamp", self.timestamp(6).into()),
        ]);
        to.push_str(&serde_json::to_string(&object).map_err(|_| fmt::Error)?);
        Ok(())
    }

    fn all_values(&self) -> impl Iterator<Item = &Pair> {
        self.span_values.iter().chain(&self.fields.values)
    }

    fn module(&self) -> &'static str {
        let name = self.target.split("::").next().unwrap_or_default();
        MODULES.iter().find(|(of, _)| *of == name).map_or("agent.server", |(_, module)| module)
    }

    /// Formats the time in RFC 3339, with up to nine digits of a second's fraction.
    fn timestamp(&self, digits: usize) -> String {
        let (date, (hour, minute, second, nanos)) = (self.time.date(), self.time.to_hms_nano());
        format!("{date}T{hour:02}:{minute:02}:{second:02}.{:.digits$}Z", format!("{nanos:09}"))
    }
}

/// Formats the line that tells an output's reader how many lines it has missed.
pub(super) fn dropped_report(lines: u64, form: Form, facility: Option<u8>) -> Vec<u8> {
    let text = format!("{lines} lines of this log were dropped, because its reader did not take them");
    Line::own(Level::WARN, &text).for_output(form, facility)
}

/// Text with its control characters escaped.
struct Escaped<'a>(&'a str);

impl fmt::Display for Escaped<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.chars().try_for_each(|it| if it.is_control() { it.escape_debug().fmt(f) } else { f.write_char(it) })
    }
}

/// A value in [`Form::Spans`]. Only strings are quoted.
struct WithSpans<'a>(&'a Pair);

impl fmt::Display for WithSpans<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            (name, FieldValue::Plain(value)) => write!(f, "{name}={value}"),
            (name, FieldValue::Text(text)) => write!(f, "{name}={text:?}"),
            (name, FieldValue::Formatted(text)) => write!(f, "{name}={}", Escaped(text)),
        }
    }
}

/// Values of a span: `{a=1 b=2}`, or nothing if it has none.
pub(super) struct InBraces<'a>(pub(super) &'a [Pair]);

impl fmt::Display for InBraces<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, pair) in self.0.iter().enumerate() {
            write!(f, "{}{}", if at == 0 { '{' } else { ' ' }, WithSpans(pair))?;
        }
        f.write_str(if self.0.is_empty() { "" } else { "}" })
    }
}
