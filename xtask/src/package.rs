//! `cargo xtask package`: packages every crate, and checks that the archives are all that a program and the documentation need.
use std::{fs, path::Path};

use anyhow::{Context, Result, bail};

use crate::{
    interop::servers::workspace_root,
    metadata::{self, Package},
    run::{command, succeed},
    supported::{self, OldestRust},
};

/// Help text of `cargo xtask package`.
const USAGE: &str = "\
cargo xtask package

Runs `cargo package` for every crate that can be published, and unpacks the archives in a temporary folder outside the workspace.
There, with the oldest supported Rust, it checks and documents the supported crates and the binary,
and runs the greeter as a program of its own. Nothing is uploaded.";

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
    let rust = OldestRust::find()?;
    let archives = metadata::target_directory()?.join("package");
    let mut members = metadata::members()?;
    members.retain(|package| package.is_publishable);
    // Cargo's own verification would build each crate by itself, and many dependencies once for each set of features.
    let mut pack = command("cargo", &["package", "--no-verify", "--allow-dirty", "--locked", "--quiet"]);
    succeed(pack.args(members.iter().map(|package| format!("--package={}", package.name))))?;

    let outside = tempfile::tempdir().context("creating a temporary folder")?;
    let outside = outside.path();
    for package in &members {
        unpack(&archives.join(format!("{}.crate", folder(package))), outside)?;
        let manifest = outside.join(folder(package)).join("Cargo.toml");
        fs::write(&manifest, with_paths(&fs::read_to_string(&manifest)?, &members))?;
    }
    write_greeter(outside)?;
    // With the same versions, profiles and target folder, the dependencies that CI's steps have checked are not checked again.
    fs::write(outside.join("Cargo.toml"), manifest(&fs::read_to_string(workspace_root().join("Cargo.toml"))?))?;
    fs::copy(workspace_root().join("Cargo.lock"), outside.join("Cargo.lock")).context("copying Cargo.lock")?;
    let cargo = |args: &[&str]| {
        let mut cargo = rust.cargo(args);
        cargo.current_dir(outside).env("RUSTDOCFLAGS", "-D warnings");
        cargo
    };
    let selection = supported::selection()?;
    succeed(cargo(&["check"]).args(&selection)).context("the archives do not compile outside the workspace")?;
    succeed(cargo(&["doc", "--no-deps"]).args(&selection)).context("the archives lack a part of the documentation")?;
    succeed(&mut cargo(&["run", "--package=proconsul-greeter"])).context("the greeter does not run from the archives")
}

/// Makes a package of the example `hello`, with the two dependencies that the README asks for.
fn write_greeter(outside: &Path) -> Result<()> {
    let rpc = concat!("proconsul-rpc-", env!("CARGO_PKG_VERSION"));
    let greeter = outside.join("proconsul-greeter");
    fs::create_dir_all(greeter.join("src"))?;
    fs::copy(outside.join(rpc).join("examples/hello.rs"), greeter.join("src/main.rs"))?;
    let manifest = format!(
        r#"[package]
name = "proconsul-greeter"
edition = "2024"

[dependencies]
proconsul-rpc = {{ path = "../{rpc}" }}
tokio = {{ version = "1", features = ["macros", "rt-multi-thread"] }}
"#
    );
    Ok(fs::write(greeter.join("Cargo.toml"), manifest)?)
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

/// Adds the folders of its sibling crates to an archive's manifest, which would ask the registry for them. Their versions must still match.
fn with_paths(manifest: &str, members: &[Package]) -> String {
    members.iter().fold(manifest.to_owned(), |text, package| {
        let heading = format!("dependencies.{}]\n", package.name);
        text.replace(&heading, &format!("{heading}path = \"../{}\"\n", folder(package)))
    })
}

/// Manifest of a workspace of the unpacked archives, with the profiles of the manifest `ours`.
fn manifest(ours: &str) -> String {
    let mut text = String::from("[workspace]\nresolver = \"3\"\nmembers = [\"proconsul-*\"]\n");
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
        assert_eq!(
            with_paths("[dependencies.a]\n[dependencies.ab]\n", &members),
            "[dependencies.a]\npath = \"../a-0.1.2\"\n[dependencies.ab]\n"
        );
        assert_eq!(
            manifest("[workspace]\nmembers = []\n[profile.dev]\ndebug = false\n[patch.crates-io]\nb.path = \"b\"\n"),
            "[workspace]\nresolver = \"3\"\nmembers = [\"proconsul-*\"]\n[profile.dev]\ndebug = false\n"
        );
    }
}
