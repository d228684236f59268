//! The number of packages that a program compiles when it depends on one crate.
use std::collections::BTreeSet;

use anyhow::{Context, Result, ensure};

use super::{Checkout, Complaints};
use crate::run::command;

/// The limit of one crate that is used alone.
struct Budget {
    /// The crate, without `proconsul-`.
    name: &'static str,
    /// Its default features are off.
    is_core: bool,
    /// Most packages, with the crate itself, macros and build dependencies.
    packages: usize,
    /// It may need a C compiler.
    has_c: bool,
}

/// Raise a number only with a reason in the commit.
const BUDGETS: &[Budget] = &[
    Budget { name: "router", is_core: true, packages: 10, has_c: false },
    Budget { name: "mux", is_core: true, packages: 7, has_c: false },
    Budget { name: "members", is_core: false, packages: 1, has_c: false },
    Budget { name: "yamux", is_core: false, packages: 15, has_c: false },
    Budget { name: "msgpack", is_core: false, packages: 14, has_c: false },
    Budget { name: "proto-public", is_core: false, packages: 15, has_c: false },
    Budget { name: "proto", is_core: false, packages: 16, has_c: false },
    Budget { name: "structs", is_core: false, packages: 20, has_c: false },
    Budget { name: "stream", is_core: false, packages: 8, has_c: false },
    Budget { name: "netrpc", is_core: false, packages: 38, has_c: false },
    Budget { name: "rpc", is_core: false, packages: 63, has_c: false },
    Budget { name: "mesh", is_core: false, packages: 166, has_c: true },
    Budget { name: "xds-stream", is_core: false, packages: 25, has_c: false },
    Budget { name: "grpc-server", is_core: false, packages: 69, has_c: false },
    Budget { name: "acl", is_core: false, packages: 9, has_c: false },
    Budget { name: "hcl", is_core: false, packages: 7, has_c: false },
    Budget { name: "bexpr", is_core: false, packages: 9, has_c: false },
    Budget { name: "tls", is_core: false, packages: 68, has_c: true },
    Budget { name: "mux", is_core: false, packages: 81, has_c: true },
    Budget { name: "gossip", is_core: false, packages: 63, has_c: true },
    Budget { name: "raft", is_core: false, packages: 86, has_c: false },
    Budget { name: "router", is_core: false, packages: 99, has_c: true },
    Budget { name: "client", is_core: false, packages: 104, has_c: true },
];

/// The package through which build scripts call a C compiler.
const C_COMPILER: &str = "cc";

pub(super) fn check(_: &Checkout) -> Result<Complaints> {
    let mut complaints = Complaints::new();
    for budget in BUDGETS {
        let package = format!("proconsul-{}", budget.name);
        let mut args = vec!["tree", "--locked", "-p", &package, "-e", "normal,build", "--prefix", "none"];
        // One fixed platform gives the same count on every machine.
        args.extend(["--color", "never", "--target", "x86_64-unknown-linux-gnu"]);
        args.extend(budget.is_core.then_some("--no-default-features"));
        let out = command("cargo", &args).output().context("running cargo tree")?;
        ensure!(out.status.success(), "cargo tree: {}", String::from_utf8_lossy(&out.stderr).trim());
        let excess = budget.excess(&String::from_utf8_lossy(&out.stdout));
        complaints.extend(excess.map(|excess| format!("{package} {excess}: see `cargo {}`", args.join(" "))));
    }
    Ok(complaints)
}

impl Budget {
    /// Says how the output of `cargo tree --prefix none` exceeds this budget.
    fn excess(&self, tree: &str) -> Option<String> {
        let packages: BTreeSet<Vec<&str>> = tree.lines().map(|line| line.split(' ').take(2).collect()).collect();
        if !self.has_c && packages.iter().any(|package| package[0] == C_COMPILER) {
            return Some("needs a C compiler".to_owned());
        }
        (packages.len() > self.packages)
            .then(|| format!("compiles {} packages, and its budget is {}", packages.len(), self.packages))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_version_of_a_package_counts_once_and_c_must_be_allowed() {
        let budget = Budget { name: "a", is_core: false, packages: 2, has_c: false };
        assert_eq!(budget.excess("a v1 (crates/a)\nsyn v2\nsyn v2 (*)\n"), None);
        assert_eq!(budget.excess("a v1\nsyn v2\nsyn v3\n").unwrap(), "compiles 3 packages, and its budget is 2");
        assert_eq!(budget.excess("a v1\ncc v1\n").unwrap(), "needs a C compiler");
        assert_eq!(Budget { has_c: true, ..budget }.excess("a v1\ncc v1\n"), None);
    }
}
