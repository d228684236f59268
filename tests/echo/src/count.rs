//! Counts user instructions under callgrind. Unlike times, these repeat on a busy machine.
use std::{env, ffi::OsString, fs, path::PathBuf, process::Command, time::Duration};

use anyhow::{Context, Result};

use crate::{Case, Options, System, measure::Pair};

pub fn print(options: &Options, calls: usize) -> Result<()> {
    println!("| instructions for each call | system | client | server |\n|---|---|--:|--:|");
    for case in options.cases() {
        for &system in options.systems.iter().filter(|system| system.runs(case) && !system.is_go()) {
            let [client, server] = of(system, case, calls)?;
            println!("| {case} | {system} | {client} | {server} |");
        }
    }
    eprintln!("The profiles of the last case are {}", env::current_exe()?.with_file_name("callgrind-*.2").display());
    Ok(())
}

/// Returns the instructions of the client and of the server for each call.
pub fn of(system: System, case: Case, calls: usize) -> Result<[u64; 2]> {
    let mut pair = Pair::start(system, case, |role| callgrind(system, role))?;
    pair.connect(case.shape.connections)?;
    // The first profile has the start and a warm-up.
    profile(&mut pair, calls / 10)?;
    let calls = profile(&mut pair, calls)?;
    Ok([instructions(system, "client")? / calls, instructions(system, "server")? / calls])
}

fn profile(pair: &mut Pair, calls: usize) -> Result<u64> {
    let made = pair.client.command(&format!("calls {calls}"), Duration::from_secs(600))?;
    pair.client.command("mark", Duration::ZERO)?;
    pair.server.command("mark", Duration::ZERO)?;
    Ok(made)
}

fn callgrind(system: System, role: &str) -> Result<Command> {
    let mut output = OsString::from("--callgrind-out-file=");
    output.push(profile_path(system, role)?);
    let mut command = Command::new("valgrind");
    command.args(["--quiet", "--vgdb=no", "--tool=callgrind", "--dump-before=echo_peers::load::mark"]);
    // For a large copy, glibc uses the single instruction `rep movsb`, which valgrind counts once for each byte.
    command.env("GLIBC_TUNABLES", "glibc.cpu.x86_rep_movsb_threshold=0x7fffffff");
    command.arg(output).arg(env::current_exe()?);
    Ok(command)
}

fn profile_path(system: System, role: &str) -> Result<PathBuf> {
    Ok(env::current_exe()?.with_file_name(format!("callgrind-{system}-{role}")))
}

fn instructions(system: System, role: &str) -> Result<u64> {
    let profile = fs::read_to_string(profile_path(system, role)?.with_extension("2"))?;
    Ok(profile.rsplit_once("totals:").context("the profile has no total")?.1.trim().parse()?)
}
