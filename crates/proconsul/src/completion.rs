//! `proconsul completion`: scripts that complete commands, flags and names of methods.
use clap::{
    Args, CommandFactory, ValueEnum,
    builder::{PossibleValue, PossibleValuesParser},
};
use clap_complete::{Shell, generate};
use proconsul_convert::methods::AnyMethod;
use proconsul_structs::{METHODS, methods::meaning};

use crate::{cli::Cli, print};

/// Instructions to install the script, printed below the help.
pub(crate) const INSTALLATION: &str = "To use it:
  bash  proconsul completion bash > ~/.local/share/bash-completion/completions/proconsul
  zsh   proconsul completion zsh > \"${fpath[1]}/_proconsul\"
  fish  proconsul completion fish > ~/.config/fish/completions/proconsul.fish
Then open a new shell.";

/// Arguments of `proconsul completion`.
#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// Shell to print the script for.
    shell: SupportedShell,
}

/// Supported shells.
#[derive(Clone, Copy, Debug, ValueEnum)]
enum SupportedShell {
    Bash,
    Zsh,
    Fish,
}

/// Commands of `proconsul rpc` whose first word is a method's name.
const TAKE_A_METHOD: [&str; 2] = ["call", "describe"];

/// Prints the manual page: the list of commands, then the flags of `agent`.
pub(crate) fn manual_page() -> anyhow::Result<()> {
    let (mut page, root) = (Vec::new(), Cli::command());
    clap_mangen::Man::new(root.clone()).render(&mut page)?;
    let mut options = Vec::new();
    if let Some(agent) = root.find_subcommand("agent") {
        clap_mangen::Man::new(agent.clone()).render_options_section(&mut options)?;
    }
    let options = String::from_utf8_lossy(&options).replace(".SH OPTIONS", ".SH \"OPTIONS OF AGENT\"");
    print::line(&format!("{}{}", String::from_utf8_lossy(&page), options.trim_end()));
    Ok(())
}

pub(crate) fn run(arguments: &Arguments) {
    let shell = match arguments.shell {
        SupportedShell::Bash => Shell::Bash,
        SupportedShell::Zsh => Shell::Zsh,
        SupportedShell::Fish => Shell::Fish,
    };
    let mut script = Vec::new();
    generate(shell, &mut with_methods(Cli::command()), "proconsul", &mut script);
    print::line(String::from_utf8_lossy(&script).trim_end());
    if matches!(arguments.shell, SupportedShell::Fish) {
        fish_methods().for_each(|line| print::line(&line));
    }
}

/// Names of methods, each with its purpose.
fn methods() -> impl Iterator<Item = (&'static str, &'static str)> {
    let netrpc = METHODS.iter().zip(0..).map(|(row, index)| (row.name, meaning(index)));
    let grpc = proconsul_convert::methods::all().filter_map(AnyMethod::grpc).map(|row| (row.row.name, row.meaning));
    netrpc.chain(grpc)
}

/// Commands that add names of methods to fish's script: `clap_complete` generates none for positional arguments there.
fn fish_methods() -> impl Iterator<Item = String> {
    let after =
        format!("__fish_proconsul_using_subcommand rpc; and __fish_seen_subcommand_from {}", TAKE_A_METHOD.join(" "));
    methods().map(move |(name, meaning)| {
        let meaning = meaning.replace('\\', "\\\\").replace('\'', "\\'");
        format!("complete -c proconsul -n \"{after}\" -f -a \"{}\" -d '{meaning}'", name)
    })
}

/// Command line on which a method's name is one of a fixed set of values.
///
/// Only for completion: `rpc call` itself answers an unknown name better, with the nearest one.
fn with_methods(cli: clap::Command) -> clap::Command {
    let methods: Vec<_> = methods().map(|(name, meaning)| PossibleValue::new(name).help(meaning)).collect();
    cli.mut_subcommand("rpc", |rpc| {
        TAKE_A_METHOD.into_iter().fold(rpc, |rpc, name| {
            rpc.mut_subcommand(name, |command| {
                command.mut_arg("method", |method| method.value_parser(PossibleValuesParser::new(methods.clone())))
            })
        })
    })
}
