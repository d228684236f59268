//! Runs checks that mostly wait at the same time, and keeps their output apart.
//!
//! A lane is a thread with a temporary file. Whatever a check writes with [`say`], or lets a child process write to [`output`],
//! goes to that file, which is printed whole when the lane is finished. Outside a lane, both write to this program's output.
use std::{
    cell::OnceCell,
    fs::File,
    io::{self, Seek, Write},
    panic,
    process::{Command, Stdio},
    thread,
};

use anyhow::{Result, ensure};

thread_local! {
    /// File of the lane that this thread runs.
    static LOG: OnceCell<File> = const { OnceCell::new() };
}

/// Checks that run one after another.
pub(super) type Lane<'a> = &'a (dyn Fn() -> Result<()> + Sync);

/// Runs all lanes at the same time, each to its end or its first failure.
///
/// # Errors
/// The failures of all lanes that failed.
pub(super) fn concurrently(lanes: &[Lane<'_>]) -> Result<()> {
    let failures: Vec<String> = thread::scope(|scope| {
        let running: Vec<_> = lanes.iter().map(|&lane| scope.spawn(move || buffered(lane))).collect();
        let results = running.into_iter().map(|lane| lane.join().unwrap_or_else(|cause| panic::resume_unwind(cause)));
        results.filter_map(Result::err).map(|error| format!("{error:#}")).collect()
    });
    ensure!(failures.is_empty(), "{}", failures.join("\n"));
    Ok(())
}

fn buffered(lane: Lane<'_>) -> Result<()> {
    let mut file = tempfile::tempfile()?;
    let writer = file.try_clone()?;
    LOG.with(|log| {
        log.get_or_init(|| writer);
    });
    let result = lane();
    file.rewind()?;
    io::copy(&mut file, &mut io::stdout().lock())?;
    result
}

/// Prints a line.
pub(super) fn say(line: &str) {
    let is_logged = LOG.with(|log| log.get().is_some_and(|mut file| writeln!(file, "{line}").is_ok()));
    if !is_logged {
        println!("{line}");
    }
}

/// Destination for the standard output or standard error of a child process.
pub(super) fn output() -> Stdio {
    LOG.with(|log| log.get().and_then(|file| file.try_clone().ok())).map_or_else(Stdio::inherit, Stdio::from)
}

/// Sends both outputs of a command to [`output`].
pub(super) fn logged(command: &mut Command) -> &mut Command {
    command.stdout(output()).stderr(output())
}

#[cfg(test)]
mod tests {
    use std::sync::Barrier;

    use anyhow::bail;

    use super::*;

    #[test]
    fn lanes_run_at_the_same_time_and_every_failure_is_reported() {
        let all_running = Barrier::new(3);
        let fail = |why: &str| -> Result<()> {
            all_running.wait();
            bail!("{why}")
        };
        let pass = || -> Result<()> {
            all_running.wait();
            Ok(())
        };
        let error = concurrently(&[&|| fail("first"), &pass, &|| fail("second")]).unwrap_err();
        assert_eq!(error.to_string(), "first\nsecond");
    }
}
