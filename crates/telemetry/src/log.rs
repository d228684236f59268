//! The log of a process, which never blocks and never panics.
//!
//! Raft logs while it holds its state, so a write that waits or panics would stop elections. Each output therefore has a bounded queue
//! and a dedicated thread. A line is dropped if the queue is full (the reader has stalled) or the write fails (the reader is gone).
pub(crate) mod file; // log files and their rotation
mod layer; // events of `tracing`, filtered and sent to the outputs
mod line; // the forms of a line
pub(crate) mod queue; // bounded queue of an output
mod syslog; // the local syslog daemon
#[cfg(test)]
mod tests;

use std::{
    io::{self, IsTerminal, Write},
    sync::{Arc, OnceLock},
    thread,
    time::{Duration, Instant},
};

use bytes::Bytes;
use parking_lot::RwLock;
use proconsul_types::internal::metric;
use tokio::sync::mpsc;
use tracing::{Level, callsite::rebuild_interest_cache};
use tracing_subscriber::{filter::Targets, layer::SubscriberExt};

use self::{file::LogFile, layer::LogLayer, line::Form, queue::LineQueue, syslog::Syslog};
use crate::{Console, LogSettings};

/// Most listeners of [`Log::monitor`] at a time.
pub const MONITORS_MAX: usize = 64;

/// Lines that wait for one listener of [`Log::monitor`]; Consul's number. Further lines are lost to that listener only.
pub(crate) const MONITOR_LINES_MAX: usize = 512;

/// Time for which a process that exits waits for its last lines to be written.
const FLUSH_TIME_MAX: Duration = Duration::from_secs(2);

/// Log of the process; unset until [`Log::install`].
static INSTALLED: OnceLock<Log> = OnceLock::new();

