//! `cargo xtask codegen`: generates Rust from the `.proto` files. It needs no `protoc`, only what cargo builds. Start at [`CRATES`].
//!
//! The generated files are committed, so building the crates needs no code generation. The tests run `--check`.
mod breaking; // breaking changes of the public messages
mod compile; // .proto files to descriptors and Rust
mod envoy; // the types and descriptors of Envoy's API
mod methods; // rows and types of the gRPC methods
mod secrets; // `Debug` for messages with secrets
mod tonic_tests; // the services of `tests/tonic`

use std::{collections::BTreeMap, fs, path::PathBuf};

use anyhow::{Context, Result, bail, ensure};

use crate::{interop::servers::workspace_root, metadata};

/// Help text of `cargo xtask codegen`.
const USAGE: &str = "\
cargo xtask codegen [--check | --baseline]

Writes src/generated in proto, proto-public and tests/tonic from the .proto files there, and in crates/envoy from the .proto
files of the crate envoy-types, which cargo fetches.

  --check      write nothing; say what is not as it would be written, and what change of proto-public would break its users
  --baseline   take proto-public as it is now for what its users have: after a release, or when a break is meant";

/// Folder of the generated files, below a crate's folder.
const OUT: &str = "src/generated";
/// Descriptors of the `proto-public` that its users have.
const BASELINE: &str = "proto-public/baseline.bin";

/// A crate generated from `.proto` files.
struct Crate {
    /// Folder of the crate. Imports in its `.proto` files are relative to it.
    dir: &'static str,
    /// Name of the library in Rust paths.
    name: &'static str,
    /// Its protobuf packages, each with its Rust module.
    modules: &'static [(&'static str, &'static str)],
}

/// Every generated crate. A crate may use those before it.
const CRATES: &[Crate] = &[
    Crate {
        dir: "proto-public",
        name: "proconsul_proto_public",
        modules: &[
            ("hashicorp.consul.internal.ratelimit", "ratelimit"),
            ("hashicorp.consul.acl", "pbacl"),
            ("hashicorp.consul.connectca", "pbconnectca"),
            ("hashicorp.consul.dataplane", "pbdataplane"),
            ("hashicorp.consul.dns", "pbdns"),
            ("hashicorp.consul.multicluster.v2", "pbmulticluster::v2"),
            ("hashicorp.consul.resource", "pbresource"),
            ("hashicorp.consul.serverdiscovery", "pbserverdiscovery"),
        ],
    },
    Crate {
        dir: "proto",
        name: "proconsul_proto",
        modules: &[
            ("hashicorp.consul.internal.acl", "pbacl"),
            ("hashicorp.consul.internal.autoconf", "pbautoconf"),
            ("hashicorp.consul.internal.common", "pbcommon"),
            ("hashicorp.consul.internal.config", "pbconfig"),
            ("hashicorp.consul.internal.configentry", "pbconfigentry"),
            ("hashicorp.consul.internal.connect", "pbconnect"),
            ("hashicorp.consul.internal.demo.v1", "pbdemo::v1"),
            ("hashicorp.consul.internal.demo.v2", "pbdemo::v2"),
            ("hashicorp.consul.internal.operator", "pboperator"),
            ("hashicorp.consul.internal.peering", "pbpeering"),
            ("hashicorp.consul.internal.peerstream", "pbpeerstream"),
            ("hashicorp.consul.internal.service", "pbservice"),
            ("hashicorp.consul.internal.status", "pbstatus"),
            ("hashicorp.consul.internal.storage.raft", "pbstorage"),
            ("subscribe", "pbsubscribe"),
            ("proconsul.events", "pbevents"),
        ],
    },
];

/// Contents of files, by path relative to the workspace's folder.
type Files = BTreeMap<PathBuf, Vec<u8>>;

