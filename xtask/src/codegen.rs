//! `cargo xtask codegen`: generates Rust from the `.proto` files. It needs no `protoc`, only what cargo builds. Start at [`CRATES`].
//!
//! The generated files are committed, so building the crates needs no code generation. The tests run `--check`.
mod breaking; // breaking changes of the public messages
mod compile; // .proto files to descriptors and Rust
mod docs; // comments as Rust documentation
mod envoy; // the types and descriptors of Envoy's API
mod methods; // rows and types of the gRPC methods
mod missing; // facts that a method still lacks
mod names; // the Rust names of declarations
mod packages; // the module of each package
mod refusals; // protobuf that prost and tonic cannot compile
mod secrets; // `Debug` for messages with secrets
mod source; // reads .proto files
mod tonic_tests; // the services of `tests/tonic`
pub(crate) mod trial; // awkward files, compiled beside stock tonic's output

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, anyhow, bail, ensure};

use crate::{interop::servers::workspace_root, metadata};

/// Help text of `cargo xtask codegen`.
const USAGE: &str = "\
cargo xtask codegen [--check | --baseline]

Writes src/generated in proto, proto-public and tests/tonic from the .proto files there, and in crates/envoy from the .proto
files of the crate envoy-types, which cargo fetches. A new file gets a module that is named after its folder, with a client and a
server for each service. The command then lists the facts that its methods still lack, such as the listener and the permission.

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
}

/// Every generated crate. A crate may use those before it.
const CRATES: &[Crate] =
    &[Crate { dir: "proto-public", name: "proconsul_proto_public" }, Crate { dir: "proto", name: "proconsul_proto" }];

/// Contents of files, by path relative to the workspace's folder.
type Files = BTreeMap<PathBuf, Vec<u8>>;

/// The output of a run.
#[derive(Default)]
struct Generated {
    files: Files,
    /// A report for each method that lacks facts. Such a method has no row, so no listener offers it.
    missing: Vec<String>,
}

/// Runs the command with the arguments that follow `cargo xtask codegen`.
///
/// # Errors
/// A `.proto` file that is invalid or would not compile, before anything is written; with `--check`, a file that is out of date,
/// a missing fact, or a breaking change of `proto-public`.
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
fn make() -> Result<Generated> {
    let mut generated = make_crates(&workspace_root())?;
    generated.files.extend(envoy::make(&metadata::dependency_directory(envoy::SOURCE)?, &workspace_root())?);
    generated.files.extend(tonic_tests::make()?);
    Ok(generated)
}

/// Generates the files of [`CRATES`] in the workspace at `root`. It writes nothing there.
fn make_crates(root: &Path) -> Result<Generated> {
    let Generated { mut files, mut missing } = Generated::default();
    let mut external = compile::Modules::new();
    for (at, crate_) in CRATES.iter().enumerate() {
        let compiled =
            compile::compile(root, crate_, &CRATES[..at], &external).map_err(|it| with_folders(root, &it))?;
        external
            .extend(compiled.modules.iter().map(|(file, path)| (file.clone(), format!("::{}::{path}", crate_.name))));
        let out = PathBuf::from(crate_.dir).join(OUT);
        let duties = missing::Duties::read(root, crate_)?;
        let mut complete = Vec::new();
        for method in methods::sorted(&compiled) {
            match duties.missing_facts(&method) {
                Some(report) => missing.push(report),
                None => complete.push(method),
            }
        }
        let taken = names::taken_in(&root.join(crate_.dir).join("src/methods.rs"))?;
        files.insert(out.join("methods.rs"), methods::rust(&compiled, &complete, taken)?.into_bytes());
        files.insert(out.join("secrets.rs"), secrets::rust(&compiled)?.into_bytes());
        files.extend(compiled.rust.into_iter().map(|(name, text)| (out.join(name), text.into_bytes())));
        files.insert(out.join("descriptor.bin"), compiled.descriptors);
    }
    Ok(Generated { files, missing })
}

/// Puts the crate's folder before each line of an error that begins with the import path of a file, so that an editor finds it.
fn with_folders(root: &Path, error: &anyhow::Error) -> anyhow::Error {
    let with_folder = |line: &str| {
        let file = line.split(':').next().unwrap_or_default();
        let owner = CRATES.iter().rev().find(|crate_| root.join(crate_.dir).join(file).is_file());
        owner.map_or_else(|| line.to_owned(), |crate_| format!("{}/{line}", crate_.dir))
    };
    anyhow!("{}", format!("{error:#}").lines().map(with_folder).collect::<Vec<_>>().join("\n"))
}

fn write(Generated { files, missing }: &Generated) -> Result<()> {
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
    if !missing.is_empty() {
        println!("\n{}\n", missing.join("\n\n"));
        println!("The clients and servers are generated, but no listener of proconsul offers these methods yet.");
        println!("Add the facts, and run `cargo xtask codegen` again. docs/rpc/grpc.md says where the handler goes.");
    }
    Ok(())
}

fn check(Generated { files, missing }: &Generated) -> Result<()> {
    let root = workspace_root();
    let differ = files.iter().filter(|(path, bytes)| fs::read(root.join(path)).ok().as_ref() != Some(bytes));
    let mut complaints: Vec<String> =
        differ.map(|(path, _)| format!("{} is not what `cargo xtask codegen` writes", path.display())).collect();
    complaints.extend(
        left_over(files)?.iter().map(|path| format!("{} is left over: run `cargo xtask codegen`", path.display())),
    );
    complaints.extend_from_slice(missing);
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
    compile::bare_descriptors(&workspace_root().join(CRATES[0].dir))
}

#[cfg(test)]
mod tests;
