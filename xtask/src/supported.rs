//! CI's checks of the supported crates: they compile with the oldest supported Rust, also with each feature alone and with the lowest
//! versions of their direct dependencies, and their documentation has no broken link.
//!
//! All checks use that one compiler and one target folder, so rustdoc reuses what the first check has compiled.
mod links; // relative links in rustdoc's pages

use std::{
    env, fs,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context, Result, ensure};

use crate::{
    interop::servers::{cargo_at, workspace_root},
    metadata::{self, BINARY, Package},
    run::{command, succeed},
};

const OLDEST_VERSION: &str = env!("CARGO_PKG_RUST_VERSION");

/// Names the folder of that version's toolchain, if rustup has not installed it.
const TOOLCHAIN_VARIABLE: &str = "PROCONSUL_OLDEST_RUST";

/// Names the libraries of the toolchain that runs this program. Another compiler of the same version would load them, and then look for
/// its targets beside them.
const LIBRARY_PATH_VARIABLE: &str = "LD_LIBRARY_PATH";

/// The toolchain of the oldest supported Rust.
pub(crate) struct OldestRust {
    programs: PathBuf,
    target_directory: PathBuf,
}

impl OldestRust {
    /// Finds the toolchain.
    ///
    /// # Errors
    /// It is not installed, or has another version than the manifest's `rust-version`.
    pub(crate) fn find() -> Result<Self> {
        let printed = |command: &mut Command| {
            let stdout = command.output().map(|output| output.stdout).unwrap_or_default();
            String::from_utf8_lossy(&stdout).trim().to_owned()
        };
        let folder = env::var(TOOLCHAIN_VARIABLE).unwrap_or_else(|_| {
            printed(&mut command("rustup", &["run", OLDEST_VERSION, "rustc", "--print", "sysroot"]))
        });
        let programs = std::path::absolute(Path::new(&folder).join("bin"))?;
        ensure!(
            printed(Command::new(programs.join("rustc")).arg("--version"))
                .starts_with(&format!("rustc {OLDEST_VERSION}.")),
            "Rust {OLDEST_VERSION} is missing: run `rustup toolchain install {OLDEST_VERSION}`, or set {TOOLCHAIN_VARIABLE} to its folder"
        );
        Ok(Self { programs, target_directory: metadata::target_directory()?.join("oldest-rust") })
    }

    /// Returns the folder of this toolchain's builds.
    pub(crate) fn target_directory(&self) -> &Path {
        &self.target_directory
    }

    /// Returns a command of this toolchain's cargo, in the workspace's folder.
    pub(crate) fn cargo(&self, args: &[&str]) -> Command {
        let mut cargo = cargo_at(self.programs.join("cargo"));
        cargo.args(args).current_dir(workspace_root()).env("CARGO_TARGET_DIR", &self.target_directory);
        cargo.env("RUSTC", self.programs.join("rustc")).env("RUSTDOC", self.programs.join("rustdoc"));
        cargo.env_remove(LIBRARY_PATH_VARIABLE);
        cargo
    }

    /// Returns a command of this toolchain's rustc, in the workspace's folder.
    pub(crate) fn rustc(&self, args: &[&str]) -> Command {
        let mut rustc = Command::new(self.programs.join("rustc"));
        rustc.args(args).current_dir(workspace_root()).env_remove(LIBRARY_PATH_VARIABLE);
        rustc
    }
}

/// Returns cargo's arguments for the supported crates and the binary, with all features.
pub(crate) fn selection() -> Result<Vec<String>> {
    let selected = metadata::members()?.into_iter().filter(|package| package.is_supported() || package.name == BINARY);
    Ok(selected.map(|package| format!("--package={}", package.name)).chain(["--all-features".to_owned()]).collect())
}

/// Type-checks the [`selection`].
pub(crate) fn check_oldest() -> Result<()> {
    succeed(OldestRust::find()?.cargo(&["check", "--locked"]).args(selection()?))
}

/// Type-checks the [`selection`] with the lowest version that the manifests allow for each direct dependency, which a user's lock file
/// may hold.
pub(crate) fn check_lowest_versions() -> Result<()> {
    let rust = OldestRust::find()?;
    let lock_file = rust.target_directory.join("lowest-versions/Cargo.lock");
    let cargo = |args| {
        let mut cargo = rust.cargo(args);
        cargo.env("CARGO_RESOLVER_LOCKFILE_PATH", &lock_file);
        cargo
    };
    // Cargo has this resolution only as an unstable flag. The check itself is a stable one.
    succeed(cargo(&["generate-lockfile", "-Zdirect-minimal-versions"]).env("RUSTC_BOOTSTRAP", "1"))
        .context("a dependency needs a newer version than our manifests require: raise that requirement")?;
    succeed(cargo(&["check", "--locked", "--keep-going"]).args(selection()?))
        .context("the code needs a newer version than the manifests require: raise that requirement")
}

/// Documents the [`selection`] with warnings as errors, and follows the links that rustdoc does not check.
pub(crate) fn check_docs() -> Result<()> {
    let rust = OldestRust::find()?;
    let pages = rust.target_directory.join("doc");
    // Rustdoc links to another crate only if its folder exists, and with `--no-deps` cargo documents the crates in any order.
    for package in metadata::members()?.iter().filter(|package| package.is_supported()) {
        fs::create_dir_all(pages.join(package.name.replace('-', "_")))?;
    }
    // Cargo removes a crate's folder while it documents that crate, so a second job would miss the folder now and then.
    let mut doc = rust.cargo(&["doc", "--locked", "--no-deps", "--keep-going", "--jobs=1"]);
    succeed(doc.args(selection()?).env("RUSTDOCFLAGS", "-D warnings"))?;
    let broken = links::broken(&pages).context("reading rustdoc's pages")?;
    ensure!(broken.is_empty(), "broken links; CONTRIBUTING.md says how a guide links:\n{}", broken.join("\n"));
    Ok(())
}

/// Type-checks each supported crate that has features by itself: with no feature, and with each feature alone.
pub(crate) fn check_features() -> Result<()> {
    let rust = OldestRust::find()?;
    let mut failed = Vec::new();
    for arguments in metadata::members()?.iter().flat_map(feature_sets) {
        println!("cargo check {arguments}");
        let mut check = rust.cargo(&["check", "--locked", "--quiet", "--package=xtask-pins"]);
        if succeed(check.args(arguments.split(' '))).is_err() {
            failed.push(format!("cargo check {arguments}"));
        }
    }
    ensure!(failed.is_empty(), "these fail:\n{}", failed.join("\n"));
    Ok(())
}

fn feature_sets(package: &Package) -> Vec<String> {
    if !package.is_supported() || package.features.is_empty() {
        return Vec::new();
    }
    let bare = format!("-p {} --no-default-features", package.name);
    let alone = package.features.iter().map(|feature| format!("{bare} --features {feature}"));
    [bare.clone()].into_iter().chain(alone).collect()
}
