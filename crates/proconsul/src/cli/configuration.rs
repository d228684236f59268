//! Configuration of `server` on the command line: files in their order, and the flags of `config::FLAGS`.
use std::path::PathBuf;

use clap::{Arg, ArgAction, ArgMatches, Args, Command, FromArgMatches, value_parser};

use crate::config::{
    Format,
    internal::{FLAGS, Flag, Flags, Form, parse_bool},
};

const CONFIG_FILE: &str = "config-file";
const CONFIG_DIR: &str = "config-dir";
const CONFIG_FORMAT: &str = "config-format";
const HCL: &str = "hcl";

/// Help heading of flags that are accepted only for compatibility with Consul.
const WITHOUT_EFFECT: &str = "Consul's flags that have no effect (each logs a warning)";

/// The configuration's sources.
#[derive(Clone, Debug, Default)]
pub(crate) struct Configuration {
    /// Files and directories, in the order given.
    pub(crate) paths: Vec<PathBuf>,
    /// Flags, which win over the files.
    pub(crate) flags: Flags,
}

impl Args for Configuration {
    fn augment_args(command: Command) -> Command {
        let path = |name: &'static str, value: &'static str, help: &'static str| {
            let parser = value_parser!(PathBuf);
            Arg::new(name).long(name).value_name(value).value_parser(parser).action(ArgAction::Append).help(help)
        };
        let command = command
            .arg(path(
                CONFIG_FILE,
                "FILE",
                "A configuration file, .hcl or .json; may be given more than once, later ones win",
            ))
            .arg(path(
                CONFIG_DIR,
                "DIR",
                "A directory of configuration files, read in order of their names; as if each were given",
            ))
            .arg(
                Arg::new(CONFIG_FORMAT)
                    .long(CONFIG_FORMAT)
                    .value_name("FORMAT")
                    .value_parser(value_parser!(Format))
                    .help("Format of all configuration files, regardless of their extensions"),
            )
            .arg(
                Arg::new(HCL)
                    .long(HCL)
                    .value_name("TEXT")
                    .action(ArgAction::Append)
                    .help("A configuration fragment in HCL, which overrides files and flags"),
            );
        FLAGS.iter().map(argument).fold(command, Command::arg)
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

fn argument(flag: &'static Flag) -> Arg {
    let arg = Arg::new(flag.name).long(flag.name).value_name(flag.value).action(ArgAction::Append);
    let arg = match flag.form() {
        Form::Bool => arg
            .num_args(0..=1)
            .require_equals(true)
            .default_missing_value("true")
            .value_parser(|text: &str| parse_bool(text).map(|_| text.to_owned()).ok_or("expected true or false")),
        Form::Int => arg.allow_negative_numbers(true).value_parser(|text: &str| {
            text.parse::<i64>().map(|_| text.to_owned()).map_err(|_| "expected a whole number")
        }),
        Form::Text | Form::Texts | Form::Pairs => arg,
    };
    if flag.help.is_empty() {
        arg.help(format!("Sets the ignored key {}", flag.key)).help_heading(WITHOUT_EFFECT).hide_short_help(true)
    } else {
        arg.help(flag.help)
    }
}

impl FromArgMatches for Configuration {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let mut paths: Vec<(usize, &PathBuf)> = Vec::new();
        for name in [CONFIG_FILE, CONFIG_DIR] {
            let places = matches.indices_of(name).into_iter().flatten();
            paths.extend(places.zip(matches.get_many(name).into_iter().flatten()));
        }
        paths.sort_by_key(|(place, _)| *place);
        let texts = |name: &str| matches.get_many::<String>(name).into_iter().flatten().cloned().collect();
        let set = FLAGS.iter().filter(|flag| matches.contains_id(flag.name)).map(|flag| (flag, texts(flag.name)));
        Ok(Self {
            paths: paths.into_iter().map(|(_, path)| path.clone()).collect(),
            flags: Flags {
                set: set.collect(),
                format: matches.get_one(CONFIG_FORMAT).copied(),
                fragments: texts(HCL),
                ..Flags::default()
            },
        })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use crate::cli::{Cli, arguments};

    use super::*;

    fn given(line: &str) -> Configuration {
        let words = format!("proconsul server -dev {line}");
        let cli =
            Cli::try_parse_from(arguments(words.split(' ').map(Into::into))).unwrap_or_else(|error| panic!("{error}"));
        let Some(crate::cli::Command::Server(arguments)) = cli.command else { panic!("{line}") };
        arguments.configuration
    }

    #[test]
    fn files_and_directories_keep_the_order_of_the_command_line() {
        let paths = given("-config-dir d -config-file=a.hcl --config-dir e -config-file b.hcl").paths;
        assert_eq!(paths, ["d", "a.hcl", "e", "b.hcl"].map(PathBuf::from));
    }

    #[test]
    fn the_language_of_files_may_be_given() {
        assert_eq!(given("-config-format=json -config-file a.conf").flags.format, Some(Format::Json));
        assert_eq!(given("-config-file a.hcl").flags.format, None);
    }

    #[test]
    fn a_fragment_may_be_empty() {
        assert_eq!(given("-hcl=").flags.fragments, [""]);
    }

    #[test]
    fn flags_are_taken_as_go_takes_them() {
        let flags =
            given("-node a -grpc-port -1 -server -ui=false -node b -retry-join x -retry-join y -node-meta k:v").flags;
        let said: Vec<_> = flags.set.iter().map(|(flag, values)| (flag.name, values.join(","))).collect();
        let said: Vec<_> = said.iter().map(|(name, values)| (*name, values.as_str())).collect();
        let all = [
            ("node", "a,b"),
            ("node-meta", "k:v"),
            ("grpc-port", "-1"),
            ("server", "true"),
            ("retry-join", "x,y"),
            ("ui", "false"),
        ];
        assert_eq!(said, all);
    }
}