/// Runs the command with the arguments that follow `cargo xtask codegen`.
///
/// # Errors
/// An invalid `.proto` file; with `--check`, a file that is out of date, or a breaking change of `proto-public`.
pub(crate) fn run(args: &[String]) -> Result<()> {
    match args.iter().map(String::as_str).collect::<Vec<_>>().as_slice() {
        [] => write(&make()?),
        ["--check"] => check(&make()?),
        ["--baseline"] => {
            fs::write(workspace_root().join(BASELINE), public_descriptors()?).context(BASELINE)?;
            println!("{BASELINE} is what proto-public is now");
            Ok(())
        }
        ["-h" | "--help"] => {
            println!("{USAGE}");
            Ok(())
        }
        other => bail!("{}: no such argument\n\n{USAGE}", other.join(" ")),
    }
}

/// Generates the files of every crate.
fn make() -> Result<Files> {
    let mut files = envoy::make(&metadata::dependency_directory(envoy::SOURCE)?, &workspace_root())?;
    files.extend(tonic_tests::make()?);
    for (at, crate_) in CRATES.iter().enumerate() {
        let compiled = compile::compile(crate_, &CRATES[..at])?;
        let out = PathBuf::from(crate_.dir).join(OUT);
        files.insert(out.join("methods.rs"), methods::rust(crate_, &compiled)?.into_bytes());
        files.insert(out.join("secrets.rs"), secrets::rust(&compiled)?.into_bytes());
        files.extend(compiled.rust.into_iter().map(|(name, text)| (out.join(name), text.into_bytes())));
        files.insert(out.join("descriptor.bin"), compiled.descriptors);
    }
    Ok(files)
}

fn write(files: &Files) -> Result<()> {
    let root = workspace_root();
    for path in left_over(files)? {
        fs::remove_file(root.join(&path)).with_context(|| path.display().to_string())?;
        println!("{}: removed", path.display());
    }
    for (path, bytes) in files {
        if fs::read(root.join(path)).ok().as_ref() != Some(bytes) {
            fs::create_dir_all(root.join(path).parent().context("a file is in a folder")?)?;
            fs::write(root.join(path), bytes).with_context(|| path.display().to_string())?;
            println!("{}: written", path.display());
        }
    }
    Ok(())
}

fn check(files: &Files) -> Result<()> {
    let root = workspace_root();
    let differ = files.iter().filter(|(path, bytes)| fs::read(root.join(path)).ok().as_ref() != Some(bytes));
    let mut complaints: Vec<String> =
        differ.map(|(path, _)| format!("{} is not what `cargo xtask codegen` writes", path.display())).collect();
    complaints.extend(
        left_over(files)?.iter().map(|path| format!("{} is left over: run `cargo xtask codegen`", path.display())),
    );
    let baseline = fs::read(root.join(BASELINE)).context(BASELINE)?;
    complaints.extend(breaking::compare(&baseline, &public_descriptors()?)?);
    ensure!(complaints.is_empty(), "{}", complaints.join("\n"));
    println!("{} files are as generated, and nothing breaks who uses proto-public", files.len());
    Ok(())
}

/// Files in the folders for generated files that are not among the generated ones.
fn left_over(files: &Files) -> Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    for dir in CRATES.iter().map(|crate_| crate_.dir).chain([envoy::DIR, tonic_tests::DIR]) {
        let out = PathBuf::from(dir).join(OUT);
        let Ok(entries) = fs::read_dir(workspace_root().join(&out)) else { continue };
        for entry in entries {
            let path = out.join(entry?.file_name());
            if !files.contains_key(&path) {
                found.push(path);
            }
        }
    }
    Ok(found)
}

/// The descriptors of `proto-public`, without its comments.
fn public_descriptors() -> Result<Vec<u8>> {
    compile::bare_descriptors(&CRATES[0])
}

#[cfg(test)]
mod tests {
    #[test]
    fn what_is_committed_is_what_is_generated_and_breaks_nobody() -> anyhow::Result<()> {
        super::run(&["--check".to_owned()])
    }
}
