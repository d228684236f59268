//! Repeats the reports of failed tests at the end of CI's log, because a build service may keep only that end.
use std::{
    io::{self, BufRead, BufReader, Write},
    process::{Command, Stdio},
    sync::mpsc,
    thread,
    time::Duration,
};

use anyhow::{Context, Result, ensure};

/// Most lines that are repeated of a test's panic.
const PANIC_LINES_MAX: usize = 20;

/// Most characters that are repeated of a line.
const LINE_CHARS_MAX: usize = 400;

/// Time to wait for the end of the output after cargo has exited. A process that a test has left behind may keep the pipe open.
const OUTPUT_TIMEOUT: Duration = Duration::from_secs(5);

/// Runs a `cargo test`, and passes its output on.
///
/// # Errors
/// A command that cannot be started, or fails. The error names each failed test, and quotes the beginning of its panic.
pub(super) fn run_tests(command: &mut Command) -> Result<()> {
    let mut child = command.stdout(Stdio::piped()).spawn().context("cargo cannot be started")?;
    let output = BufReader::new(child.stdout.take().context("cargo has no output")?);
    let (sender, repeated) = mpsc::channel();
    thread::spawn(move || -> Result<()> {
        let mut reports = Reports::default();
        for line in output.split(b'\n') {
            let line = String::from_utf8_lossy(&line?).into_owned();
            writeln!(io::stdout(), "{line}")?;
            if reports.repeats(&line) {
                sender.send(String::from_iter(line.chars().take(LINE_CHARS_MAX)))?;
            }
        }
        Ok(())
    });
    let status = child.wait()?;
    let lines = Vec::from_iter(std::iter::from_fn(|| repeated.recv_timeout(OUTPUT_TIMEOUT).ok()));
    ensure!(status.success(), "cargo ended with {status}\n{}", lines.join("\n"));
    Ok(())
}

/// Selects lines of libtest's output.
#[derive(Default)]
struct Reports {
    panic_lines_left: usize,
}

impl Reports {
    fn repeats(&mut self, line: &str) -> bool {
        let is_heading = line.starts_with("---- ") && line.ends_with(" stdout ----");
        self.panic_lines_left = if is_heading || line == "failures:" {
            0
        } else if line.starts_with("thread '") && line.contains(" panicked at ") {
            PANIC_LINES_MAX
        } else {
            self.panic_lines_left.saturating_sub(1)
        };
        is_heading || self.panic_lines_left > 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_heading_and_the_panic_of_a_failed_test_are_repeated() {
        let lines = [
            ("test passes ... ok", false),
            ("failures:", false),
            ("---- fails stdout ----", true),
            ("a line of the server's log", false),
            ("thread 'fails' (7) panicked at src/lib.rs:1:1:", true),
            ("no leader", true),
            ("failures:", false),
            ("test next ... ok", false),
        ];
        let mut reports = Reports::default();
        assert_eq!(lines.map(|(line, _)| (line, reports.repeats(line))), lines);
    }

    #[test]
    fn a_long_panic_is_cut() {
        let mut reports = Reports::default();
        let lines = std::iter::once("thread 'fails' panicked at src/lib.rs:1:1:").chain(["a detail"; 100]);
        assert_eq!(lines.filter(|line| reports.repeats(line)).count(), PANIC_LINES_MAX);
    }

    #[test]
    fn the_exit_status_decides() {
        run_tests(&mut Command::new("true")).unwrap();
        run_tests(&mut Command::new("false")).unwrap_err();
    }
}
