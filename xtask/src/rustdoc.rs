//! Rustdoc's JSON for the libraries of the workspace, as it is now or as it was at a commit.
use std::{
    fs,
    path::{Path, PathBuf},
};

use anyhow::Result;

use crate::run::{command, succeed};

/// Packages whose API no version has promised.
pub(crate) const NEVER_RELEASED: &[&str] =
    &["proconsul", "proconsul-fuzzing", "proconsul-testkit", "proconsul-tests", "xtask"];

/// Unpacks a commit into a folder of `work`, and returns that folder.
pub(crate) fn unpack(commit: &str, work: &Path) -> Result<PathBuf> {
    let (folder, archive) = (work.join(commit), work.join("source.tar"));
    fs::create_dir_all(&folder)?;
    succeed(command("git", &["archive", commit, "--output"]).arg(&archive))?;
    succeed(command("tar", &["-xf"]).arg(&archive).arg("-C").arg(&folder))?;
    Ok(folder)
}

/// Writes a JSON file for each library of the workspace at `root`, except [`NEVER_RELEASED`], and returns the folder of the files.
/// `flags` are further flags of rustdoc.
pub(crate) fn write_json(root: &Path, flags: &str, target: &Path) -> Result<PathBuf> {
    // With `--lib`, cargo also documents the internal libraries, whose manifests say `doc = false`.
    let mut doc = command("cargo", &["doc", "--quiet", "--workspace", "--lib", "--no-deps", "--all-features"]);
    doc.args(NEVER_RELEASED.iter().flat_map(|name| ["--exclude", name]))
        .current_dir(root)
        .env("CARGO_TARGET_DIR", target);
    // Rustdoc's JSON is unstable. This variable lets the stable compiler, whose auto traits count, write it.
    doc.env("RUSTC_BOOTSTRAP", "1").env("RUSTDOCFLAGS", format!("-Z unstable-options --output-format json {flags}"));
    succeed(&mut doc)?;
    Ok(target.join("doc"))
}
