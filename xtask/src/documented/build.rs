//! Compiles programs as the modules of one executable, the example of `tests/documented`, and runs each in a process of its own.
use std::{
    fs,
    io::{Read, Seek},
    path::{Path, PathBuf},
    process::{Command, Stdio},
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use super::record::{Kind, Program};
use crate::{metadata, run::command};

const EXAMPLE: &str = "documented";

/// Programs that run at a time. Most of them wait.
const PROGRAMS_AT_ONCE: usize = 4;

/// Time after which a program is taken to hang.
const RUN_TIME_MAX: Duration = Duration::from_secs(120);

/// Returns the compiler's errors or, if there are none, the output of each program that fails.
///
/// # Errors
/// The workspace itself does not build.
pub(super) fn compile_and_run(programs: &[&Program]) -> Result<Vec<String>> {
    if programs.is_empty() {
        return Ok(Vec::new());
    }
    let executable = match compile(&write_modules(programs)?)? {
        Ok(executable) => executable,
        Err(errors) => return Ok(errors),
    };
    let runnable = Vec::from_iter(programs.iter().filter(|program| program.kind == Kind::Run));
    let run_each = |programs: &[&&Program]| Vec::from_iter(programs.iter().map(|it| failure(&executable, &it.name)));
    thread::scope(|scope| {
        let shares = runnable.chunks(runnable.len().div_ceil(PROGRAMS_AT_ONCE).max(1));
        let workers = Vec::from_iter(shares.map(|share| scope.spawn(move || run_each(share))));
        let outcomes = workers.into_iter().flat_map(|worker| worker.join().expect("a worker does not panic"));
        outcomes.filter_map(Result::transpose).collect()
    })
}

/// Writes a file for each program, named after its place in the manual, and returns the file that declares them all.
fn write_modules(programs: &[&Program]) -> Result<PathBuf> {
    let folder = metadata::target_directory()?.join(EXAMPLE);
    fs::create_dir_all(&folder)?;
    let (mut modules, mut table) = (String::new(), String::new());
    for Program { name, kind, text } in programs {
        let module = name.replace(|letter: char| !letter.is_ascii_alphanumeric(), "_");
        let text = text.replace("crate::", &format!("crate::{module}::"));
        let entry = "pub fn entry() -> std::process::ExitCode { std::process::Termination::report(main()) }";
        fs::write(folder.join(format!("{module}.rs")), format!("{text}\n{entry}\n"))?;
        modules += &format!("#[allow(warnings)]\nmod {module};\n");
        // A program outside the table is type-checked, but costs no machine code.
        if *kind == Kind::Run {
            table += &format!("    ({name:?}, {module}::entry),\n");
        }
    }
    let root = folder.join("programs.rs");
    fs::write(&root, format!("{modules}const PROGRAMS: &[Program] = &[\n{table}];\n"))?;
    Ok(root)
}

/// Returns the executable, or the compiler's errors in the programs.
fn compile(root: &Path) -> Result<Result<PathBuf, Vec<String>>> {
    let mut cargo =
        command("cargo", &["build", "--workspace", "--locked", "--message-format=json", "--example", EXAMPLE]);
    let output = cargo.env("PROCONSUL_PROGRAMS", root).stderr(Stdio::piped()).output().context("running cargo")?;
    let (mut executable, mut errors) = (None, Vec::new());
    for message in serde_json::Deserializer::from_slice(&output.stdout).into_iter::<Value>().flatten() {
        let is_ours = message["target"]["name"] == EXAMPLE;
        if message["message"]["level"] == "error" {
            let error = message["message"]["rendered"].as_str().unwrap_or_default().trim_end();
            ensure!(is_ours, "the workspace does not compile:\n{error}");
            errors.push(error.to_owned());
        } else if is_ours {
            executable = message["executable"].as_str().map(PathBuf::from).or(executable);
        }
    }
    ensure!(executable.is_some() || !errors.is_empty(), "{}", String::from_utf8_lossy(&output.stderr).trim());
    Ok(executable.ok_or(errors))
}

/// Runs a program in an empty folder, and describes its failure.
fn failure(executable: &Path, name: &str) -> Result<Option<String>> {
    let (folder, mut log) = (tempfile::tempdir()?, tempfile::tempfile()?);
    let mut program = Command::new(executable);
    program.env("PROCONSUL_PROGRAM", name).current_dir(&folder);
    let mut child = program.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log.try_clone()?).spawn()?;
    let started = Instant::now();
    let outcome = loop {
        match child.try_wait()? {
            Some(status) if status.success() => return Ok(None),
            Some(status) => break format!("has ended with {status}"),
            None if started.elapsed() < RUN_TIME_MAX => thread::sleep(Duration::from_millis(5)),
            None => {
                child.kill()?;
                child.wait()?;
                break format!("has not ended within {RUN_TIME_MAX:?}");
            }
        }
    };
    let mut printed = Vec::new();
    log.rewind()?;
    log.read_to_end(&mut printed)?;
    Ok(Some(format!("{name} {outcome}:\n{}", String::from_utf8_lossy(&printed).trim_end())))
}
