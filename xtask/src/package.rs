//! `cargo xtask package`: packages every crate, and checks that the archives are all that a program and the documentation need.
use std::{fs, path::Path, process::Command};

use anyhow::{Context, Result, bail};

use crate::{
    interop::servers::workspace_root,
    metadata::{self, Package},
    run::{command, succeed},
};

/// Help text of `cargo xtask package`.
const USAGE: &str = "\
cargo xtask package

Runs `cargo package` for every crate and unpacks the archives in a temporary folder outside the workspace. There it runs
`cargo check` for the binary and for the example own_rpc_system, and `cargo doc` with warnings as errors. Nothing is uploaded.";

/// Targets that are checked. Between them they use every library.
const TARGETS: [&str; 4] = ["--bin", "proconsul", "--example", "own_rpc_system"];

/// Runs the command with the arguments that follow `cargo xtask package`.
///
/// # Errors
/// A crate that cannot be packaged, an archive that lacks a file or a dependency, or a warning of rustdoc.
pub(crate) fn run(args: &[String]) -> Result<()> {
    match args.first().map(String::as_str) {
        None => {}
        Some("-h" | "--help") => {
            println!("{USAGE}");
            return Ok(());
        }
        Some(other) => bail!("{other}: no such argument\n\n{USAGE}"),
    }
    let (members, target) = (metadata::members()?, metadata::target_directory()?);
    // Cargo's own verification would build each crate by itself, and many dependencies once for each set of features.
    succeed(&mut command("cargo", &["package", "--workspace", "--no-verify", "--allow-dirty", "--locked", "--quiet"]))?;

    let outside = tempfile::tempdir().context("creating a temporary folder")?;
    for package in &members {
        unpack(&target.join("package").join(format!("{}.crate", folder(package))), outside.path())?;
    }
    let ours = fs::read_to_string(workspace_root().join("Cargo.toml")).context("reading Cargo.toml")?;
    fs::write(outside.path().join("Cargo.toml"), manifest(&members, &ours)).context("writing a manifest")?;
    fs::copy(workspace_root().join("Cargo.lock"), outside.path().join("Cargo.lock")).context("copying Cargo.lock")?;

    // With the same members, versions, profiles and target folder, the dependencies that clippy has checked are not checked again.
    let run_outside = |cargo: &mut Command| succeed(cargo.arg("--target-dir").arg(&target).current_dir(outside.path()));
    run_outside(command("cargo", &["check", "--workspace"]).args(TARGETS))
        .context("the archives do not compile outside the workspace")?;
    // Rustdoc needs every library checked. Here that has just been done; in the workspace it would be done once more.
    run_outside(command("cargo", &["doc", "--workspace", "--no-deps"]).env("RUSTDOCFLAGS", "-D warnings"))
        .context("the documentation has warnings; `cargo doc --workspace --no-deps` shows them in the workspace")
}

/// Name of a package's archive, and of the folder in it.
fn folder(package: &Package) -> String {
    format!("{}-{}", package.name, package.version)
}

fn unpack(archive: &Path, into: &Path) -> Result<()> {
    // `-m` gives the files the current time. With the fixed time of an archive, cargo would take changed files for checked ones.
    succeed(command("tar", &["-xzmf"]).arg(archive).arg("-C").arg(into))
        .with_context(|| format!("unpacking {}", archive.display()))
}

/// Manifest of a workspace of the unpacked archives, with the profiles of the manifest `ours`.
///
/// An archive asks the registry for its sibling crates, so each of them is patched to its unpacked folder.
fn manifest(members: &[Package], ours: &str) -> String {
    let folders: Vec<_> = members.iter().map(folder).collect();
    let mut text = format!("[workspace]\nresolver = \"3\"\nmembers = {folders:?}\n\n[patch.crates-io]\n");
    for (package, folder) in members.iter().zip(&folders) {
        text += &format!("{} = {{ path = {folder:?} }}\n", package.name);
    }
    let mut in_profile = false;
    for line in ours.lines() {
        if line.starts_with('[') {
            in_profile = line.starts_with("[profile.");
        }
        if in_profile {
            text += &format!("{line}\n");
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn archives_replace_the_registry_and_only_the_profiles_are_inherited() {
        let members = [Package { name: "a".into(), version: "0.1.2".into(), ..Package::default() }];
        let ours = "[workspace]\nmembers = []\n[profile.dev]\ndebug = false\n[workspace.dependencies]\nb = \"1\"\n";
        assert_eq!(
            manifest(&members, ours),
            "[workspace]\nresolver = \"3\"\nmembers = [\"a-0.1.2\"]\n\n\
             [patch.crates-io]\na = { path = \"a-0.1.2\" }\n[profile.dev]\ndebug = false\n"
        );
    }
}
