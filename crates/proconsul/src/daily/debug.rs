//! `proconsul debug`: records an agent for a while, in an archive with the layout of Consul's.
mod capture; // the files of the archive

use std::{
    ffi::OsString,
    fs::{self, DirBuilder},
    io::BufWriter,
    os::unix::fs::DirBuilderExt,
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Context, Result, bail, ensure};
use clap::Args;
use proconsul_structs::GoDuration;
use serde_json::{Value, json};

use self::capture::Capture;
use super::child::StopSignals;
use crate::{
    api::{ClientFlags, Fields, Request},
    config::internal::parse_duration,
    operator::boolean,
    print::{self, printable},
};

const INTERVAL_MIN: Duration = Duration::from_secs(5);
const DURATION_MIN: Duration = Duration::from_secs(10);

/// Time that is added to the duration, so that the last interval is captured too.
const DURATION_GRACE: Duration = Duration::from_secs(2);

/// Time limit of a request that does not last for the whole capture.
const REQUEST_TIME_MAX: Duration = Duration::from_secs(60);

/// What is captured by default.
const TARGETS: [&str; 6] = ["metrics", "logs", "pprof", "host", "agent", "members"];

/// Deprecated name of the target `members`.
const CLUSTER: &str = "cluster";

/// Version of the archive's layout.
const LAYOUT_VERSION: u8 = 1;

const NO_GO_RUNTIME: &str = "The agent is proconsul, which has no Go runtime. Its profiles show CPU time and counts by thread, and \
    memory by kind, without call stacks. trace.out has Chrome's trace format.";

pub(super) const HELP: &str = "With ACLs, the token needs agent:read and operator:read. SIGINT or SIGTERM stops the capture early, and saves the archive.
The archive has the agent's configuration and its log at trace level, so review it before you share it.

Examples:
  proconsul debug -duration 1m -interval 20s
  proconsul debug -capture agent -capture members -output report -archive=false";

#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// What to capture: metrics, logs, pprof, host, agent or members; may be repeated. Default: all.
    #[arg(long, value_name = "TARGET")]
    capture: Vec<String>,
    /// Time for which the log, the metrics and the profiles are captured; at least 10s.
    #[arg(long, value_name = "DURATION", default_value = "5m", value_parser = parse_duration)]
    duration: Duration,
    /// Time between two profiles of memory and threads; at least 5s.
    #[arg(long, value_name = "DURATION", default_value = "30s", value_parser = parse_duration)]
    interval: Duration,
    /// Path of the result, without .tar.gz. Default: consul-debug-TIME.
    #[arg(long, value_name = "PATH")]
    output: Option<PathBuf>,
    /// With --archive=false the result is a directory.
    #[arg(long, value_name = "BOOL", action = clap::ArgAction::Set, num_args = 0..=1, require_equals = true,
        default_value = "true", default_missing_value = "true", value_parser = boolean)]
    archive: bool,
    /// Not supported: Consul runs HashiCorp's hcdiag for it.
    #[arg(long, value_name = "DURATION", default_value = "", hide_default_value = true)]
    since: String,
    #[command(flatten)]
    http: ClientFlags,
}

