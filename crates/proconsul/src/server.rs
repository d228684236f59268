//! `proconsul server` and `proconsul agent`: start a node, and handle signals.
mod announce; // addresses and examples, printed after the start
mod banner; // the banner of `consul agent`
mod changes; // auto_reload_config
mod pid_file; // pid_file
mod reload; // reads the configuration again
mod systemd; // notifications for systemd
mod threads; // the threads that serve calls
mod traces; // the export of traces

use std::{
    path::{Path, PathBuf},
    process::ExitCode,
    time::Duration,
};

use anyhow::{Context, Result, bail};
use proconsul_node::{Event, Node, Observability};
use proconsul_os::{child::raise_file_limit, is_disk_fault};
use tokio::{
    signal::unix::{SignalKind, signal},
    sync::mpsc,
};

use self::{
    changes::Stamps,
    pid_file::PidFile,
    reload::{Trigger, reload},
};
use crate::{
    as_consul,
    cli::{AgentArguments, Configuration, ServerArguments},
    config::{
        self, Loaded, Mode,
        internal::{Flags, HasParts},
    },
    telemetry::{Console, Log, LogError, MetricsSettings, Telemetry},
};

/// Time for running calls to end after SIGINT or SIGTERM.
const GRACE: Duration = Duration::from_secs(5);

/// Files and flags of the configuration.
struct Source {
    paths: Vec<PathBuf>,
    flags: Flags,
}

impl Source {
    fn new(Configuration { paths, flags }: Configuration, dev: bool, is_agent: bool) -> Self {
        Self { paths, flags: Flags { mode: if dev { Mode::Dev } else { Mode::Clustered }, is_agent, ..flags } }
    }

    /// Reads the files, with the flags on top, and checks the certificates that they name.
    fn read(&self) -> Result<Loaded> {
        Ok(config::internal::read_with(&self.paths, self.flags.clone())?)
    }
}

/// Form of the output at the start.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Output {
    Text,
    Json,
    /// Consul's banner, and the log on the standard output.
    Consul,
}

/// Way in which a node has ended without a failure.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Ended {
    /// It has left its cluster.
    Left,
    /// It is still a member, and the others will see it as failed.
    Stopped,
    /// It is still a member, and has announced that it will be back.
    Restarting,
}

pub(crate) fn run(arguments: ServerArguments, json: bool) -> Result<()> {
    if !arguments.dev && arguments.restore.is_some() {
        let text = "--restore needs --dev: one server cannot replace the data of a cluster. Start without it, then run \
                    `proconsul snapshot restore FILE`, which goes through the leader\n";
        clap::Error::raw(clap::error::ErrorKind::MissingRequiredArgument, text).exit();
    }
    let source = Source::new(arguments.configuration, arguments.dev, false);
    run_node(&source, arguments.restore.as_deref(), if json { Output::Json } else { Output::Text }).map(drop)
}

pub(crate) fn run_agent(arguments: AgentArguments, json: bool) -> Result<ExitCode> {
    let source = Source::new(arguments.configuration, arguments.dev, true);
    if json || !as_consul::is_named_consul() {
        return run_node(&source, None, if json { Output::Json } else { Output::Text }).map(|_| ExitCode::SUCCESS);
    }
    // Consul exits with 0 only after it has left its cluster.
    Ok(match run_node(&source, None, Output::Consul) {
        Ok(Ended::Left | Ended::Restarting) => ExitCode::SUCCESS,
        Ok(Ended::Stopped) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("==> {error:#}");
            ExitCode::FAILURE
        }
    })
}

fn run_node(source: &Source, restore: Option<&Path>, output: Output) -> Result<Ended> {
    // Taken before the files are read, so that a change during the start causes a reload.
    let stamps = Stamps::of(&source.paths);
    let mut config = source.read()?;
    if output == Output::Consul {
        config.log.console = Console::Stdout;
        let node_id = proconsul_node::internal::settle_node_id(&mut config);
        if !config.log.json {
            banner::print(&config, &node_id);
        }
    }
    // The log file and the pid file are often in the data directory.
    config.create_data_dir()?;
    let observability = observe(&config)?;
    for warning in &config.warnings {
        tracing::warn!("{warning}");
    }
    let _exporter = traces::export(&config);
    raise_file_limit();
    config.parts_mut().restore = restore.map(crate::snapshot::load).transpose()?;
    crate::memory::return_freed_memory().context("failed to start a thread")?;
    let runtime = threads::runtime(config.client.is_some()).context("failed to start the runtime")?;
    let client_files = config.client.is_some().then(|| crate::migrate::AgentFiles::of(&config));
    let ended = runtime.block_on(serve(config, observability, source, stamps, output));
    // A thread that waits for a hung disk or resolver must not keep the process alive.
    runtime.shutdown_timeout(GRACE);
    // A client agent goes back to Consul without a command, so this is the last moment at which root can return the files.
    if let Some(Err(error)) = client_files.map(|files| files.hand_over()) {
        tracing::warn!(%error, "Consul's user cannot use all files of this agent: run `proconsul migrate to-consul` as root");
    }
    ended
}

