//! `proconsul migrate`: converts a data directory back for Consul. Switching to proconsul needs no command, because a server imports
//! Consul's data when it starts.
use std::{io, path::PathBuf};

use anyhow::{Context, Result, bail};
use clap::Subcommand;
use proconsul_server::{
    Config,
    internal::{hand_over, hand_over_output},
    migrate::{self, Difference},
};
use serde_json::json;

use crate::{
    cli::Configuration,
    config::{
        self, Loaded, Mode,
        internal::{Flags, HasParts},
    },
    print,
};

const NOT_DONE: &str = "the data directory was not handed to Consul";

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Rewrite the Raft data of a stopped server, so that Consul starts there as the same voter. Give --data-dir, or the agent's flags.
    #[command(args_override_self = true)]
    ToConsul {
        #[command(flatten)]
        configuration: Configuration,
        /// Go back even if traffic or access would change under Consul 1.21.
        #[arg(long)]
        force: bool,
    },
}

/// The files that an agent writes, and that Consul must be able to use after it.
pub(crate) struct AgentFiles {
    data_dir: Option<PathBuf>,
    /// The log file and the pid file.
    outputs: Vec<PathBuf>,
}

impl AgentFiles {
    pub(crate) fn of(loaded: &Loaded) -> Self {
        let log_file = loaded.log.file.clone().map(|path| if path.is_dir() { path.join("consul.log") } else { path });
        let outputs = log_file.into_iter().chain(loaded.node.pid_file.clone()).collect();
        Self { data_dir: loaded.admin.data_dir.clone(), outputs }
    }

    /// Gives the files to Consul's user, if this process is root's and the data directory is another user's.
    pub(crate) fn hand_over(&self) -> io::Result<()> {
        let Some(data_dir) = &self.data_dir else { return Ok(()) };
        hand_over(data_dir)?;
        self.outputs.iter().try_for_each(|file| hand_over_output(data_dir, file))
    }
}

pub(crate) fn run(Command::ToConsul { configuration, force }: Command, json: bool) -> Result<()> {
    let Configuration { paths, flags } = configuration;
    // A key that proconsul rejects must not block the way back.
    let flags = Flags { mode: Mode::Validate, ..flags };
    let (loaded, errors) = config::internal::examine(&paths, &flags, Config::dev());
    let files = AgentFiles::of(&loaded);
    let Some(data_dir) = loaded.admin.data_dir.clone() else {
        let missing = "no data directory: give --data-dir, or the flags that the agent runs with";
        return errors.into_iter().next().map_or(Ok(None), Err).context(missing)?.context(missing);
    };
    let differences = [migrate::differences(&data_dir).context(NOT_DONE)?, loaded.parts().added_keys.clone()].concat();
    for difference in differences.iter().filter(|_| !json) {
        let label = if difference.is_harmful { "harmful" } else { "warning" };
        print::line(&print::printable(&format!("{label}  {difference}")));
    }
    let is_refused = !force && differences.iter().any(|difference| difference.is_harmful);
    let exported = if is_refused { None } else { migrate::to_consul(&data_dir).context(NOT_DONE)? };
    if !is_refused {
        files.hand_over()?;
    }
    if json {
        let raft = exported.as_ref().map(|it| json!({"term": it.vote.term, "last_index": it.last.index}));
        let describe = |it: &Difference| json!({"subject": it.subject, "effect": it.effect, "harmful": it.is_harmful});
        let differences: Vec<_> = differences.iter().map(describe).collect();
        let data_dir = data_dir.display().to_string();
        print::value(
            &json!({"ok": !is_refused, "data_dir": data_dir, "exported": raft, "differences": differences}),
            true,
        );
    }
    if is_refused {
        bail!(
            "{NOT_DONE}: traffic or access would change under Consul 1.21. Start proconsul and remove the harmful differences, or \
             accept them with -force"
        );
    }
    if json {
        return Ok(());
    }
    print::line(&match exported {
        Some(raft) => {
            format!("Wrote raft/raft.db, with term {} and the log up to index {}.", raft.vote.term, raft.last.index)
        }
        None if !migrate::is_consuls(&data_dir) => "A client agent has no Raft data to rewrite.".to_owned(),
        None => "The Raft data is Consul's already.".to_owned(),
    });
    print::line(&format!("Start Consul on {}.", data_dir.display()));
    Ok(())
}