pub(super) async fn run(flags: &Arguments) -> Result<()> {
    ensure!(
        flags.since.is_empty(),
        "==> -since is not supported, as proconsul does not contain hcdiag: leave it out, and add the agent's past log to the archive"
    );
    let client = flags.http.client()?.within(REQUEST_TIME_MAX);
    let directory = flags.output.clone().unwrap_or_else(|| format!("consul-debug-{}", capture::timestamp()).into());
    let directory: PathBuf = directory.components().collect();
    let prepared = async {
        check(flags)?;
        let agent = client.json(Request::get("/v1/agent/self")).await.context("error querying target agent")?;
        let targets = targets(flags, &agent)?;
        ensure!(!directory.exists(), "output directory already exists: {}", directory.display());
        DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(&directory)
            .context("could not create output directory")?;
        Ok((agent, targets))
    };
    let (agent, targets) = prepared.await.context("==> Capture validation failed")?;
    let mut stop = StopSignals::new()?;
    let result = if flags.archive { with_suffix(&directory, ".tar.gz") } else { directory.clone() };
    let version = agent["Config"]["Version"].text();
    print::line("==> Starting debugger and capturing static information...");
    for (name, value) in [
        ("Agent Version", printable(version)),
        ("Interval", go_text(flags.interval)),
        ("Duration", go_text(flags.duration)),
        ("Output", result.display().to_string()),
        ("Capture", targets.join(", ")),
    ] {
        print::line(&format!("{name:>18}: '{value}'"));
    }
    if targets.contains(&"pprof") && agent["Config"]["Revision"].text().starts_with("proconsul") {
        eprintln!("{NO_GO_RUNTIME}");
    }

    let duration = flags.duration.saturating_add(DURATION_GRACE);
    let capture = Capture::new(&client, &directory, &targets);
    tokio::select! {
        () = Box::pin(capture.run(&agent, flags.interval, duration)) => {}
        _ = stop.next() => eprintln!("==> The capture is stopped early by a signal"),
    }
    let has_data = fs::read_dir(&directory)?.next().is_some();
    let index = json!({"Version": LAYOUT_VERSION, "AgentVersion": version, "Interval": go_text(flags.interval),
        "Duration": go_text(duration), "Targets": targets});
    capture.write_json("index.json", &index).context("==> Error creating index document")?;
    tokio::select! {
        () = Box::pin(capture.raft_peers()) => {}
        _ = stop.next() => {}
    }
    if flags.archive {
        pack(&directory, &result).context("==> Archive creation failed")?;
    }
    print::line(&format!("    Saved debug archive: {}", result.display()));
    ensure!(has_data, "==> None of the targets was captured");
    Ok(())
}

fn check(Arguments { duration, interval, .. }: &Arguments) -> Result<()> {
    ensure!(*duration >= DURATION_MIN, "duration must be longer than {}", go_text(DURATION_MIN));
    ensure!(*interval >= INTERVAL_MIN, "interval must be longer than {}", go_text(INTERVAL_MIN));
    ensure!(
        duration >= interval,
        "duration ({}) must be longer than interval ({})",
        go_text(*duration),
        go_text(*interval)
    );
    Ok(())
}

/// Returns the targets of the flags that the agent can serve.
fn targets<'f>(flags: &'f Arguments, agent: &Value) -> Result<Vec<&'f str>> {
    let mut targets =
        if flags.capture.is_empty() { TARGETS.to_vec() } else { flags.capture.iter().map(String::as_str).collect() };
    if let Some(unknown) = targets.iter().find(|target| !TARGETS.contains(target) && **target != CLUSTER) {
        bail!("target not found: {unknown}");
    }
    let serves_profiles = ["EnableDebug", "ACLsEnabled"].iter().any(|key| agent["DebugConfig"][key] == true);
    if !serves_profiles && targets.contains(&"pprof") {
        eprintln!("[WARN] Unable to capture pprof. Set enable_debug to true on target agent to enable profiling.");
        targets.retain(|target| *target != "pprof");
    }
    Ok(targets)
}

/// Replaces the directory by its archive. The directory stays if that fails.
fn pack(directory: &Path, archive: &Path) -> Result<()> {
    let partial = with_suffix(archive, ".tmp");
    let write = || -> Result<()> {
        let written = proconsul_snapshot::write_directory(BufWriter::new(capture::create(&partial)?), directory)?;
        written.into_inner()?.sync_all()?;
        Ok(fs::rename(&partial, archive)?)
    };
    write().inspect_err(|_| drop(fs::remove_file(&partial)))?;
    fs::remove_dir_all(directory).context("failed to remove the archived directory")
}

fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut path = OsString::from(path);
    path.push(suffix);
    path.into()
}

fn go_text(duration: Duration) -> String {
    GoDuration::from(duration).to_string()
}
