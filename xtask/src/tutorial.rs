//! The step `tutorial` of CI: follows `docs/develop/tutorial.md` literally, in a folder outside the workspace.
//!
//! A `rust` block is a file and a `diff` block a change of one; the first line of each names the file. In an `sh` block, the comment
//! `# in terminal N` marks a server, `# Press Ctrl-C in terminal N.` stops it, and `# prints: TEXT` gives a line of a command's output.
use std::{
    collections::HashMap,
    env, fs,
    io::{BufRead, BufReader},
    net::TcpListener,
    path::PathBuf,
    process::{Child, Command, Stdio},
};

use anyhow::{Context, Result, bail, ensure};

use crate::interop::servers::{Profile, build_proconsul, cargo_at, workspace_root};

/// The page. Its Rust is compiled here, and not as a doctest.
pub(crate) const PAGE: &str = "docs/develop/tutorial.md";
/// Addresses on the page, which are replaced by free ones.
const ADDRESSES: [&str; 2] = ["127.0.0.1:7001", "127.0.0.1:7002"];

/// The reader's folder and terminals.
struct Reader {
    folder: PathBuf,
    /// The folder of the `proconsul` binary.
    programs: PathBuf,
    servers: HashMap<String, Child>,
}

/// Follows the page.
///
/// # Errors
/// One of the page's steps fails.
pub(crate) fn follow() -> Result<()> {
    let mut page = fs::read_to_string(workspace_root().join(PAGE))?;
    for (address, free) in ADDRESSES.into_iter().zip(ADDRESSES.map(|_| TcpListener::bind("127.0.0.1:0"))) {
        page = page.replace(address, &free?.local_addr()?.to_string());
    }
    let outside = tempfile::tempdir()?;
    std::os::unix::fs::symlink(workspace_root(), outside.path().join("proconsul"))?;
    let programs = build_proconsul(Profile::Debug)?.with_file_name("");
    let mut reader = Reader { folder: outside.path().to_owned(), programs, servers: HashMap::new() };
    for block in page.split("```").skip(1).step_by(2) {
        let (language, text) = block.split_once('\n').context("a block has no lines")?;
        match language {
            "sh" => text.replace("\\\n", "").lines().try_for_each(|line| reader.type_in(line))?,
            "rust" => fs::write(reader.folder.join(file_of(text)?), text)?,
            "diff" => {
                let file = reader.folder.join(file_of(text)?);
                fs::write(&file, apply(text, &fs::read_to_string(&file)?)?)?;
            }
            other => bail!("{PAGE} has a block of {other}, which this check cannot follow"),
        }
    }
    Ok(())
}

/// Returns the name of the file that a block is, or changes.
pub(crate) fn file_of(block: &str) -> Result<&str> {
    let name = block.lines().next().and_then(|line| line.strip_prefix("// "));
    name.context("a block does not begin with the name of its file")
}

/// Returns a file's text after the change of a `diff` block.
pub(crate) fn apply(diff: &str, text: &str) -> Result<String> {
    let side = |sign| diff.lines().filter_map(|line| line.strip_prefix(sign)).map(|line| format!("{line}\n")).collect();
    let (old, new): (String, String) = (side('-'), side('+'));
    ensure!(text.matches(&old).count() == 1, "{} does not have these lines once:\n{old}", file_of(diff)?);
    Ok(text.replace(&old, &new))
}

impl Reader {
    fn type_in(&mut self, line: &str) -> Result<()> {
        println!("$ {line}");
        let (command, comment) = line.split_once("# ").unwrap_or((line, ""));
        if let Some(terminal) = comment.strip_prefix("Press Ctrl-C in terminal ") {
            let mut server = self.servers.remove(terminal.trim_end_matches('.')).context("nothing runs there")?;
            server.kill()?;
            server.wait()?;
        } else if let Some(terminal) = comment.strip_prefix("in terminal ") {
            // The shell becomes cargo, and cargo the server, so one process is all there is to stop.
            let mut server = self.shell(&format!("exec {command}"))?.spawn()?;
            let output = BufReader::new(server.stdout.take().context("the server has no output")?);
            self.servers.insert(terminal.to_owned(), server);
            println!("{}", output.lines().next().context("the server did not start")??);
        } else {
            let output = self.shell(&format!("{command} && pwd"))?.spawn()?.wait_with_output()?;
            let text = String::from_utf8_lossy(&output.stdout);
            ensure!(output.status.success(), "`{command}` has failed: {text}");
            if let Some(expected) = comment.strip_prefix("prints: ") {
                ensure!(text.lines().any(|line| line == expected), "`{command}` has printed {text}");
            }
            self.folder = text.lines().next_back().context("the shell has no folder")?.into();
        }
        Ok(())
    }

    fn shell(&self, script: &str) -> Result<Command> {
        let path = env::var_os("PATH").unwrap_or_default();
        let path = env::join_paths([self.programs.clone()].into_iter().chain(env::split_paths(&path)))?;
        let mut shell = cargo_at("sh");
        shell.args(["-c", script]).current_dir(&self.folder).env("PATH", path).env_remove("CARGO_TARGET_DIR");
        shell.stdout(Stdio::piped());
        Ok(shell)
    }
}

impl Drop for Reader {
    fn drop(&mut self) {
        for server in self.servers.values_mut() {
            // These fail only if the process has exited.
            _ = server.kill();
            _ = server.wait();
        }
    }
}
