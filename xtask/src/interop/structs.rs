//! Checks of our structures against HashiCorp's Go code.
//!
//! Go decodes our encodings with HashiCorp's codec, and with `consul/api` where that has the type, and compares every field.
//! For bad input, it checks that the codec's verdicts are those that our tests expect.

use std::fs::File;
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};

use super::servers::{cargo, golden_folder, workspace_root};
use super::{heading, lanes};

/// Pipes the Rust examples' encodings of the golden values, and their table of bad input, into the Go program.
pub(super) fn decoded_by_go(decoder: &Path) -> Result<()> {
    heading("proconsul's structures, decoded by HashiCorp's codec and client");
    let golden = golden_folder().join("wire");
    let path = golden.join("encodings.jsonl");
    let lines = File::open(&path).with_context(|| format!("opening {}", path.display()))?;
    let go = || {
        let mut go = Command::new(decoder);
        go.arg("-types").arg(golden.join("types.json"));
        go
    };
    piped("wire_samples", lines.into(), go().arg("-golden").arg(&path)).context("Go and what we encode")?;
    piped("bad_input", Stdio::null(), go().arg("-verdicts")).context("Go and bad input")
}

/// Runs an example of `proconsul-structs` and pipes its output into a program. Both have to succeed.
fn piped(example: &str, input: Stdio, to: &mut Command) -> Result<()> {
    let mut ours = cargo()
        .args(["run", "--quiet", "--example", example])
        .current_dir(workspace_root())
        .stdin(input)
        .stdout(Stdio::piped())
        .stderr(lanes::output())
        .spawn()
        .context("running cargo")?;
    let printed = ours.stdout.take().expect("it was asked for above");
    let status = lanes::logged(to).stdin(printed).status();
    let ended = ours.wait().with_context(|| format!("waiting for the example {example}"))?;
    ensure!(ended.success(), "the example {example} failed");
    ensure!(status.context("running the Go decoder")?.success(), "Go sees it differently");
    Ok(())
}
