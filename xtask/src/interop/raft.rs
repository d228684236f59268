//! Clusters of servers on hashicorp/raft and on `proconsul-raft`, run by the driver of `tests/interop/go/raft`.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};

use super::go::Go;
use super::servers::{self, Profile, workspace_root};
use super::{heading, lanes::logged};
use crate::run::succeed;

/// Value of `--only` that selects Raft.
const NAME: &str = "raft";
/// Example of `proconsul-raft` that is the Go server's twin.
const EXAMPLE: &str = "kv_server";

/// Returns the driver's arguments for `--only raft` or `--only raft/PART,PART`; `None` for any other value.
pub(super) fn selection(only: &str) -> Option<Vec<&str>> {
    match only.strip_prefix(NAME)? {
        "" => Some(Vec::new()),
        parts => Some(vec!["-only", parts.strip_prefix('/')?]),
    }
}

/// Built programs for clusters of both kinds of servers.
pub(super) struct Mixed {
    /// Folder of the Go programs.
    bin: PathBuf,
    ours: PathBuf,
}

impl Mixed {
    pub(super) fn build(go: &Go, profile: Profile) -> Result<Self> {
        // Without `-p`, the features are the same as in `cargo test --workspace`, which has built the example.
        let ours = servers::build(&["--example", EXAMPLE], EXAMPLE, profile)?;
        Ok(Self { bin: build_go(go)?, ours })
    }

    /// Checks the clusters under faults.
    pub(super) fn check(&self, selection: &[&str]) -> Result<()> {
        heading("proconsul's Raft servers in clusters with hashicorp/raft");
        let mut driver = driver(&self.bin, &self.ours);
        succeed(logged(driver.args(selection))).context("clusters of Go and Rust servers")
    }
}

/// Builds the driver and the Go server, and returns their folder.
fn build_go(go: &Go) -> Result<PathBuf> {
    let peers = workspace_root().join("tests/interop/go");
    let bin = peers.join("bin");
    go.build_packages(&peers.join("raft"), &["./..."], &bin)?;
    Ok(bin)
}

fn driver(bin: &Path, ours: &Path) -> Command {
    let mut driver = Command::new(bin.join("raftdriver"));
    driver.args(["mixed", "-go"]).arg(bin.join("raftserver")).arg("-rust").arg(ours);
    driver
}