/// Reason why the log cannot start or change.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum LogError {
    /// `log_level` is neither a level nor a list of directives.
    #[error("log level {0:?} is not known: use trace, debug, info, warn or error")]
    Level(String),
    /// `syslog_facility` is not a facility.
    #[error("syslog_facility {0:?} is not known: use one such as LOCAL0 or DAEMON")]
    Facility(String),
    /// `log_file` cannot be opened.
    #[error("log_file {} cannot be opened: its directory must exist and be writable", .path.display())]
    File {
        /// Path of the file.
        path: std::path::PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// A thread of the log cannot be started.
    #[error("failed to start a thread of the log")]
    Thread(#[source] io::Error),
    /// The process has a subscriber of `tracing` already.
    #[error("another log is installed in this process: install only one")]
    Installed,
    /// The log has [`MONITORS_MAX`] listeners.
    #[error("the log has {MONITORS_MAX} listeners already: close one, and try again")]
    TooManyMonitors,
}

/// Handle of the process's log. Clones share it.
#[derive(Clone)]
pub struct Log(Arc<Shared>);

struct Shared {
    /// The console comes first.
    outputs: Vec<Output>,
    listening: RwLock<Listening>,
}

struct Output {
    queue: Arc<LineQueue>,
    form: Form,
    /// Syslog's facility; `None` for any other output.
    facility: Option<u8>,
}

/// Everything that decides which events are wanted.
struct Listening {
    filter: Targets,
    monitors: Vec<Monitor>,
}

struct Monitor {
    level: Level,
    form: Form,
    lines: mpsc::Sender<Bytes>,
}

impl Log {
    /// Sends the events of `tracing`, and the messages of panics, to the configured outputs. A process can do so once.
    ///
    /// # Errors
    /// A setting is invalid, the file cannot be opened, or a log is installed already.
    pub fn install(settings: &LogSettings) -> Result<Self, LogError> {
        let log = match settings.console {
            Console::Stdout => Self::start(settings, io::stdout(), Form::Hclog)?,
            Console::Stderr => {
                let is_plain = std::env::var_os("NO_COLOR").is_some_and(|value| !value.is_empty());
                Self::start(settings, io::stderr(), Form::Spans { colours: io::stderr().is_terminal() && !is_plain })?
            }
        };
        let subscriber = tracing_subscriber::registry().with(LogLayer(log.clone()));
        tracing::subscriber::set_global_default(subscriber).map_err(|_| LogError::Installed)?;
        INSTALLED.get_or_init(|| log.clone());
        std::panic::set_hook(Box::new(|panic| {
            let backtrace = std::backtrace::Backtrace::capture();
            let is_captured = backtrace.status() == std::backtrace::BacktraceStatus::Captured;
            let backtrace = if is_captured { format!("\n{backtrace}") } else { String::new() };
            let text = format!("thread '{}' {panic}{backtrace}\n", thread::current().name().unwrap_or("<unnamed>"));
            INSTALLED.get().iter().for_each(|log| log.report_panic(&text));
        }));
        if settings.syslog && Syslog::default().connect().is_err() {
            tracing::warn!(
                "enable_syslog is set, but no syslog daemon listens at /dev/log; lines are lost until one does"
            );
        }
        Ok(log)
    }

    fn start(settings: &LogSettings, console: impl Write + Send + 'static, form: Form) -> Result<Self, LogError> {
        let listening = Listening { filter: parse_filter(&settings.level)?, monitors: Vec::new() };
        let output = |to: Box<dyn Write + Send>, form, facility| {
            let form = if settings.json { Form::Json } else { form };
            let report = move |lines| line::dropped_report(lines, form, facility);
            LineQueue::start(to, report).map(|queue| Output { queue, form, facility }).map_err(LogError::Thread)
        };
        let mut outputs = vec![output(Box::new(console), form, None)?];
        if let Some(path) = &settings.file {
            let file = LogFile::open(path, settings).map_err(|source| LogError::File { path: path.clone(), source })?;
            outputs.push(output(Box::new(file), Form::Hclog, None)?);
        }
        if settings.syslog {
            let name = &settings.syslog_facility;
            let facility = syslog::facility(name).ok_or_else(|| LogError::Facility(name.clone()))?;
            outputs.push(output(Box::<Syslog>::default(), Form::Hclog, Some(facility))?);
        }
        Ok(Self(Arc::new(Shared { outputs, listening: RwLock::new(listening) })))
    }

    /// Replaces `log_level`, as on SIGHUP.
    ///
    /// # Errors
    /// The level is not known. Nothing changes then.
    pub fn set_level(&self, level: &str) -> Result<(), LogError> {
        let filter = parse_filter(level)?;
        self.0.listening.write().filter = filter;
        rebuild_interest_cache();
        Ok(())
    }

    /// Subscribes to proconsul's own events from `level` upwards, whatever `log_level` is. Each item is one line with its line end, in
    /// hclog's text or JSON form. Events of libraries are left out: HTTP/2 events show headers, which include tokens.
    ///
    /// # Errors
    /// The log has [`MONITORS_MAX`] listeners.
    pub fn monitor(&self, level: Level, json: bool) -> Result<mpsc::Receiver<Bytes>, LogError> {
        let (lines, receiver) = mpsc::channel(MONITOR_LINES_MAX);
        {
            let monitors = &mut self.0.listening.write().monitors;
            monitors.retain(|monitor| !monitor.lines.is_closed());
            if monitors.len() >= MONITORS_MAX {
                return Err(LogError::TooManyMonitors);
            }
            monitors.push(Monitor { level, form: if json { Form::Json } else { Form::Hclog }, lines });
        }
        rebuild_interest_cache();
        Ok(receiver)
    }

    /// Writes a text to the console in one piece, by way of its queue. Without an installed log, it goes to the standard error.
    pub fn write_raw(text: &str) {
        match INSTALLED.get().and_then(|log| log.0.outputs.first()) {
            Some(console) => console.queue.push(text.as_bytes().to_vec()),
            // A failure has nowhere to be reported.
            None => drop(io::stderr().write_all(text.as_bytes())),
        }
    }

    /// Waits until the queued lines of the installed log are written, for at most two seconds.
    pub fn flush() {
        INSTALLED.get().iter().for_each(|log| log.wait_until_written(FLUSH_TIME_MAX));
    }

    fn wait_until_written(&self, limit: Duration) {
        let end = Instant::now() + limit;
        self.0.outputs.iter().for_each(|output| output.queue.wait_until_written(end));
    }

    /// A panic is one line where programs read the log, and keeps its line ends where people do.
    fn report_panic(&self, text: &str) {
        let line = line::Line::own(Level::ERROR, text.trim_end());
        for Output { queue, form, facility } in &self.0.outputs {
            queue.push(match form {
                Form::Spans { .. } => text.as_bytes().to_vec(),
                _ => line.for_output(*form, *facility),
            });
        }
    }
}

impl std::fmt::Debug for Log {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Log").finish_non_exhaustive()
    }
}

/// Parses one of Consul's level names, or a list of directives.
fn parse_filter(text: &str) -> Result<Targets, LogError> {
    let level = if text.eq_ignore_ascii_case("err") { "error" } else { text };
    // The consensus library logs each failed message as an error. The Raft crate logs the events that matter.
    let quiet = if level.eq_ignore_ascii_case("trace") || level.contains("openraft") { "" } else { "openraft=off," };
    format!("{quiet}{}", without_spans(level)).parse().map_err(|_| LogError::Level(text.to_owned()))
}

/// Removes the span from directives such as `proconsul_mux[conn{peer=…}]=debug`, so that the level holds for the whole module.
fn without_spans(directives: &str) -> String {
    let mut parts = directives.split('[');
    let before = parts.next().unwrap_or_default();
    let plain: String =
        [before].into_iter().chain(parts.map(|part| part.split_once(']').map_or(part, |(_, after)| after))).collect();
    plain.split(',').map(|directive| directive.trim_start_matches('=')).collect::<Vec<_>>().join(",")
}

#[cfg(test)]
#[test]
fn a_directive_with_a_span_sets_the_level_of_its_module() {
    let filter = parse_filter("warn,proconsul_mux[conn{route=rpc,peer}]=debug").unwrap();
    assert!(filter.would_enable("proconsul_mux", &Level::DEBUG) && !filter.would_enable("other", &Level::INFO));
    assert!(parse_filter("[conn]=debug").unwrap().would_enable("other", &Level::DEBUG));
}

/// Adds to the metric of dropped lines. The log never calls this while it holds a queue's lock.
pub(crate) fn count_dropped(lines: u64) {
    metrics::counter!(metric::LOG_DROPPED.name).increment(lines);
}
