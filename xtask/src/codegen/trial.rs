//! CI's step `protos`: compiles the output for awkward `.proto` files in one crate, beside the output of protoc and stock tonic.
//!
//! The output for a set that `codegen` accepts must compile and have no doctest. A set that it refuses must fail with stock tonic too.
pub(super) mod cases; // sets that are written by hand
pub(super) mod random; // the seeded generator
pub(super) mod workspace; // a small workspace around a set

use std::{
    collections::BTreeMap,
    env, fs,
    panic::{self, AssertUnwindSafe},
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, bail, ensure};

use self::workspace::{Set, write};
use super::{CRATES, Files, compile::proto_files_below, make_crates};
use crate::interop::servers::{cargo, workspace_root};

/// The seeds of the step. `PROTO_SEEDS=7..8` selects others.
const SEEDS: &str = "0..200";

/// The folder of the crate. It stays, so that a failed set can be read and the dependencies are compiled once.
const DIR: &str = "target/protos";

const MANIFEST: &str = r#"[package]
name = "protos"
edition = "2024"

[workspace]
members = ["docs"]

[features]
default = ["client", "server"]
client = []
server = []

[dependencies]
bytes = "1"
proconsul-types.path = "../../crates/types"
prost = "0.14"
prost-types = "0.14"
tonic = { version = "0.14", default-features = false, features = ["codegen"] }
tonic-prost = "0.14"

[profile.dev]
debug = false
incremental = false
"#;

/// The `mod` items of the crate, by the folder below `src` that has their code.
type Modules = BTreeMap<String, String>;

/// Runs the step.
///
/// # Errors
/// A line for each set that breaks a rule, or a failure of cargo.
pub(crate) fn run() -> Result<()> {
    let seeds = env::var("PROTO_SEEDS").unwrap_or_else(|_| SEEDS.to_owned());
    let (first, end) = seeds.split_once("..").context("PROTO_SEEDS must be a range, such as 7..8")?;
    let random = (first.parse()?..end.parse()?).map(|seed: u64| (format!("seed_{seed}"), random::set(seed)));
    let by_hand = cases::ALL.iter().map(|case| (case.name.to_owned(), case.set()));
    let mut trial = Trial::new(workspace_root().join(DIR))?;
    by_hand.chain(random).try_for_each(|(name, set)| trial.add(&name, &set).context(name))?;
    trial.judge()
}

#[derive(Default)]
struct Trial {
    dir: PathBuf,
    /// Both outputs for the sets that `codegen` has accepted.
    accepted: Modules,
    /// Stock tonic's output for the other sets, where it has any.
    refused: Modules,
    /// The error of `codegen` for each of those, by the folder of stock tonic's output.
    refusals: BTreeMap<String, String>,
    /// All documentation comments of our output, each on an item of its own.
    docs: String,
}

impl Trial {
    fn new(dir: PathBuf) -> Result<Self> {
        if dir.join("src").exists() {
            fs::remove_dir_all(dir.join("src"))?;
        }
        write(&dir.join("Cargo.toml"), MANIFEST)?;
        write(&dir.join("docs/Cargo.toml"), "[package]\nname = \"docs\"\nedition = \"2024\"\n")?;
        fs::copy(workspace_root().join("Cargo.lock"), dir.join("Cargo.lock"))?;
        Ok(Self { dir, ..Self::default() })
    }

    fn add(&mut self, name: &str, set: &Set) -> Result<()> {
        let (ours, stock) = (format!("ours_{name}"), format!("stock_{name}"));
        let root = self.dir.join("src").join(&ours);
        let sources = workspace::create(&root, set)?;
        let has_stock = generate_with_stock_tonic(&self.dir.join("src").join(&stock), &sources)?;
        let stock_module = has_stock.then(|| (stock.clone(), format!("pub mod {stock};\n")));
        match make_crates(&root) {
            Ok(generated) => {
                self.add_ours(&ours, sources.into_iter().chain(generated.files).collect())?;
                self.accepted.extend(stock_module);
            }
            Err(error) => {
                write(&root.join("refusal.txt"), &format!("{error:#}\n"))?;
                self.refused.extend(stock_module);
                self.refusals.insert(stock, format!("{error:#}"));
            }
        }
        Ok(())
    }

    /// Writes the two crates of a set as modules, and so adjusts their absolute paths.
    fn add_ours(&mut self, folder: &str, files: Files) -> Result<()> {
        let public = &CRATES[0];
        for crate_ in CRATES {
            let item = format!("#[path = \"{folder}/{}/src/lib.rs\"]\npub mod {folder}_{};\n", crate_.dir, crate_.name);
            *self.accepted.entry(folder.to_owned()).or_default() += &item;
            let is_rust = |path: &Path| path.starts_with(crate_.dir) && path.extension().is_some_and(|it| it == "rs");
            for (path, bytes) in files.iter().filter(|(path, _)| is_rust(path)) {
                let text = str::from_utf8(bytes)?
                    .replace("crate::", &format!("crate::{folder}_{}::", crate_.name))
                    .replace(&format!("::{}::", public.name), &format!("crate::{folder}_{}::", public.name))
                    .replace(&format!("use {}::", public.name), &format!("use crate::{folder}_{}::", public.name));
                write(&self.dir.join("src").join(folder).join(path), &text)?;
                if path.to_string_lossy().contains(super::OUT) {
                    self.add_docs(folder, &text);
                }
            }
        }
        Ok(())
    }

