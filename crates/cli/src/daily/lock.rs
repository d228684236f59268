//! `proconsul lock`: runs a program while it holds a lock or a slot of a semaphore.
//!
//! The keys, flags and values are the same as in Consul's Go client, so both may contend for the same prefix.
mod claim; // the lock and the semaphore
mod session; // the session behind a claim

use std::{
    io,
    pin::pin,
    process::{ExitCode, ExitStatus, Stdio},
    time::Duration,
};

use anyhow::{Context, Result, bail, ensure};
use clap::Args;
use rustix::process::Signal;
use tokio::{
    process::Child,
    time::{Instant, sleep, timeout},
};

use self::{claim::Claim, session::Session};
use super::{
    QUERYING,
    child::{self, ProcessTree, ShellFlag, StopSignals},
};
use crate::{
    api::{QueryFlags, Request},
    config::parse_duration,
    print,
};

/// Time between SIGTERM and SIGKILL.
const GRACE_PERIOD: Duration = Duration::from_secs(5);

/// Pause between two looks at the processes that a child has left behind.
const ORPHAN_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Time limit of a request. It exceeds the time for which a blocking query waits.
const REQUEST_TIME_MAX: Duration = Duration::from_secs(60);

/// Exit code with `-child-exit-code` if the child failed.
const CHILD_FAILED: u8 = 2;

pub(super) const HELP: &str = "The program gets CONSUL_LOCK_HELD=true. If the lock is lost, or this command gets SIGINT or SIGTERM, the program gets
SIGTERM, and SIGKILL after 5 s. Flags come before PREFIX; the words after it belong to the program.

Examples:
  proconsul lock locks/backup ./backup.sh --full
  proconsul lock -n 3 -timeout 1m locks/workers ./worker";

#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// Exit with 2 if the program fails.
    #[arg(long)]
    child_exit_code: bool,
    /// Number of holders at a time. More than 1 makes a semaphore, whose contenders must agree on the number.
    #[arg(long = "n", value_name = "N", default_value_t = 1)]
    limit: i64,
    /// Number of errors in a row, 1 s apart, after which a lock that is held still counts as held.
    #[arg(long, value_name = "N", default_value_t = 3)]
    monitor_retry: i64,
    /// Name of the session. Default: the program and the prefix.
    #[arg(long, value_name = "TEXT")]
    name: Option<String>,
    /// Give the program the standard input.
    #[arg(long)]
    pass_stdin: bool,
    #[command(flatten)]
    shell: ShellFlag,
    /// Longest wait for the lock; 0: no limit.
    #[arg(long, alias = "try", value_name = "DURATION", default_value = "0", value_parser = parse_duration)]
    timeout: Duration,
    /// Print each step.
    #[arg(long)]
    verbose: bool,
    #[command(flatten)]
    http: QueryFlags,
    /// Prefix of the lock's keys, then the program with its arguments.
    #[arg(value_name = "PREFIX PROGRAM")]
    words: Vec<String>,
}

impl Arguments {
    fn log(&self, step: &str) {
        if self.verbose {
            print::line(step);
        }
    }
}

pub(super) async fn run(flags: &Arguments) -> Result<ExitCode> {
    ensure!(flags.limit > 0, "Lock holder limit must be positive");
    let Some((prefix, program)) = flags.words.split_first().filter(|(_, program)| !program.is_empty()) else {
        bail!("Key prefix and child command must be specified");
    };
    let retries = u64::try_from(flags.monitor_retry).ok().context("Number for 'monitor-retry' must be >= 0")?;
    let prefix = prefix.strip_prefix('/').unwrap_or(prefix);
    let client = flags.http.client()?.within(REQUEST_TIME_MAX);
    client.json(Request::get("/v1/agent/self")).await.context(QUERYING)?;
    let is_semaphore = flags.limit > 1;
    flags.log(&match flags.limit {
        1 => format!("Setting up lock at path: {}", claim::lock_key(prefix)),
        limit => format!("Setting up semaphore (limit {limit}) at prefix: {prefix}"),
    });
    ensure!(!is_semaphore || !prefix.is_empty(), "Lock setup failed: missing prefix");
    flags.log("Attempting lock acquisition");
    let mut stop = StopSignals::new()?;
    let name = flags.name.clone().filter(|name| !name.is_empty());
    let name = name.unwrap_or_else(|| format!("Consul lock for '{}' at '{prefix}'", program.join(" ")));
    let session = Session::create(&client, &name, is_semaphore).await.context(ACQUIRING)?;
    let claim = Claim::new(&client, prefix, flags.limit.unsigned_abs(), &session.id);
    let outcome = hold(flags, program, retries, &claim, &session, &mut stop).await;
    session.destroy().await;
    let has_succeeded = outcome?;
    let is_removed = claim.remove_if_unused().await.context("Lock cleanup failed")?;
    flags.log(if is_removed { "Cleanup succeeded" } else { "Cleanup aborted, lock in use" });
    Ok(ExitCode::from(if flags.child_exit_code && !has_succeeded { CHILD_FAILED } else { 0 }))
}

