//! Clusters of servers on hashicorp/raft and on `proconsul-raft`, run by the driver of `tests/interop/go/raft`.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};

use super::go::Go;
use super::servers::{self, Profile, workspace_root};
use crate::run::succeed;

/// Value of `--only` that selects Raft.
const NAME: &str = "raft";
/// Example of `proconsul-raft` that is the Go server's twin.
const EXAMPLE: &str = "kv_server";

/// Returns the driver's arguments for `--only raft` or `--only raft/PART,PART`; `None` for any other value.
pub(crate) fn selection(only: &str) -> Option<Vec<&str>> {
    match only.strip_prefix(NAME)? {
        "" => Some(Vec::new()),
        parts => Some(vec!["-only", parts.strip_prefix('/')?]),
    }
}

/// Checks clusters of both kinds of servers under faults.
pub(super) fn mixed(go: &Go, profile: Profile, selection: &[&str]) -> Result<()> {
    // Without `-p`, the features are those of `cargo test --workspace`, which has built the example.
    let ours = servers::build(&["--example", EXAMPLE], EXAMPLE, profile)?;
    succeed(driver(go, "mixed", &ours)?.args(selection)).context("clusters of Go and Rust servers")
}

/// Measures a cluster of each kind, and prints the table. `ours` is the example, if it is built already.
pub(crate) fn bench(go: &Go, ours: Option<&Path>, selection: &[&str], rounds: usize, quick: bool) -> Result<()> {
    let ours = ours.map_or_else(|| servers::build_example("proconsul-raft", EXAMPLE), |path| Ok(path.into()))?;
    // The temporary folder may be in memory, where fsync costs nothing.
    let data = workspace_root().join("target/tmp");
    std::fs::create_dir_all(&data).with_context(|| format!("making {}", data.display()))?;
    let mut driver = driver(go, "bench", &ours)?;
    driver.arg("-dir").arg(data).args(["-rounds", &rounds.to_string()]).args(quick.then_some("-quick"));
    succeed(driver.args(selection))
}

fn driver(go: &Go, command: &str, ours: &Path) -> Result<Command> {
    let peers = workspace_root().join("tests/interop/go");
    let bin = peers.join("bin");
    go.build_packages(&peers.join("raft"), &["./..."], &bin)?;
    let mut driver = Command::new(bin.join("raftdriver"));
    driver.args([command, "-go"]).arg(bin.join("raftserver")).arg("-rust").arg(ours);
    Ok(driver)
}
