//! Features of dependencies, which are the same with and without tests.
//!
//! Cargo compiles a package again for each set of features, and with it every package that depends on it. One feature of tokio that
//! only a dev-dependency turns on would make `cargo test --workspace` recompile all that `cargo run --bin proconsul` has built.
use std::collections::BTreeSet;

use anyhow::{Context, Result, ensure};

use super::{Checkout, Complaints};
use crate::run::command;

pub(super) fn check(_: &Checkout) -> Result<Complaints> {
    // The workspace builds the binary with `otlp`.
    let binary = tree("--package=proconsul --all-features", "normal,no-proc-macro")?;
    ensure!(binary.starts_with("proconsul "), "cargo tree began with {:?}", binary.lines().next());
    let without_tests = tree("--workspace", "normal,no-proc-macro")?;
    Ok(compare(&binary, &without_tests, &tree("--workspace", "normal,dev,no-proc-macro")?))
}

/// Lists the packages that these kinds of dependency reach, one a line: name and version, `|`, features.
fn tree(roots: &str, edges: &str) -> Result<String> {
    let args = ["tree", "--locked", "-e", edges, "--prefix", "none", "--format", "{p}|{f}", "--color", "never"];
    let out = command("cargo", &args).args(roots.split(' ')).output().context("running cargo tree")?;
    ensure!(out.status.success(), "cargo tree: {}", String::from_utf8_lossy(&out.stderr).trim());
    Ok(String::from_utf8_lossy(&out.stdout).into_owned())
}

/// Complains about each package of the binary that has more features with tests than without.
fn compare(binary: &str, without_tests: &str, with_tests: &str) -> Complaints {
    let binary = features(binary);
    features(with_tests)
        .difference(&features(without_tests))
        .filter(|(package, _)| binary.contains(&(package, "")))
        .map(|(package, feature)| {
            format!("only tests turn on `{feature}` of {package}: turn it on in [dependencies] of tests/Cargo.toml")
        })
        .collect()
}

/// Returns the pairs of package and feature. The empty feature stands for the package itself.
fn features(tree: &str) -> BTreeSet<(&str, &str)> {
    let packages = tree.lines().filter_map(|line| line.trim_end_matches(" (*)").rsplit_once('|'));
    packages.flat_map(|(package, list)| list.split(',').chain([""]).map(move |feature| (package, feature))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_feature_for_tests_counts_only_in_a_package_of_the_binary() {
        let binary = "tokio v1.0.0|rt\n";
        let without_tests = "tokio v1.0.0|net,rt\nrand v0.9.0|\ntokio v1.0.0|net,rt (*)\n";
        let with_tests = "tokio v1.0.0|net,rt,test-util (*)\nrand v0.9.0|std\nproptest v1.0.0|std\n";
        let complaints = compare(binary, without_tests, with_tests);
        assert_eq!(complaints.len(), 1, "{complaints:?}");
        assert!(complaints[0].contains("`test-util` of tokio v1.0.0"), "{complaints:?}");
        assert_eq!(compare(binary, with_tests, with_tests), Complaints::new());
    }
}