const ACQUIRING: &str = "Lock acquisition failed";

/// Acquires the claim, runs the program, and releases the claim. Returns false if the program failed by itself.
async fn hold(
    flags: &Arguments,
    program: &[String],
    retries: u64,
    claim: &Claim<'_>,
    session: &Session<'_>,
    stop: &mut StopSignals,
) -> Result<bool> {
    let mut renewing = pin!(session.renew_until_lost());
    let deadline = Some(flags.timeout).filter(|limit| !limit.is_zero()).map(|limit| Instant::now() + limit);
    let is_acquired = tokio::select! {
        biased;
        _ = stop.next() => false,
        () = &mut renewing => bail!("{ACQUIRING}: the session has expired"),
        acquired = claim.acquire(deadline) => acquired.context(ACQUIRING)?,
    };
    ensure!(is_acquired, "Shutdown triggered or timeout during lock acquisition");
    let mut has_succeeded = false;
    if let Some(mut child) = start(flags, program) {
        let mut is_renewing = true;
        let interruption = tokio::select! {
            status = child.wait() => {
                has_succeeded = has_exited_well(status);
                None
            }
            signal = stop.next() => Some(("Shutdown triggered, killing child", signal)),
            () = claim.until_lost(retries) => Some(("Lock lost, killing child", Signal::TERM)),
            () = &mut renewing => {
                is_renewing = false;
                Some(("Lock lost, killing child", Signal::TERM))
            }
        };
        if let Some((reason, signal)) = interruption {
            flags.log(reason);
            let mut ending = pin!(terminate(flags, &mut child, signal));
            tokio::select! {
                () = &mut ending => {}
                () = &mut renewing, if is_renewing => ending.await,
            }
            return claim.release().await.context(RELEASING).map(|()| true);
        }
    }
    flags.log("Child terminated, releasing lock");
    claim.release().await.context(RELEASING).map(|()| has_succeeded)
}

const RELEASING: &str = "Lock release failed";

fn start(flags: &Arguments, program: &[String]) -> Option<Child> {
    flags.log("Starting handler");
    let mut command = flags.shell.command(program);
    command.env("CONSUL_LOCK_HELD", "true").kill_on_drop(true);
    if flags.pass_stdin {
        flags.log("Stdin passed to handler process");
    } else {
        command.stdin(Stdio::null());
    }
    command.spawn().inspect_err(|error| eprintln!("Error starting handler: {error}")).ok()
}

/// Reports a child's failure.
fn has_exited_well(status: io::Result<ExitStatus>) -> bool {
    match status {
        Ok(status) if status.success() => return true,
        Ok(status) => eprintln!("Error running handler: {}", child::failure(status)),
        Err(error) => eprintln!("Error running handler: {error}"),
    }
    false
}

/// Ends the child, and then what it has started: a shell exits on SIGTERM while its command would go on without the lock.
async fn terminate(flags: &Arguments, child: &mut Child, received: Signal) {
    let (id, mut tree) = (child.id().unwrap_or_default(), ProcessTree::of(child));
    flags.log(&format!("Terminating child pid {id}"));
    if received != Signal::TERM {
        child::signal(child, received);
    }
    child::signal(child, Signal::TERM);
    let ending = async {
        has_exited_well(child.wait().await);
        tree.signal(Signal::TERM);
        while tree.refresh() {
            sleep(ORPHAN_POLL_INTERVAL).await;
        }
    };
    if timeout(GRACE_PERIOD, ending).await.is_ok() {
        return flags.log("Child terminated");
    }
    flags.log(&format!("Child did not exit after grace period of {GRACE_PERIOD:?}"));
    flags.log(&format!("Killing child pid {id}"));
    tree.signal(Signal::KILL);
    let _ = child.kill().await;
}
