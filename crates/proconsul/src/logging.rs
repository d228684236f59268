//! The server's log on the standard error, which never blocks and never panics.
//!
//! Raft logs while it holds its state, so a write that waits or panics would stop elections. Lines therefore go into a bounded queue,
//! and one thread writes them. A line is dropped if the queue is full (the reader has stalled) or the write fails (the reader is gone).
use std::{
    collections::VecDeque,
    io::{self, IsTerminal, Write},
    sync::{Arc, OnceLock},
    thread,
    time::Duration,
};

use parking_lot::{Condvar, Mutex};
use proconsul_types::metric;
use tracing_subscriber::EnvFilter;

/// Bytes of the lines that wait to be written.
const QUEUE_BYTES_MAX: usize = 4 << 20;

/// Time for which a process that exits waits for its last lines to be written.
const FLUSH_TIME_MAX: Duration = Duration::from_secs(2);

/// Queue of the process; unset unless it is a server.
static QUEUE: OnceLock<Arc<LineQueue>> = OnceLock::new();

/// Sends the events of `tracing`, and the messages of panics, to the standard error.
///
/// # Errors
/// The writing thread cannot be started.
pub(crate) fn install(filter: EnvFilter) -> io::Result<()> {
    let colours = io::stderr().is_terminal() && std::env::var_os("NO_COLOR").is_none_or(|value| value.is_empty());
    let queue = LineQueue::start(io::stderr())?;
    QUEUE.get_or_init(|| Arc::clone(&queue));
    tracing_subscriber::fmt().with_env_filter(filter).with_writer(queue).with_ansi(colours).init();
    std::panic::set_hook(Box::new(|panic| {
        let backtrace = std::backtrace::Backtrace::capture();
        let is_captured = backtrace.status() == std::backtrace::BacktraceStatus::Captured;
        let backtrace = if is_captured { format!("\n{backtrace}") } else { String::new() };
        to_stderr(&format!("thread '{}' {panic}{backtrace}\n", thread::current().name().unwrap_or("<unnamed>")));
    }));
    Ok(())
}

/// Writes a text to the standard error in one piece: in a server by way of the queue. A failure has nowhere to be reported.
pub(crate) fn to_stderr(text: &str) {
    match QUEUE.get() {
        Some(queue) => queue.push(text.as_bytes()),
        None => drop(io::stderr().write_all(text.as_bytes())),
    }
}

/// Waits until the queued lines are written, for at most [`FLUSH_TIME_MAX`].
pub(crate) fn flush() {
    if let Some(queue) = QUEUE.get() {
        queue.wait_until_written(FLUSH_TIME_MAX);
    }
}

/// Adds to the metric of dropped lines. The log never calls this while it holds its queue's lock.
pub(crate) fn count_dropped(lines: u64) {
    metrics::counter!(metric::LOG_DROPPED.name).increment(lines);
}

#[derive(Default)]
struct LineQueue {
    state: Mutex<Queued>,
    changed: Condvar,
}

#[derive(Default)]
struct Queued {
    lines: VecDeque<Vec<u8>>,
    /// Bytes of `lines`, and of the line that is being written.
    bytes: usize,
    /// Lines that were dropped, and that the output does not report yet.
    dropped: u64,
}

impl LineQueue {
    fn start(output: impl Write + Send + 'static) -> io::Result<Arc<Self>> {
        let queue = Arc::new(Self::default());
        let written = Arc::clone(&queue);
        thread::Builder::new().name("log".into()).spawn(move || written.write_to(output))?;
        Ok(queue)
    }

    fn push(&self, line: &[u8]) {
        let mut state = self.state.lock();
        // An empty queue takes a text of any length, such as the dump of all metrics.
        if state.bytes > 0 && state.bytes + line.len() > QUEUE_BYTES_MAX {
            state.dropped += 1;
            drop(state);
            return count_dropped(1);
        }
        state.bytes += line.len();
        state.lines.push_back(line.to_vec());
        self.changed.notify_all();
    }

    fn write_to(&self, mut output: impl Write) {
        loop {
            let mut state = self.state.lock();
            self.changed.wait_while(&mut state, |state| state.lines.is_empty());
            let (line, unreported) = (state.lines.pop_front().unwrap_or_default(), state.dropped);
            drop(state);
            let report =
                || format!("WARN {unreported} lines of this log were dropped, because its reader did not take them\n");
            let is_reported = unreported > 0 && output.write_all(report().as_bytes()).is_ok();
            let is_lost = output.write_all(&line).is_err();
            if is_lost {
                count_dropped(1);
            }
            let mut state = self.state.lock();
            state.bytes -= line.len();
            state.dropped = state.dropped + u64::from(is_lost) - if is_reported { unreported } else { 0 };
            self.changed.notify_all();
        }
    }

    fn wait_until_written(&self, limit: Duration) {
        self.changed.wait_while_for(&mut self.state.lock(), |state| state.bytes > 0, limit);
    }
}

/// `tracing` writes each event by one call.
impl Write for &LineQueue {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        self.push(line);
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader};

    use super::*;

    #[test]
    fn a_stalled_reader_blocks_nobody_and_learns_how_many_lines_it_missed() {
        let (reader, writer) = io::pipe().unwrap();
        let (queue, line) = (LineQueue::start(writer).unwrap(), "x".repeat(1023) + "\n");
        let sent = 2 * QUEUE_BYTES_MAX / line.len();
        (0..sent).for_each(|_| queue.push(line.as_bytes()));
        assert!(queue.state.lock().bytes <= QUEUE_BYTES_MAX);

        let (mut lines, mut received, mut dropped) = (BufReader::new(reader).lines(), 0, 0);
        while received + dropped < sent {
            match lines.next().unwrap().unwrap().strip_prefix("WARN ") {
                Some(report) => dropped += report.split(' ').next().unwrap().parse::<usize>().unwrap(),
                None => received += 1,
            }
        }
        assert!(dropped > 0 && received + dropped == sent, "{received} + {dropped}");
    }
}
