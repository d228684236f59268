//! Rewrites a command line so that clap reads it as Consul's commands do, which use Go's package `flag`.
//!
//! In every command a flag has one dash or two, and a switch may be written `-name=false`. In the commands that Consul has too, the value
//! of a flag may begin with a dash, an empty value stands for an unset variable, and most commands that take no positional arguments
//! ignore any that are given.
//!
//! Source: Consul 1.21.4, behaviour of its commands.
use std::{
    ffi::{OsStr, OsString},
    io::{self, IsTerminal},
    iter::{Peekable, once},
    os::unix::ffi::OsStrExt,
    vec::IntoIter,
};

use clap::{Arg, ArgAction, Command, Subcommand};

use crate::config::internal::parse_bool;

/// Commands that Consul has too, besides the daily commands.
const CONSULS_COMMANDS: &str = "acl agent config connect event exec force-leave intention join keygen keyring leave members operator \
    peering rtt snapshot tls troubleshoot validate version";

/// Commands without arguments that reject an argument, with their subcommands. Consul's other commands ignore it.
const REJECT_ARGUMENTS: [&str; 8] =
    ["agent", "catalog", "debug", "leave", "login", "logout", "operator feature", "operator usage"];

/// Commands that only explain their absence, whatever follows them.
const LEFT_OUT: [&str; 2] = ["exec", "connect proxy"];

/// Flags for which an empty value means that the flag is not given, as in `-token=$TOKEN`. For others, such as `-description`, the
/// empty text is a value.
const EMPTY_IS_UNSET: &str = "accessor accessor-id address append-templated-policy append-templated-policy-file ca-file ca-path \
    client-cert client-key cluster-id common-name config config-format datacenter file filename filter http-addr id install kind \
    kubernetes-ca-cert kubernetes-host kubernetes-service-account-jwt method name node remove replace-templated-policy \
    replace-templated-policy-file secret tag templated-policy templated-policy-file tls-server-name token token-file token-locality \
    use";

/// Returns the words for clap. The first word is the program's name.
pub(super) fn for_clap(root: &Command, given: impl IntoIterator<Item = OsString>) -> Vec<OsString> {
    let mut rest = given.into_iter().collect::<Vec<_>>().into_iter().peekable();
    let words = rest.next().map(|program| (None, program)).into_iter().collect();
    let mut line = Line { command: root, parents: Vec::new(), path: String::new(), rest, words, has_spare_word: false };
    while let Some(word) = line.rest.next() {
        match name_and_value(&word) {
            Some((name, value)) => line.flag(&word, name, value),
            None => line.argument(word),
        }
    }
    // Only on a terminal, since scripts may read both outputs.
    if line.has_spare_word && !line.is_left_out() && io::stderr().is_terminal() {
        eprintln!("Warning: `{}` takes only flags, and ignores the other words", line.path);
    }
    line.words.into_iter().map(|(_, word)| word).collect()
}

/// A command line that is being rewritten.
struct Line<'c> {
    /// The innermost command so far.
    command: &'c Command,
    parents: Vec<&'c Command>,
    /// Names of the commands so far, such as `acl token`.
    path: String,
    rest: Peekable<IntoIter<OsString>>,
    /// The result. A word that is a whole flag with its value has that flag beside it.
    words: Vec<(Option<&'c Arg>, OsString)>,
    has_spare_word: bool,
}

impl<'c> Line<'c> {
    /// Takes a word that is no flag.
    fn argument(&mut self, word: OsString) {
        if let Some(subcommand) = self.command.find_subcommand(&word) {
            self.parents.push(std::mem::replace(&mut self.command, subcommand));
            self.path = format!("{} {}", self.path, subcommand.get_name()).trim_start().to_owned();
            self.push(word);
        } else if self.ignores_arguments() {
            self.has_spare_word = true;
            if word == "--" {
                self.rest.by_ref().for_each(drop);
            }
        } else if word == "--" || self.flags_end_at_an_argument() {
            // In `lock -verbose a ls -l`, the `-l` belongs to `ls`. As in Consul, a request for help counts anywhere before `--`.
            let rest: Vec<_> = once(word).chain(self.rest.by_ref()).collect();
            if rest.iter().take_while(|word| *word != "--").any(|word| is_help(word)) {
                return self.push("--help");
            }
            if rest.first().is_some_and(|word| word != "--") {
                self.push("--");
            }
            rest.into_iter().for_each(|word| self.push(word));
        } else {
            self.push(word);
        }
    }

