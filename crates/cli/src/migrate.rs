//! `proconsul migrate`: the way back to Consul. The way here needs no command, as a server imports Consul's data when it starts.
use anyhow::{Context, Result};
use clap::Subcommand;
use proconsul_server::{Config, migrate};
use serde_json::json;

use crate::{
    cli::Configuration,
    config::{self, Flags, Mode},
    print,
};

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Rewrite the Raft data of a stopped server, so that Consul starts there as the same voter. Give --data-dir, or the agent's flags.
    #[command(args_override_self = true)]
    ToConsul(Configuration),
}

pub(crate) fn run(Command::ToConsul(Configuration { paths, flags }): Command, json: bool) -> Result<()> {
    // Only data_dir matters. A key that proconsul rejects must not block the way back.
    let flags = Flags { mode: Mode::Validate, ..flags };
    let (loaded, errors) = config::examine(&paths, &flags, Config::dev());
    let Some(data_dir) = loaded.admin.data_dir else {
        let missing = "no data directory: give --data-dir, or the flags that the agent runs with";
        return errors.into_iter().next().map_or(Ok(None), Err).context(missing)?.context(missing);
    };
    let exported = migrate::to_consul(&data_dir).context("the data directory was not handed to Consul")?;
    if json {
        let raft = exported.as_ref().map(|it| json!({"term": it.vote.term, "last_index": it.last.index}));
        print::value(&json!({"data_dir": data_dir.display().to_string(), "exported": raft}), true);
        return Ok(());
    }
    print::line(&match exported {
        Some(raft) => {
            format!("Wrote raft/raft.db, with term {} and the log up to index {}.", raft.vote.term, raft.last.index)
        }
        None => "The Raft data is Consul's already.".to_owned(),
    });
    print::line(&format!("Start Consul on {}.", data_dir.display()));
    Ok(())
}
