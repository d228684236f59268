//! The workspace's own commands: `cargo xtask`. Start at [`COMMANDS`].
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "each text says why it cannot fail")]

// The workspace has two versions of syn, and this program shares the older one with tonic-prost-build.
extern crate syn2 as syn;

mod affected; // the tests that a change can reach
mod bench; // our server compared with Consul
mod ci; // the steps of the build machine
mod cluster; // three servers to play with
mod codegen; // Rust from .proto files
mod cross; // tests across crates
mod dist; // an archive and a Debian package
mod documented; // the programs of the released manual
mod emulators; // the tests of the RPC crates, under Wine and qemu
mod faults; // fault tests of whole servers
mod fuzz; // the fuzz targets and their seeds
mod interop; // tests with peers built on HashiCorp's Go modules
mod licences; // licences, sources and advisories of dependencies
mod metadata; // the workspace's packages, from `cargo metadata`
mod outside; // programs of the READMEs, and tests with the newest dependencies
mod package; // the crates' archives, checked outside the workspace
mod pgo; // the release binary that a profile has optimized
mod platforms; // type checks for other operating systems
mod release_check; // the checks that CI leaves to a release
mod released; // changes of the supported APIs since the last release
mod routes; // the routing diagram
mod run; // child processes
mod sim; // simulated clusters with faults
mod supported; // the supported crates with the oldest Rust, with each feature alone, and in rustdoc
mod tidy; // rules that no compiler checks
mod tutorial; // the tutorial, followed literally
mod ui; // the linters of the web UI

use std::process::ExitCode;

use anyhow::{Context, Result};

/// A command: its name, a line of help, and the function that runs it with the arguments after the name.
struct Command {
    name: &'static str,
    about: &'static str,
    run: fn(&[String]) -> Result<()>,
}

const COMMANDS: &[Command] = &[
    command("test", "all cross-crate tests: recorded behaviour, fuzz corpora", cross::run),
    command("affected", "only the tests that the changed files can reach", affected::run),
    command("interop", "Go peers made of HashiCorp's modules against proconsul, and the reverse", interop::run),
    command("bench", "proconsul beside Consul, as tables", bench::run),
    command("cluster", "up: three servers on the loopback, to play with", cluster::run),
    command("package", "package every crate; check the libraries and run the greeter from the archives", package::run),
    command("dist", "an archive and a Debian package of the release binary", dist::run),
    command("tidy", "layers, code map, cores without tokio, lengths of files, ignored tests, paths", tidy::run),
    command("codegen", "Rust from the .proto files; --check says what is not as generated", codegen::run),
    command("routes", "the routing diagram in docs/rpc, from the route table", routes::run),
    command("licences", "licences, sources and advisories of all dependencies, by cargo-deny", licences::run),
    command("documented", "the programs of the released manual, compiled and run", documented::run),
    command("released", "changes of the supported APIs since the last release, by cargo-semver-checks", released::run),
    command("fuzz", "every fuzz target for a while (default 60 s each), on its corpus", fuzz::run),
    command("sim", "simulated clusters with faults; --from N repeats a seed", sim::run),
    command("faults", "real servers under kills, partitions, costly calls and bad days", faults::run),
    command("ci", "the gate that every change must pass; --full adds what a release needs", ci::main),
    command(
        "release-check",
        "what a release needs beyond `ci --full`: licences with advisories, released",
        release_check::run,
    ),
];

const fn command(name: &'static str, about: &'static str, run: fn(&[String]) -> Result<()>) -> Command {
    Command { name, about, run }
}

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    match dispatch(&args) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn dispatch(args: &[String]) -> Result<()> {
    let Some((name, rest)) = args.split_first().filter(|(name, _)| !matches!(name.as_str(), "-h" | "--help" | "help"))
    else {
        println!("{}", usage());
        return Ok(());
    };
    let command = COMMANDS
        .iter()
        .find(|command| command.name == name)
        .with_context(|| format!("no command {name:?}\n\n{}", usage()))?;
    (command.run)(rest)
}

fn usage() -> String {
    let mut text = String::from("cargo xtask COMMAND [--help]\n");
    for command in COMMANDS {
        text += &format!("\n  {:<13} {}", command.name, command.about);
    }
    text
}