    fn flag(&mut self, word: &OsStr, name: &str, value: Option<&OsStr>) {
        let Some(flag) = self.find(name) else { return self.unknown_flag(word, name) };
        let mut long = OsString::from(format!("--{name}"));
        let is_switch = matches!(flag.get_action(), ArgAction::SetTrue);
        if let Some(is_on) = value.filter(|_| is_switch).and_then(|value| parse_bool(value.to_str()?)) {
            self.forget(flag);
            return self.words.extend(is_on.then_some((Some(flag), long)));
        }
        let takes_next = value.is_none() && flag.get_action().takes_values() && !flag.is_require_equals_set();
        if takes_next && !self.is_consuls() {
            let next = self.rest.next_if(|next| flag.is_allow_hyphen_values_set() || name_and_value(next).is_none());
            return once(long).chain(next).for_each(|word| self.push(word));
        }
        let is_optional = flag.get_num_args().is_some_and(|count| count.min_values() == 0);
        let is_value =
            |next: &OsString| if is_optional { next.to_str().and_then(parse_bool).is_some() } else { !is_help(next) };
        match value.map(OsStr::to_owned).or_else(|| self.rest.next_if(|next| takes_next && is_value(next))) {
            Some(value) if value.is_empty() && self.empty_is_unset(flag, name) => return self.forget(flag),
            Some(value) => long.extend(["=".into(), value]),
            None => {}
        }
        self.words.push((Some(flag), long));
    }

    /// Gives an unknown flag two dashes, or else clap would read it letter by letter: `-http-addr` would be `-h`, which succeeds.
    fn unknown_flag(&mut self, word: &OsStr, name: &str) {
        let is_short = |letter| self.command.get_arguments().any(|flag| flag.get_short() == Some(letter));
        let is_word = name.len() > 2 && name.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'-');
        let is_short_or_number =
            name.starts_with(|first: char| first.is_ascii_digit() || (is_short(first) && !is_word));
        if (self.has_spare_word || self.is_left_out()) && !is_help(word) {
            // Consul reads nothing after a spare word.
        } else if word.as_bytes().starts_with(b"--") || word.len() == 2 || is_short_or_number {
            self.push(word);
        } else {
            self.push([OsStr::new("-"), word].join(OsStr::new("")));
        }
    }

    /// Finds a flag of the command, or a global flag of its parents.
    fn find(&self, name: &str) -> Option<&'c Arg> {
        let inherited =
            self.parents.iter().flat_map(|&parent| parent.get_arguments()).filter(|flag| flag.is_global_set());
        let is_named = |flag: &&Arg| {
            flag.get_long() == Some(name) || flag.get_all_aliases().is_some_and(|all| all.contains(&name))
        };
        self.command.get_arguments().chain(inherited).find(is_named)
    }

    fn push(&mut self, word: impl Into<OsString>) {
        self.words.push((None, word.into()));
    }

    /// Removes the earlier uses of a flag.
    fn forget(&mut self, flag: &Arg) {
        self.words.retain(|(earlier, _)| earlier.is_none_or(|earlier| earlier.get_id() != flag.get_id()));
    }

    fn first_command(&self) -> &str {
        self.path.split(' ').next().unwrap_or_default()
    }

    fn is_daily(&self) -> bool {
        crate::daily::Command::has_subcommand(self.first_command())
    }

    /// True once the words have named one of Consul's commands in full.
    fn is_consuls(&self) -> bool {
        !self.command.has_subcommands() && (self.is_daily() || is_listed(CONSULS_COMMANDS, self.first_command()))
    }

    fn is_left_out(&self) -> bool {
        LEFT_OUT.contains(&self.path.as_str())
    }

    fn flags_end_at_an_argument(&self) -> bool {
        self.is_consuls() && ((self.is_daily() && self.first_command() != "resource") || self.path == "connect envoy")
    }

    fn ignores_arguments(&self) -> bool {
        self.is_consuls()
            && self.command.get_positionals().next().is_none()
            && !REJECT_ARGUMENTS.iter().any(|command| self.path.starts_with(command))
    }

    fn empty_is_unset(&self, flag: &Arg, name: &str) -> bool {
        self.is_consuls()
            && matches!(flag.get_action(), ArgAction::Set)
            && !flag.is_required_set()
            && flag.get_default_values().iter().all(|default| default.is_empty())
            && is_listed(EMPTY_IS_UNSET, name)
    }
}

/// Splits `-name`, `--name` and `-name=value`. `None`: the word is no flag.
fn name_and_value(word: &OsStr) -> Option<(&str, Option<&OsStr>)> {
    let flag =
        word.as_bytes().strip_prefix(b"--").or(word.as_bytes().strip_prefix(b"-")).filter(|flag| !flag.is_empty())?;
    let mut parts = flag.splitn(2, |byte| *byte == b'=');
    Some((str::from_utf8(parts.next()?).unwrap_or_default(), parts.next().map(OsStr::from_bytes)))
}

fn is_help(word: &OsStr) -> bool {
    ["-h", "-help", "--help"].iter().any(|help| word == *help)
}

fn is_listed(list: &str, name: &str) -> bool {
    list.split(' ').any(|listed| listed == name)
}

#[cfg(test)]
mod tests;
