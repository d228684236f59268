//! Bounded queue of one output's lines, and the thread that writes them.
use std::{
    collections::VecDeque,
    io::{self, Write},
    sync::Arc,
    thread,
    time::Instant,
};

use parking_lot::{Condvar, Mutex};

/// Bytes of the lines that wait to be written to one output.
const QUEUE_BYTES_MAX: usize = 4 << 20;

/// Length from which a line is long. Long lines have room of their own, so that one caller's huge event displaces no ordinary event.
const LONG_LINE_BYTES: usize = 64 << 10;

/// Bytes of waiting long lines from which further long lines are dropped.
const LONG_LINES_BYTES_MAX: usize = 16 << 20;

pub(crate) struct LineQueue {
    state: Mutex<Queued>,
    changed: Condvar,
    /// Counts lost lines in a metric.
    count_dropped: fn(u64),
}

#[derive(Default)]
struct Queued {
    lines: VecDeque<Vec<u8>>,
    /// Bytes of `lines`, and of the line that is being written.
    bytes: usize,
    /// The part of `bytes` that is in long lines.
    long_bytes: usize,
    /// Lines that were dropped, and that the output does not report yet.
    dropped: u64,
}

impl LineQueue {
    /// Starts the thread. `report` formats the line that says how many lines were dropped.
    pub(super) fn start(
        output: Box<dyn Write + Send>,
        report: impl Fn(u64) -> Vec<u8> + Send + 'static,
    ) -> io::Result<Arc<Self>> {
        Self::start_thread("log", output, report, super::count_dropped)
    }

    /// As [`start`](Self::start), with another name for the thread and another metric.
    pub(crate) fn start_thread(
        name: &str,
        output: Box<dyn Write + Send>,
        report: impl Fn(u64) -> Vec<u8> + Send + 'static,
        count_dropped: fn(u64),
    ) -> io::Result<Arc<Self>> {
        let queue = Arc::new(Self { state: Mutex::default(), changed: Condvar::new(), count_dropped });
        let written = Arc::clone(&queue);
        thread::Builder::new().name(name.into()).spawn(move || written.write_to(output, &report))?;
        Ok(queue)
    }

    pub(crate) fn push(&self, line: Vec<u8>) {
        let mut state = self.state.lock();
        let is_full = match long_bytes(&line) {
            0 => state.bytes - state.long_bytes + line.len() > QUEUE_BYTES_MAX,
            // Its own length is no reason to drop a line, such as the dump of all metrics or the event of a large transaction.
            _ => state.long_bytes >= LONG_LINES_BYTES_MAX,
        };
        if is_full {
            state.dropped += 1;
            drop(state);
            return (self.count_dropped)(1);
        }
        state.bytes += line.len();
        state.long_bytes += long_bytes(&line);
        state.lines.push_back(line);
        self.changed.notify_all();
    }

    fn write_to(&self, mut output: Box<dyn Write + Send>, report: &dyn Fn(u64) -> Vec<u8>) {
        loop {
            let mut state = self.state.lock();
            self.changed.wait_while(&mut state, |state| state.lines.is_empty());
            let (line, unreported) = (state.lines.pop_front().unwrap_or_default(), state.dropped);
            drop(state);
            let is_reported = unreported > 0 && output.write_all(&report(unreported)).is_ok();
            let is_lost = output.write_all(&line).and_then(|()| output.flush()).is_err();
            if is_lost {
                (self.count_dropped)(1);
            }
            let mut state = self.state.lock();
            state.bytes -= line.len();
            state.long_bytes -= long_bytes(&line);
            state.dropped = state.dropped + u64::from(is_lost) - if is_reported { unreported } else { 0 };
            self.changed.notify_all();
        }
    }

    pub(crate) fn wait_until_written(&self, end: Instant) {
        self.changed.wait_while_until(&mut self.state.lock(), |state| state.bytes > 0, end);
    }
}

fn long_bytes(line: &[u8]) -> usize {
    if line.len() >= LONG_LINE_BYTES { line.len() } else { 0 }
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader};

    use super::*;

    #[test]
    fn a_long_line_is_queued_behind_others_and_displaces_only_long_lines() {
        let queue = LineQueue { state: Mutex::default(), changed: Condvar::new(), count_dropped: drop };
        [1, LONG_LINES_BYTES_MAX, LONG_LINE_BYTES, 2].into_iter().for_each(|length| queue.push(vec![0; length]));
        assert!(queue.state.lock().lines.iter().map(Vec::len).eq([1, LONG_LINES_BYTES_MAX, 2]));
    }

    #[test]
    fn a_stalled_reader_blocks_nobody_and_learns_how_many_lines_it_missed() {
        let (reader, writer) = io::pipe().unwrap();
        let queue = LineQueue::start(Box::new(writer), |lines| format!("WARN {lines}\n").into_bytes()).unwrap();
        let line = "x".repeat(1023) + "\n";
        let sent = 2 * QUEUE_BYTES_MAX / line.len();
        (0..sent).for_each(|_| queue.push(line.clone().into_bytes()));
        assert!(queue.state.lock().bytes <= QUEUE_BYTES_MAX);

        let (mut lines, mut received, mut dropped) = (BufReader::new(reader).lines(), 0, 0);
        while received + dropped < sent {
            match lines.next().unwrap().unwrap().strip_prefix("WARN ") {
                Some(report) => dropped += report.parse::<usize>().unwrap(),
                None => received += 1,
            }
        }
        assert!(dropped > 0 && received + dropped == sent, "{received} + {dropped}");
    }
}
