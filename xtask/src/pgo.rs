//! `cargo xtask dist --pgo`: a release binary that is compiled and laid out by what benchmarks run. Decision 0048 has the reasons.
mod training; // the benchmarks that produce the profile

use std::{
    env::consts::{ARCH, OS},
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context, Result, ensure};

use self::training::Training;
use crate::{
    interop::servers::{cargo, workspace_root},
    run::succeed,
};

/// The target for which Rust brings LLD along. Naming it also keeps the flags below away from build scripts and macros.
const TARGET: &str = "x86_64-unknown-linux-gnu";

/// Flags of both builds. LLD optimizes across crates in place of rustc, and so turns calls through the GOT into direct ones. Values are not
/// profiled, because those records are written only at a regular exit.
const COMMON_FLAGS: [&str; 2] = ["-Clinker-plugin-lto", "-Cllvm-args=-disable-vp"];

/// Flags of the build that counts. Its counters are in a mapped file, because the benchmarks end it by SIGKILL.
const COUNTING_FLAGS: [&str; 2] = ["-Cprofile-generate", "-Cllvm-args=-runtime-counter-relocation"];

/// Options of LLD that move the blocks that never ran out of their functions.
const SPLITTING: [&str; 2] = ["-mllvm,-enable-split-machine-functions", "-mllvm,-mfs-psi-cutoff=0"];

/// Builds the binary, and returns its path. It is stripped.
///
/// # Errors
/// A missing tool, or a build or a benchmark that fails.
pub(crate) fn build() -> Result<PathBuf> {
    ensure!((ARCH, OS) == ("x86_64", "linux"), "--pgo needs Linux on x86-64; leave it out for a plain release build");
    let tools = llvm_tools()?;
    let training = Training::build()?;
    let folder = workspace_root().join("target/pgo");
    let counts = emptied(folder.join("counts"))?;
    let counting = compile(&folder, &COUNTING_FLAGS, &["--lto-O0"])?;
    // `%c` maps the file, and `%m` has all processes add to the same one.
    training.run(&counting, ("LLVM_PROFILE_FILE", &counts.join("%c%m.profraw")))?;
    let profile = folder.join("proconsul.profdata");
    succeed(Command::new(tools.join("llvm-profdata")).arg("merge").arg("-o").arg(&profile).arg(counts))?;

    // The two links differ only in the order of the functions, so the second takes its code from the cache.
    let using = format!("-Cprofile-use={}", profile.display());
    let cache = format!("--thinlto-cache-dir={}", emptied(folder.join("cache"))?.display());
    let linking = [&SPLITTING[..], &[&cache]].concat();
    let order = folder.join("order.txt");
    fs::write(&order, training.trace(&compile(&folder, &[&using], &linking)?)?)?;
    let ordering = format!("--symbol-ordering-file={}", order.display());
    let ordered = compile(&folder, &[&using], &[&linking[..], &[&ordering, "--no-warn-symbol-ordering"]].concat())?;

    let binary = folder.join("proconsul");
    succeed(Command::new(tools.join("llvm-strip")).arg("-o").arg(&binary).arg(ordered))?;
    Ok(binary)
}

/// Returns the folder with the tools of rustc's own version of LLVM. Another version may not read its profiles.
fn llvm_tools() -> Result<PathBuf> {
    let sysroot = Command::new("rustc").args(["--print", "sysroot"]).output().context("rustc cannot be started")?;
    let tools = Path::new(String::from_utf8(sysroot.stdout)?.trim()).join("lib/rustlib").join(TARGET).join("bin");
    ensure!(tools.join("llvm-profdata").exists(), "--pgo needs llvm-profdata; run `rustup component add llvm-tools`");
    Ok(tools)
}

fn emptied(folder: PathBuf) -> Result<PathBuf> {
    if folder.exists() {
        fs::remove_dir_all(&folder)?;
    }
    fs::create_dir_all(&folder)?;
    Ok(folder)
}

/// Builds the binary with its symbols, and returns its path. `flags` are rustc's for every crate, and `linking` has options of LLD.
fn compile(folder: &Path, flags: &[&str], linking: &[&str]) -> Result<PathBuf> {
    let mut build = cargo();
    build.args(["rustc", "--release", "--package=proconsul", "--features=otlp", "--bin=proconsul", "--target", TARGET]);
    build.arg("--target-dir").arg(folder).arg("--");
    build.args(linking.iter().map(|option| format!("-Clink-arg=-Wl,{option}")));
    build.env("CARGO_ENCODED_RUSTFLAGS", [&COMMON_FLAGS[..], flags].concat().join("\x1f"));
    build.env("CARGO_PROFILE_RELEASE_LTO", "off").env("CARGO_PROFILE_RELEASE_STRIP", "none");
    succeed(build.env("CARGO_INCREMENTAL", "0").current_dir(workspace_root()))?;
    Ok(folder.join(TARGET).join("release/proconsul"))
}
