//! `proconsul lock`: runs a program while it holds a lock or a slot of a semaphore.
//!
//! The keys, flags and values are the same as in Consul's Go client, so both may contend for the same prefix.
mod claim; // the lock and the semaphore
mod descendants; // the processes that the program has started
mod session; // the session behind a claim
pub(super) mod supervisor; // the process that runs the program

use std::{
    pin::pin,
    process::{ExitCode, Stdio},
    time::Duration,
};

use anyhow::{Context, Result, bail, ensure};
use clap::Args;
use rustix::process::Signal;
use tokio::{process::Child, time::Instant};

use self::{
    claim::Claim,
    descendants::Descendants,
    session::Session,
    supervisor::{Ending, GRACE_PERIOD},
};
use super::{
    QUERYING,
    child::{self, ShellFlag, StopSignals},
};
use crate::{
    api::{QueryFlags, Request},
    config::internal::parse_duration,
    print,
};

/// Time limit of a request. It exceeds the time for which a blocking query waits.
const REQUEST_TIME_MAX: Duration = Duration::from_secs(60);

/// Exit code with `-child-exit-code` if the child failed.
const CHILD_FAILED: u8 = 2;

pub(super) const HELP: &str = "The program gets CONSUL_LOCK_HELD=true. If the lock is lost, or this command is stopped or killed, the program gets
SIGTERM, and SIGKILL after 5 s. A lost lock is an error. Flags come before PREFIX; the words after it belong to the program.

Examples:
  proconsul lock locks/backup ./backup.sh --full
  proconsul lock -n 3 -timeout 1m locks/workers ./worker";

#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// Exit with 2 if the program fails, or a signal ends it.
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
    let Outcome { has_succeeded, is_lost } = outcome?;
    let is_removed = claim.remove_if_unused().await.context("Lock cleanup failed")?;
    flags.log(if is_removed { "Cleanup succeeded" } else { "Cleanup aborted, lock in use" });
    ensure!(!is_lost, "Lock lost while the program was running, so another holder may have run at the same time");
    Ok(ExitCode::from(if flags.child_exit_code && !has_succeeded { CHILD_FAILED } else { 0 }))
}

const ACQUIRING: &str = "Lock acquisition failed";

/// What has become of the program and of the claim.
struct Outcome {
    /// The program has exited with 0.
    has_succeeded: bool,
    /// The claim ended before it was released.
    is_lost: bool,
}

/// Acquires the claim, runs the program, and releases the claim.
async fn hold(
    flags: &Arguments,
    program: &[String],
    retries: u64,
    claim: &Claim<'_>,
    session: &Session<'_>,
    stop: &mut StopSignals,
) -> Result<Outcome> {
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
    let descendants = Descendants::from_now_on();
    if let Some(mut child) = start(flags, program) {
        let (id, mut is_renewing) = (child.id().unwrap_or_default(), true);
        let interruption = tokio::select! {
            ending = wait(&mut child, &descendants) => {
                has_succeeded = ending.is_success();
                // A program that signals its parent reaches the supervisor.
                (!matches!(ending, Ending::Succeeded | Ending::Failed)).then_some((SHUTDOWN, Signal::TERM))
            }
            signal = stop.next() => Some((SHUTDOWN, signal)),
            () = claim.until_lost(retries) => Some((LOST, Signal::TERM)),
            () = &mut renewing => {
                is_renewing = false;
                Some((LOST, Signal::TERM))
            }
        };
        if let Some((reason, signal)) = interruption {
            flags.log(reason);
            flags.log(&format!("Terminating child pid {id}"));
            child::signal(&child, signal);
            let mut ending = pin!(wait(&mut child, &descendants));
            let ending = tokio::select! {
                ending = &mut ending => ending,
                () = &mut renewing, if is_renewing => ending.await,
            };
            if ending == Ending::Killed {
                flags.log(&format!("Child did not exit after grace period of {GRACE_PERIOD:?}"));
                flags.log(&format!("Killing child pid {id}"));
            } else {
                flags.log("Child terminated");
            }
            let was_held = claim.release().await.context(RELEASING)?;
            return Ok(Outcome { has_succeeded: ending.is_success(), is_lost: reason == LOST || !was_held });
        }
    }
    flags.log("Child terminated, releasing lock");
    claim.release().await.context(RELEASING).map(|was_held| Outcome { has_succeeded, is_lost: !was_held })
}

const RELEASING: &str = "Lock release failed";
const LOST: &str = "Lock lost, killing child";
const SHUTDOWN: &str = "Shutdown triggered, killing child";

fn start(flags: &Arguments, program: &[String]) -> Option<Child> {
    flags.log("Starting handler");
    let (program, arguments) = flags.shell.program_and_arguments(program);
    let mut command = supervisor::command(program, arguments);
    command.env("CONSUL_LOCK_HELD", "true");
    if flags.pass_stdin {
        flags.log("Stdin passed to handler process");
    } else {
        command.stdin(Stdio::null());
    }
    command.spawn().inspect_err(|error| eprintln!("Error starting handler: {error}")).ok()
}

/// Waits until the program has ended. If its supervisor has died, the program and all that it has started are killed.
async fn wait(supervisor: &mut Child, descendants: &Descendants) -> Ending {
    let cause = match supervisor.wait().await.map(|status| Ending::of(status).ok_or(status)) {
        Ok(Ok(ending)) => return ending,
        Ok(Err(status)) => child::failure(status),
        Err(error) => error.to_string(),
    };
    descendants.kill().await;
    eprintln!("Error running handler: its supervisor has died: {cause}");
    Ending::Failed
}
