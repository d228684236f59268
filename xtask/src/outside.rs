//! Packages outside the workspace and without its lock file, which get the newest dependencies, as a user's package does.
use std::{fs, path::Path};

use anyhow::{Context, Result, ensure};

use crate::{
    interop::servers::{cargo_at, workspace_root},
    metadata::{self, Package},
    run::{command, succeed},
};

/// The guide to metrics, which has a manifest, and the program that it shows in part.
const METRICS_GUIDE: &str = "docs/develop/metrics.md";
const METRICS_PROGRAM: &str = "tests/tonic/examples/prometheus.rs";

/// The guide whose Rust blocks together are one program.
const REPLICATED_GUIDE: &str = "docs/develop/replicated.md";

/// The tests of the compact form, with the dependencies of its manifest.
const VALUES_MANIFEST: &str = r#"
[dev-dependencies]
bytes = { version = "1", features = ["serde"] }
bytesize = { version = "2", features = ["serde"] }
fastrand = "2"
proconsul-budget = { path = "../proconsul/crates/internal/rpc/budget" }
proconsul-compact = { path = "../proconsul/crates/internal/rpc/compact" }
proconsul-msgpack = { path = "../proconsul/crates/msgpack" }
proconsul-types = { path = "../proconsul/crates/types" }
serde = { version = "1", features = ["derive", "rc"] }
serde_json = { version = "1", features = ["raw_value"] }
uuid = { version = "1", features = ["serde"] }

[[test]]
name = "it"
path = "../proconsul/crates/internal/rpc/compact/tests/it/main.rs"
"#;

/// Builds the program of each README and of the guides that have a manifest, with the manifest that its page gives.
///
/// # Errors
/// A manifest does not resolve, or a program does not compile.
pub(crate) fn build_programs() -> Result<()> {
    let outside = Outside::new()?;
    for Package { name, folder, .. } in metadata::members()?.into_iter().filter(Package::is_supported) {
        let page = fs::read_to_string(workspace_root().join(folder).join("README.md"))?;
        // A README without a manifest says which crate to use instead. Otherwise its first Rust block is the program.
        let Some(manifest) = blocks(&page, "toml").next() else { continue };
        let program = blocks(&page, "rust").next().with_context(|| format!("the README of {name} has no program"))?;
        outside.cargo("build", manifest, program).with_context(|| format!("the README of {name}"))?;
    }
    let guide = fs::read_to_string(workspace_root().join(REPLICATED_GUIDE))?;
    let manifest = blocks(&guide, "toml").next().context("the guide has no manifest")?;
    outside.cargo("build", manifest, &String::from_iter(blocks(&guide, "rust"))).context(REPLICATED_GUIDE)?;

    let guide = fs::read_to_string(workspace_root().join(METRICS_GUIDE))?;
    let program = fs::read_to_string(workspace_root().join(METRICS_PROGRAM))?;
    for manifest in blocks(&guide, "toml") {
        outside.cargo("build", manifest, &program).context(METRICS_GUIDE)?;
    }
    Ok(())
}

/// Runs the tests of the compact form with the newest serde, on whose texts and behaviour that form relies.
///
/// # Errors
/// A test fails.
pub(crate) fn test_newest_serde() -> Result<()> {
    Outside::new()?.cargo("test", VALUES_MANIFEST, "fn main() {}")
}

/// Type-checks every supported crate, with all its features, in a package that takes them from a git URL. Cargo ignores the lock file
/// of a git dependency. The URL is this repository, so only committed changes count.
///
/// # Errors
/// A crate does not resolve or compile with the newest dependencies.
pub(crate) fn check_from_git() -> Result<()> {
    let commit = command("git", &["rev-parse", "HEAD"]).current_dir(workspace_root()).output()?;
    ensure!(commit.status.success(), "the workspace is no git repository: run this step in a clone");
    let (url, commit) =
        (format!("file://{}", fs::canonicalize(workspace_root())?.display()), String::from_utf8(commit.stdout)?);
    let dependency = |Package { name, features, .. }: &Package| {
        format!("{name} = {{ git = {url:?}, rev = {:?}, features = {features:?} }}\n", commit.trim())
    };
    let supported: Vec<_> = metadata::members()?.into_iter().filter(Package::is_supported).collect();
    let manifest = format!("[dependencies]\n{}", String::from_iter(supported.iter().map(dependency)));
    Outside::new()?.cargo("check", &manifest, "fn main() {}")
}

/// Returns the code of a page's blocks in this language.
fn blocks<'p>(page: &'p str, language: &'p str) -> impl Iterator<Item = &'p str> {
    let all = page.split("```").skip(1).step_by(2).filter_map(|block| block.split_once('\n'));
    all.filter(move |(info, _)| info.starts_with(language)).map(|(_, code)| code)
}

/// A folder in which `../proconsul` leads from a package to the workspace. Its packages share their builds.
struct Outside(tempfile::TempDir);

impl Outside {
    fn new() -> Result<Self> {
        let folder = tempfile::tempdir()?;
        std::os::unix::fs::symlink(workspace_root(), folder.path().join("proconsul"))?;
        Ok(Self(folder))
    }

    fn cargo(&self, command: &str, dependencies: &str, program: &str) -> Result<()> {
        let package = tempfile::tempdir_in(self.0.path())?;
        let write = |path: &str, text: &str| fs::write(package.path().join(Path::new(path)), text);
        fs::create_dir(package.path().join("src"))?;
        write("src/main.rs", program)?;
        let header =
            "[package]\nname = \"program\"\nedition = \"2024\"\n\n[profile.dev]\ndebug = false\nincremental = false\n";
        write("Cargo.toml", &format!("{header}\n{dependencies}"))?;
        let mut cargo = cargo_at("cargo");
        succeed(cargo.arg(command).current_dir(package.path()).env("CARGO_TARGET_DIR", self.0.path().join("target")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_paths_of_the_manifest_lead_into_the_workspace() {
        let paths = Vec::from_iter(VALUES_MANIFEST.split('"').filter_map(|text| text.strip_prefix("../proconsul/")));
        assert!(!paths.is_empty());
        assert_eq!(Vec::from_iter(paths.into_iter().filter(|path| !workspace_root().join(path).exists())), [""; 0]);
    }
}
