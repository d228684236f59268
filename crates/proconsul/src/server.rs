//! `proconsul server`: starts a server, and handles signals.
mod announce; // addresses and examples, printed after the start
mod reload; // SIGHUP

use std::{sync::Arc, time::Duration};

use anyhow::{Context, Result, bail};
use proconsul_server::{Config, Server, Setup, StopReason};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::signal::unix::{SignalKind, signal};
use tracing_subscriber::EnvFilter;

use crate::{
    cli::{Configuration, ServerArguments},
    config::{self, Clustered, Flags, LeaveOn, Loaded, Mode},
    logging,
    telemetry::{self, MemoryRecorder},
};

/// Turns of connections after which a busy thread looks at the sockets. tokio's default of 61 suits tasks that run for microseconds.
/// A turn can take a millisecond, and in a flood of reads each step of a write would wait for that many.
const TURNS_PER_SOCKET_POLL: u32 = 7;

/// Turns after which a busy thread takes a task that another thread has woken, such as a write that Raft has committed.
const TURNS_PER_WAKEUP_POLL: u32 = 3;

/// Time for running calls to end after SIGINT or SIGTERM.
const GRACE: Duration = Duration::from_secs(5);

pub(crate) fn run(arguments: ServerArguments, json: bool) -> Result<()> {
    if !arguments.dev && arguments.restore.is_some() {
        let text = "--restore needs --dev: one server cannot replace the data of a cluster. Start without it, then run \
                    `proconsul snapshot restore FILE`, which goes through the leader\n";
        clap::Error::raw(clap::error::ErrorKind::MissingRequiredArgument, text).exit();
    }
    let loaded = read(&arguments)?;
    let level = &loaded.log_level;
    // The consensus library logs each failed message as an error. The Raft crate logs the events that matter.
    let quiet = if level == "trace" || level.contains("openraft") { "" } else { "openraft=off," };
    let filter = EnvFilter::try_new(format!("{quiet}{level}"))
        .with_context(|| format!("log level {level:?} is not known: use trace, debug, info, warn or error"))?;
    logging::install(filter).context("failed to start the log")?;
    for warning in &loaded.warnings {
        tracing::warn!("{warning}");
    }
    loaded.create_data_dir()?;
    if !arguments.dev {
        raise_file_limit();
    }
    // Installed before the server starts: a metric's handle belongs to the recorder that is installed when it is created.
    let metrics = telemetry::install()?;
    logging::count_dropped(0);
    let restore = arguments.restore.as_deref().map(crate::snapshot::load).transpose()?;
    let config = Config { restore, ..loaded.server_config() };
    let mut setup = loaded.setup();
    setup.recorded = Some(Arc::new(metrics.clone()));
    crate::memory::return_freed_memory().context("failed to start a thread")?;
    tokio::runtime::Builder::new_multi_thread()
        .event_interval(TURNS_PER_SOCKET_POLL)
        .global_queue_interval(TURNS_PER_WAKEUP_POLL)
        .enable_all()
        .build()
        .context("failed to start the runtime")?
        .block_on(serve(config, (setup, loaded.cluster, loaded.leave), arguments, json, metrics))
}

/// Reads the configuration files, with the flags on top, and checks the members and certificates that they name.
fn read(arguments: &ServerArguments) -> Result<Loaded> {
    let Configuration { paths, flags } = &arguments.configuration;
    let mode = if arguments.dev { Mode::Dev } else { Mode::Clustered };
    Ok(config::read_with(paths, Flags { mode, ..flags.clone() })?)
}

/// Raises the soft limit of open files to the hard one, as Go's runtime does for Consul. The usual 1,024 allow few agents.
fn raise_file_limit() {
    let limit = getrlimit(Resource::Nofile);
    if let Err(error) = setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit }) {
        tracing::warn!(%error, limit = limit.current, "the limit of open files cannot be raised; set it with ulimit -n");
    }
}

async fn serve(
    config: Config,
    (setup, cluster, leave): (Setup, Option<Clustered>, LeaveOn),
    arguments: ServerArguments,
    json: bool,
    metrics: MemoryRecorder,
) -> Result<()> {
    // Registered first, so that a signal during the start is not lost.
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    let mut hangup = signal(SignalKind::hangup())?;
    let mut dump = signal(SignalKind::user_defined1())?;
    // Its default action would terminate the process. Consul ignores it, so log rotation scripts may send it.
    let mut unused = signal(SignalKind::user_defined2())?;
    let server = Server::start_with_setup(config, setup).await?;
    announce::announce(&server, cluster.as_ref(), json)?;
    let arguments = Arc::new(arguments);
    let leaves = loop {
        tokio::select! {
            _ = interrupt.recv() => {
                tracing::info!("SIGINT: stopping");
                break leave.interrupt;
            }
            _ = terminate.recv() => {
                tracing::info!("SIGTERM: stopping");
                break leave.terminate;
            }
            Some(()) = hangup.recv() => reload::reload(&server, &arguments).await,
            Some(()) = dump.recv() => logging::to_stderr(&metrics.dump()),
            Some(()) = unused.recv() => tracing::info!("SIGUSR2: ignored"),
            failure = server.failed() => {
                server.stop(GRACE).await;
                bail!("the server cannot continue: {failure}");
            }
            reason = server.must_stop() => match reason {
                StopReason::Left => break false,
                StopReason::JoinedNobody => {
                    server.stop(GRACE).await;
                    bail!("no member of retry_join was reached in retry_max attempts");
                }
            },
        }
    };
    if leaves {
        // A second signal ends the wait.
        tokio::select! {
            () = server.leave() => {}
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
        }
    }
    server.stop(GRACE).await;
    Ok(())
}
