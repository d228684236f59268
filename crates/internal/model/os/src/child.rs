//! Starts child programs with the limit of open files and the setting for huge pages that this process was given.
//!
//! A node raises its own soft limit. A child must not inherit the raised limit: `select` fails on descriptors above 1,023, and some
//! programs close every possible descriptor when they start. Setting a limit between `fork` and `exec` needs `unsafe`, setting it
//! afterwards is a race, and a shell would change the environment. So the child starts as this same binary, the *launcher*, which restores
//! both settings and replaces itself with the program. The process ID, arguments, environment and exit status are the program's.
use std::{
    env,
    ffi::{OsStr, OsString},
    fs::File,
    io::{self, Read},
    os::unix::{
        ffi::OsStrExt,
        process::{CommandExt, parent_id},
    },
    path::{Path, PathBuf},
    process::{Command, ExitCode},
    sync::{LazyLock, OnceLock},
};

use proconsul_types::internal::GoQuoted;
use rustix::{
    fs::{Access, access},
    process::{Resource, Rlimit, getrlimit, setrlimit},
};

use crate::{go_error_text, huge_pages};

/// First argument of the launcher. The limit, the setting for huge pages, the program and its arguments follow.
const LAUNCH: &str = "--exec-with-file-limit";
/// First argument of a launcher whose program must not outlive its parent. The parent's process ID, the program and its arguments follow.
const LAUNCH_BOUND: &str = "--exec-bound-to-parent";
/// Argument of the launcher for a setting that stays as it is.
const UNCHANGED: &str = "-";
/// Argument of the launcher that allows huge pages again.
const HUGE_PAGES: &str = "huge-pages";
/// Exit code of a launcher whose program did not start, as in a shell.
const NOT_STARTED: u8 = 127;
/// Directories that libc searches if `PATH` is not set.
const DEFAULT_PATH: &str = "/bin:/usr/bin";

/// The original limit, once the limit has been raised.
static ORIGINAL_LIMIT: OnceLock<u64> = OnceLock::new();
/// Path of the launcher.
static LAUNCHER: LazyLock<Option<PathBuf>> = LazyLock::new(own_binary);

/// Raises the soft limit of open files to the hard limit, as Go's runtime does. Only a program whose `main` begins with
/// [`launch_if_requested`] may call it. A failure is logged.
pub fn raise_file_limit() {
    let limit = getrlimit(Resource::Nofile);
    let Some(original_limit) = limit.current.filter(|_| limit.current != limit.maximum) else { return };
    if let Err(error) = setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit }) {
        tracing::warn!(%error, limit = original_limit, "the limit of open files cannot be raised; set it with ulimit -n");
    } else if LAUNCHER.is_some() {
        ORIGINAL_LIMIT.get_or_init(|| original_limit);
    } else {
        tracing::warn!("the path of this program is unknown, so scripts inherit its raised limit of open files");
    }
}

/// Returns a command that runs `program` with the original limit of open files and the original setting for huge pages.
pub fn command(program: &OsStr) -> Command {
    let (limit, allows_huge_pages) = (ORIGINAL_LIMIT.get(), huge_pages::is_overridden());
    // A program that cannot start bypasses the launcher, so that `spawn` returns the operating system's error.
    let launcher = LAUNCHER.as_ref().filter(|_| (limit.is_some() || allows_huge_pages) && can_start(program));
    let Some(launcher) = launcher else { return Command::new(program) };
    let mut command = Command::new(launcher);
    command.arg(LAUNCH).arg(limit.map_or_else(|| UNCHANGED.to_owned(), u64::to_string));
    command.arg(if allows_huge_pages { HUGE_PAGES } else { UNCHANGED }).arg(program);
    command
}