/// Installs the log and the metrics. It comes before the start, as a metric's handle belongs to the recorder of that moment.
fn observe(config: &Loaded) -> Result<Observability> {
    let log = match Log::install(&config.log) {
        Err(error @ (LogError::File { .. } | LogError::Facility(_))) if is_caused_by_disk(&error) => {
            let mut console = config.log.clone();
            (console.file, console.syslog) = (None, false);
            let log = Log::install(&console)?;
            tracing::warn!("log_file and enable_syslog are NOT IN EFFECT: {:#}", anyhow::Error::new(error));
            log
        }
        installed => installed?,
    };
    let telemetry = match tolerate_disk_fault(Telemetry::install(&config.metrics).map_err(Into::into))? {
        Some(telemetry) => telemetry,
        None => Telemetry::install(&MetricsSettings::default())?,
    };
    let mut observability = Observability::default();
    (observability.log, observability.telemetry) = (Some(log), Some(telemetry));
    Ok(observability)
}

/// Turns a failure that the disk has caused into a warning: a node must start on a full disk, so that the cluster keeps its quorum.
fn tolerate_disk_fault<T>(outcome: Result<T>) -> Result<Option<T>> {
    match outcome {
        Err(error) if is_caused_by_disk(error.as_ref()) => {
            tracing::warn!("a key is NOT IN EFFECT: {error:#}");
            Ok(None)
        }
        outcome => outcome.map(Some),
    }
}

/// Returns true if a full, read-only or broken disk has caused the error.
fn is_caused_by_disk(error: &(dyn std::error::Error + 'static)) -> bool {
    anyhow::Chain::new(error).any(|cause| cause.downcast_ref().is_some_and(is_disk_fault))
}

async fn serve(
    config: Loaded,
    observability: Observability,
    source: &Source,
    stamps: Stamps,
    output: Output,
) -> Result<Ended> {
    // Registered first, so that a signal during the start is not lost.
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    let mut hangup = signal(SignalKind::hangup())?;
    let mut dump = signal(SignalKind::user_defined1())?;
    // Its default action would terminate the process. Consul ignores it, so log rotation scripts may send it.
    let mut unused = signal(SignalKind::user_defined2())?;
    let telemetry = observability.telemetry.clone();
    // A client agent may wait for its certificate indefinitely, and has nothing to lose yet.
    let is_client = config.client.is_some();
    let mut node = tokio::select! {
        biased;
        node = Box::pin(Node::start(config, observability)) => node?,
        _ = interrupt.recv(), if is_client => return Ok(Ended::Stopped),
        _ = terminate.recv(), if is_client => return Ok(Ended::Stopped),
    };
    // Written after the start, so that a second process, which fails on the ports, leaves the file of the first alone.
    let pid_file = node.config().node.pid_file.as_deref().map(|path| tolerate_disk_fault(PidFile::create(path)));
    let _pid_file = match pid_file.transpose() {
        Ok(file) => file,
        Err(error) => {
            node.stop(GRACE).await;
            return Err(error);
        }
    };
    match output {
        Output::Consul => tracing::info!("Consul agent running!"),
        output => announce::announce(&node, output == Output::Json)?,
    }
    systemd::ready(&announce::summary(&node));
    tokio::spawn(systemd::feed_watchdog());
    let (changed, mut changes) = mpsc::channel(1);
    if node.config().node.auto_reload_config {
        tokio::spawn(changes::watch(source.paths.clone(), stamps, changed));
    }
    let (must_leave, mut ended) = loop {
        tokio::select! {
            _ = interrupt.recv() => {
                tracing::info!("SIGINT: stopping");
                break (node.config().leave.interrupt, Ended::Stopped);
            }
            _ = terminate.recv() => {
                tracing::info!("SIGTERM: stopping");
                break (node.config().leave.terminate, Ended::Stopped);
            }
            Some(()) = hangup.recv() => drop(reload(&mut node, Trigger::Signal).await),
            Some(()) = changes.recv() => drop(reload(&mut node, Trigger::ChangedFile).await),
            Some(()) = dump.recv() => telemetry.iter().for_each(|it| Log::write_raw(&it.recorder().dump())),
            Some(()) = unused.recv() => tracing::info!("SIGUSR2: ignored"),
            event = node.next_event() => match event {
                Event::ReloadRequested(request) => request.finish(reload(&mut node, Trigger::Request).await),
                Event::Left => break (false, Ended::Left),
                Event::Failed(cause) => {
                    systemd::stopping();
                    node.stop(GRACE).await;
                    bail!(cause);
                }
                _ => {}
            },
        }
    };
    systemd::stopping();
    let restart_grace = node.config().node.restart_grace;
    if ended == Ended::Stopped && !restart_grace.is_zero() {
        node.announce_restart(restart_grace).await;
        ended = Ended::Restarting;
    } else if must_leave {
        // A second signal ends the wait.
        tokio::select! {
            () = node.leave() => ended = Ended::Left,
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
        }
    }
    node.stop(GRACE).await;
    Ok(ended)
}
