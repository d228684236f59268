//! Behaviour when the binary is started through a link named `consul`. It then has Consul's version output and exit codes, which scripts,
//! unit files and test harnesses rely on.
use std::{ffi::OsString, path::Path, process::ExitCode};

use clap::{CommandFactory, error::ErrorKind};
use proconsul_server::CONSUL_VERSION;

use crate::{cli::Cli, print};

/// Build date of the Consul release that proconsul is compatible with.
pub(crate) const BUILD_DATE: &str = "2025-08-13T12:03:12Z";

/// Consul's exit code for a command that it does not have.
const UNKNOWN_COMMAND: u8 = 127;

/// True if the program was started under the name `consul`.
pub(crate) fn is_named_consul() -> bool {
    std::env::args_os()
        .next()
        .is_some_and(|program| Path::new(&program).file_name().is_some_and(|name| name == "consul"))
}

/// Rewrites `consul --help COMMAND` to `consul COMMAND --help`. The entry point of Consul's image finds out by this whether its first
/// argument is a command.
pub(crate) fn arguments(mut words: Vec<OsString>) -> Vec<OsString> {
    if let [_, flag, command] = &mut words[..]
        && (flag == "--help" || flag == "-help" || flag == "-h")
        && Cli::command().find_subcommand(&*command).is_some()
    {
        std::mem::swap(flag, command);
    }
    words
}

/// Prints the help or an error of the command line, and returns Consul's exit code for it.
pub(crate) fn usage(error: &clap::Error) -> ExitCode {
    let _nowhere_to_report = error.print();
    ExitCode::from(match error.kind() {
        ErrorKind::DisplayHelp => 0,
        ErrorKind::InvalidSubcommand if !names_a_command() => UNKNOWN_COMMAND,
        ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand if std::env::args_os().len() == 1 => UNKNOWN_COMMAND,
        _ => 1,
    })
}

/// True if the first argument is a command, so that only its subcommand can be unknown.
fn names_a_command() -> bool {
    std::env::args_os().nth(1).is_some_and(|name| Cli::command().find_subcommand(name).is_some())
}

/// Prints the version in Consul's form. The revision tells an operator which program this is.
pub(crate) fn version(json: bool) {
    let revision = format!("proconsul-{}", env!("CARGO_PKG_VERSION"));
    print::line(&if json {
        format!(
            "{{\n   \"Version\": \"{CONSUL_VERSION}\",\n   \"Revision\": \"{revision}\",\n   \"Prerelease\": \"\",\n   \
             \"BuildDate\": \"{BUILD_DATE}\",\n   \"RPC\": {{\n      \"Default\": 2,\n      \"Min\": 2,\n      \"Max\": 3\n   }}\n}}"
        )
    } else {
        format!(
            "Consul v{CONSUL_VERSION}\nRevision {revision}\nBuild Date {BUILD_DATE}\nProtocol 2 spoken by default, understands 2 to 3 \
             (agent will automatically use protocol >2 when speaking to compatible agents)\n"
        )
    });
}