    fn add_docs(&mut self, folder: &str, source: &str) {
        let lines: Vec<_> = source.lines().map(str::trim_start).collect();
        let is_doc = |line: &str| line.starts_with("///");
        for comment in lines.chunk_by(|a, b| is_doc(a) == is_doc(b)).filter(|lines| is_doc(lines[0])) {
            self.docs += &format!("{}\npub fn {folder}_{}() {{}}\n", comment.join("\n"), self.docs.len());
        }
    }

    fn judge(&self) -> Result<()> {
        write(&self.dir.join("docs/src/lib.rs"), &self.docs)?;
        let mut faults = Vec::new();
        let failed = self.failures(self.refused.clone())?;
        for folder in self.refused.keys().filter(|folder| !failed.contains_key(*folder)) {
            faults.push(format!("{DIR}/src/{folder} compiles, but codegen refuses it: {}", self.refusals[folder]));
        }
        let failed = self.failures(self.accepted.clone())?;
        let is_ours = |folder: &&String| folder.starts_with("ours_");
        faults.extend(failed.keys().filter(is_ours).map(|folder| format!("{DIR}/{}", failed[folder])));
        let (is_listed, list) = self.cargo(&["test", "--package=docs", "--doc", "--", "--list"])?;
        ensure!(is_listed, "the doctests cannot be listed: {list}");
        faults.extend(list.lines().filter(|line| line.ends_with(": test")).map(|line| format!("a doctest: {line}")));

        let accepted = self.accepted.keys().filter(is_ours).count();
        let by_both = self.accepted.keys().filter(|folder| !is_ours(folder) && !failed.contains_key(*folder)).count();
        println!(
            "{} sets are refused, and {accepted} accepted; stock tonic compiles {by_both} of those",
            self.refusals.len()
        );
        ensure!(by_both * 2 > accepted, "stock tonic fails too often to judge the refusals: is protoc installed?");
        ensure!(faults.is_empty(), "{}", faults.join("\n"));
        Ok(())
    }

    /// Returns the first error of each module that does not compile.
    ///
    /// An error of an early pass hides the errors of later passes, so the crate is checked again without the failed modules.
    fn failures(&self, mut modules: Modules) -> Result<BTreeMap<String, String>> {
        let mut failed = BTreeMap::new();
        loop {
            let items: String = modules.values().map(String::as_str).collect();
            write(&self.dir.join("src/lib.rs"), &format!("#![allow(warnings)]\n{items}"))?;
            let (is_ok, output) = self.cargo(&["check", "--message-format=short"])?;
            if is_ok {
                return Ok(failed);
            }
            let before = failed.len();
            for error in output.lines().filter(|line| line.contains(": error")) {
                let folder = error.strip_prefix("src/").and_then(|path| path.split('/').next()).unwrap_or_default();
                failed.extend(modules.remove(folder).map(|_| (folder.to_owned(), error.to_owned())));
            }
            if failed.len() == before {
                bail!("{DIR} does not compile, and no set is the cause: {output}");
            }
        }
    }

    /// Returns whether cargo has succeeded, and its output.
    fn cargo(&self, args: &[&str]) -> Result<(bool, String)> {
        let mut cargo = cargo();
        cargo.arg("--color=never").args(args).current_dir(&self.dir).env("CARGO_TARGET_DIR", self.dir.join("target"));
        let output = cargo.output().context("cargo cannot be started")?;
        Ok((output.status.success(), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()))
    }
}

/// Writes what a user's build script would generate for all files of a set. Returns false if protoc or tonic fails.
fn generate_with_stock_tonic(out: &Path, sources: &Files) -> Result<bool> {
    let protos = out.join("protos");
    for (path, bytes) in sources.iter().filter(|(path, _)| path.extension().is_some_and(|it| it == "proto")) {
        // Debian's protoc is older than `debug_redact`, which stock tonic ignores.
        let text = String::from_utf8_lossy(bytes).replace("debug_redact = true", "lazy = false");
        write(&protos.join(path), &text)?;
    }
    let roots: Vec<_> = CRATES.iter().map(|crate_| protos.join(crate_.dir)).filter(|root| root.exists()).collect();
    let mut files = Vec::new();
    for root in &roots {
        files.extend(proto_files_below(root)?.iter().map(|file| root.join(file)));
    }
    let builder = tonic_prost_build::configure().build_transport(false).emit_rerun_if_changed(false);
    let generate = || builder.out_dir(out).include_file("mod.rs").compile_protos(&files, &roots);
    // prost reports several of its limits by a panic, which is an expected result here.
    let hook = panic::take_hook();
    panic::set_hook(Box::new(|_| ()));
    let result = panic::catch_unwind(AssertUnwindSafe(generate));
    panic::set_hook(hook);
    Ok(matches!(result, Ok(Ok(()))))
}