/// Returns a command whose program gets SIGKILL when the thread that starts it ends, however that happens. Only Linux offers this.
pub fn command_bound_to_parent(program: &OsStr) -> Command {
    let launcher = LAUNCHER.as_ref().filter(|_| cfg!(target_os = "linux") && can_start(program));
    let Some(launcher) = launcher else { return Command::new(program) };
    let mut command = Command::new(launcher);
    command.arg(LAUNCH_BOUND).arg(std::process::id().to_string()).arg(program);
    command
}

/// Returns a command that runs this same binary.
pub fn own_command() -> Command {
    Command::new(LAUNCHER.clone().map(OsString::from).or_else(|| env::args_os().next()).unwrap_or_default())
}

/// Replaces this process with the program if it was started as the launcher, and returns an exit code if that fails. `None`: this
/// process is no launcher.
pub fn launch_if_requested() -> Option<ExitCode> {
    let mut arguments = env::args_os().skip(1);
    let prepared = match arguments.next()?.to_str()? {
        LAUNCH => {
            restore_settings(&arguments.next()?, &arguments.next()?);
            Ok(())
        }
        LAUNCH_BOUND => {
            huge_pages::restore();
            bind_to_parent(arguments.next()?.to_str()?.parse().ok()?)
        }
        _ => return None,
    };
    let program = arguments.next()?;
    let error = prepared.err().unwrap_or_else(|| Command::new(&program).args(arguments).exec());
    eprint!("{}", start_error_text(&program, &error));
    Some(NOT_STARTED.into())
}

fn bind_to_parent(parent: u32) -> io::Result<()> {
    #[cfg(target_os = "linux")]
    rustix::process::set_parent_process_death_signal(Some(rustix::process::Signal::KILL))?;
    // The kernel sends no signal for a parent that has ended already.
    if parent_id() == parent { Ok(()) } else { Err(io::Error::other("the parent process has ended")) }
}

fn restore_settings(limit: &OsStr, pages: &OsStr) {
    if let Ok(limit) = limit.to_string_lossy().parse() {
        // It fails only if the hard limit has since been lowered below the original soft limit.
        let _lower_already =
            setrlimit(Resource::Nofile, Rlimit { current: Some(limit), ..getrlimit(Resource::Nofile) });
    }
    huge_pages::restore();
    if pages == HUGE_PAGES {
        huge_pages::set_disabled(false);
    }
}

/// Returns Go's text for a program that did not start.
pub fn start_error_text(program: &OsStr, error: &io::Error) -> String {
    let name = program.to_string_lossy();
    if error.kind() == io::ErrorKind::NotFound && !name.contains('/') {
        format!("exec: {}: executable file not found in $PATH", GoQuoted(&name))
    } else {
        format!("fork/exec {name}: {}", go_error_text(error))
    }
}

fn own_binary() -> Option<PathBuf> {
    let path = env::current_exe().ok()?;
    // A process that was started as `ld.so PROGRAM` has the dynamic loader as its binary.
    path.file_name().filter(|name| !name.as_bytes().starts_with(b"ld-"))?;
    // Linux's link still works after an upgrade has replaced or removed the file.
    Some(if cfg!(target_os = "linux") { "/proc/self/exe".into() } else { path })
}

fn can_start(program: &OsStr) -> bool {
    if program.as_bytes().contains(&b'/') {
        return is_executable(program.as_ref());
    }
    let directories = env::var_os("PATH").unwrap_or_else(|| OsString::from(DEFAULT_PATH));
    env::split_paths(&directories).any(|directory| is_executable(&directory.join(program)))
}

/// A text file without `#!` does not count: `spawn` rejects it, whereas the launcher's `exec` would hand it to a shell.
fn is_executable(path: &Path) -> bool {
    if !path.is_file() || access(path, Access::EXEC_OK).is_err() {
        return false;
    }
    let mut head = Vec::new();
    // A binary may be executable without being readable.
    let is_unreadable = File::open(path).and_then(|file| file.take(16).read_to_end(&mut head)).is_err();
    is_unreadable || head.starts_with(b"#!") || head.contains(&0)
}
