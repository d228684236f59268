//! `cargo xtask released`: lists the changes of the supported crates' APIs since the last release.
//!
//! A change is no failure, because only documented programs are promised, and `cargo xtask documented` checks those. The list shows what
//! the changelog must mention.
use std::{
    fs,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, bail, ensure};

use crate::{
    documented,
    interop::servers::workspace_root,
    metadata::{self, Package},
    run::{command, succeed},
};

/// Help text of `cargo xtask released`.
const USAGE: &str = "\
cargo xtask released [--baseline COMMIT] [PACKAGE]...

Runs `cargo semver-checks` for the supported crates, or for those named. Each change that it finds needs an upgrade step in the changelog,
or a row among the removed names. It needs cargo-semver-checks (`cargo install cargo-semver-checks --locked`).

  --baseline COMMIT   the commit to compare with (default: the last release)";

/// The flags with which cargo-semver-checks would run rustdoc.
const RUSTDOC_FLAGS: &str =
    "-Z unstable-options --output-format json --document-private-items --document-hidden-items --cap-lints allow";

/// Runs the command with the arguments that follow `cargo xtask released`.
///
/// # Errors
/// The tool or the commit is missing, or a crate cannot be documented.
pub(crate) fn run(args: &[String]) -> Result<()> {
    let (mut baseline, mut named) = (documented::released_commit()?, Vec::new());
    let mut args = args.iter();
    while let Some(arg) = args.next() {
        match arg.as_str() {
            "-h" | "--help" => {
                println!("{USAGE}");
                return Ok(());
            }
            "--baseline" => {
                baseline.clone_from(args.next().with_context(|| format!("--baseline needs a commit\n\n{USAGE}"))?)
            }
            flag if flag.starts_with('-') => bail!("{arg}: no such argument\n\n{USAGE}"),
            _ => named.push(arg),
        }
    }
    let mut crates = metadata::members()?;
    crates.retain(|package| package.is_supported() && (named.is_empty() || named.contains(&&package.name)));
    for name in named {
        ensure!(crates.iter().any(|package| package.name == *name), "{name} is no supported package");
    }
    let installed = command("cargo", &["semver-checks", "--version"]).output()?.status.success();
    ensure!(installed, "cargo-semver-checks is missing: `cargo install cargo-semver-checks --locked` installs it");

    let work = metadata::target_directory()?.join("released");
    let source = unpack(&baseline, &work)?;
    crates.retain(|package| source.join(&package.folder).exists());
    ensure!(!crates.is_empty(), "{baseline} has none of these crates");
    // Left to itself, the tool builds the dependencies of each crate anew, twice.
    let old = write_json(&source, &crates, &work.join(format!("{baseline}-target")))?;
    let new = write_json(&workspace_root(), &crates, &work.join("target"))?;
    let mut reported = Vec::new();
    for Package { name, .. } in &crates {
        println!("\n==== {name}");
        let file = format!("{}.json", name.replace('-', "_"));
        // For a major release, the tool would report nothing.
        let mut check = command("cargo", &["semver-checks", "--release-type", "minor"]);
        check.arg("--baseline-rustdoc").arg(old.join(&file)).arg("--current-rustdoc").arg(new.join(&file));
        if succeed(&mut check).is_err() {
            reported.push(name.as_str());
        }
    }
    println!(
        "\n{} of {} crates have a report above, to compare with the changelog: {reported:?}",
        reported.len(),
        crates.len()
    );
    Ok(())
}

/// Unpacks a commit into a folder of `work`, and returns that folder.
fn unpack(commit: &str, work: &Path) -> Result<PathBuf> {
    let (folder, archive) = (work.join(commit), work.join("source.tar"));
    fs::create_dir_all(&folder)?;
    succeed(command("git", &["archive", commit, "--output"]).arg(&archive))
        .with_context(|| format!("reading {commit}; a shallow clone needs `git fetch --unshallow`"))?;
    succeed(command("tar", &["-xf"]).arg(&archive).arg("-C").arg(&folder))?;
    Ok(folder)
}

/// Writes rustdoc's JSON for these crates of the workspace at `root`, and returns the folder of the files.
fn write_json(root: &Path, crates: &[Package], target: &Path) -> Result<PathBuf> {
    let mut doc = command("cargo", &["doc", "--quiet", "--lib", "--no-deps", "--all-features"]);
    doc.args(crates.iter().map(|package| format!("--package={}", package.name)));
    // Rustdoc's JSON is unstable. This variable lets the stable compiler, whose auto traits count, write it.
    doc.env("RUSTC_BOOTSTRAP", "1").env("RUSTDOCFLAGS", RUSTDOC_FLAGS);
    succeed(doc.current_dir(root).env("CARGO_TARGET_DIR", target))?;
    Ok(target.join("doc"))
}
