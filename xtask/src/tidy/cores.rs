//! Cores of protocol crates, which work without an async runtime.
use anyhow::{Context, Result, ensure};

use super::{Checkout, Complaints};
use crate::run::command;

/// Crates with a core that does no I/O: without default features, they do not depend on [`RUNTIME`].
const CORES: &[&str] = &["budget", "mux", "yamux", "http2", "netrpc", "gossip", "msgpack", "tls", "stream", "router"];

/// Package that a core may not depend on.
const RUNTIME: &str = "tokio";

pub(super) fn check(_: &Checkout) -> Result<Complaints> {
    let mut complaints = Complaints::new();
    for core in CORES {
        let package = format!("proconsul-{core}");
        let args = ["tree", "--locked", "-p", &package, "--no-default-features", "-e", "normal", "--prefix", "none"];
        let out = command("cargo", &args).output().context("running cargo tree")?;
        ensure!(out.status.success(), "cargo tree: {}", String::from_utf8_lossy(&out.stderr).trim());
        let tree = String::from_utf8_lossy(&out.stdout);
        ensure!(tree.starts_with(&package), "cargo tree began with {:?}", tree.lines().next());
        complaints.extend(in_tree(&tree, RUNTIME).map(|found| {
            format!("{package} without its default features depends on {found}: see `cargo {}`", args.join(" "))
        }));
    }
    Ok(complaints)
}

/// Finds the package `name` in the output of `cargo tree --prefix none`.
fn in_tree<'t>(tree: &'t str, name: &str) -> Option<&'t str> {
    tree.lines().find(|line| line.split(' ').next() == Some(name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_package_is_found_by_its_whole_name() {
        let tree = "proconsul-mux v0.1.0 (crates/mux)\ntokio-util v0.7.1\nbytes v1.0.0\n";
        assert_eq!(in_tree(tree, "tokio"), None);
        assert_eq!(in_tree(tree, "bytes"), Some("bytes v1.0.0"));
    }
}
