//! `cargo xtask released`: compares each library's public API with that of a released version.
use std::fs;

use anyhow::{Result, bail, ensure};

use crate::{
    documented,
    interop::servers::workspace_root,
    metadata::{self, Package},
    run::{command, succeed},
    rustdoc::{NEVER_RELEASED, unpack, write_json},
};

/// Help text of `cargo xtask released`.
const USAGE: &str = "\
cargo xtask released [--baseline COMMIT] [CRATE]...

Runs `cargo semver-checks` for every library of the workspace that the released version has, or for those named. It needs
cargo-semver-checks (`cargo install cargo-semver-checks --locked`).

  --baseline COMMIT   the released version to compare with (default: the newest)";

/// Flags with which cargo-semver-checks runs rustdoc itself.
const RUSTDOC_FLAGS: &str = "--document-private-items --document-hidden-items --cap-lints allow";

/// Runs the command with the arguments that follow `cargo xtask released`.
///
/// # Errors
/// The tool is missing, or an API that a program may use is gone or changed.
pub(crate) fn run(args: &[String]) -> Result<()> {
    let (mut baseline, mut named) = (documented::released_commit()?, Vec::new());
    let mut args = args.iter();
    while let Some(arg) = args.next() {
        match (arg.as_str(), arg.starts_with('-')) {
            ("-h" | "--help", _) => {
                println!("{USAGE}");
                return Ok(());
            }
            ("--baseline", _) => match args.next() {
                Some(commit) => baseline.clone_from(commit),
                None => bail!("--baseline needs a commit\n\n{USAGE}"),
            },
            (_, true) => bail!("{arg}: no such argument\n\n{USAGE}"),
            (_, false) => named.push(arg.clone()),
        }
    }
    let mut libraries = metadata::members()?;
    libraries.retain(|package| !NEVER_RELEASED.contains(&package.name.as_str()));
    for name in &named {
        ensure!(libraries.iter().any(|package| package.name == *name), "{name}: the workspace has no such library");
    }
    let is_here = command("git", &["cat-file", "-e", &format!("{baseline}^{{commit}}")]).output()?.status.success();
    ensure!(
        is_here,
        "{baseline} is no commit of this checkout; a shallow clone lacks older ones: `git fetch --unshallow`"
    );
    let installed = command("cargo", &["semver-checks", "--version"]).output()?.status.success();
    ensure!(installed, "cargo-semver-checks is missing: `cargo install cargo-semver-checks --locked` installs it");
    libraries.retain(|package| named.is_empty() || named.contains(&package.name));
    let mut compared = Vec::new();
    for package in libraries {
        if is_promised_by(&baseline, &package)? {
            compared.push(package);
        } else {
            println!("{} is missing or internal in {baseline}", package.name);
        }
    }
    // Left to itself, the tool builds the dependencies of each crate anew, twice.
    let work = metadata::target_directory()?.join("released");
    let old = write_json(&unpack(&baseline, &work)?, RUSTDOC_FLAGS, &work.join(format!("{baseline}-target")))?;
    let new = write_json(&workspace_root(), RUSTDOC_FLAGS, &work.join("target"))?;
    let mut failed = Vec::new();
    for package in &compared {
        println!("\n==== {}", package.name);
        let file = format!("{}.json", package.name.replace('-', "_"));
        // A released item may be hidden later, and must go on working. The tool would report it as removed, and compare it no further.
        let unhidden = fs::read_to_string(new.join(&file))?.replace("#[doc(hidden)]", "#[doc(inline)]");
        fs::write(new.join(&file), unhidden)?;
        let mut check = command("cargo", &["semver-checks", "--release-type", "minor"]);
        check.arg("--baseline-rustdoc").arg(old.join(&file)).arg("--current-rustdoc").arg(new.join(&file));
        if succeed(&mut check).is_err() {
            failed.push(package.name.clone());
        }
    }
    ensure!(failed.is_empty(), "changed for programs that use {baseline}: {}", failed.join(", "));
    Ok(())
}

/// True if the released version has the package, and does not call it internal.
fn is_promised_by(baseline: &str, package: &Package) -> Result<bool> {
    let folder = package.dir.strip_prefix(workspace_root())?;
    let manifest = format!("{baseline}:{}/Cargo.toml", folder.display());
    let shown = command("git", &["show", &manifest]).output()?;
    Ok(shown.status.success() && !metadata::says_internal(&String::from_utf8_lossy(&shown.stdout)))
}
