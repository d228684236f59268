//! Command lines as Go's package `flag` reads them, and the forms of values that the daily commands share.
use std::{env, ffi::OsString};

use anyhow::{Result, ensure};
use clap::{Arg, ArgAction, Subcommand};

use crate::config::parse_bool;

/// Returns true if the program's arguments name a daily command, whose usage errors have Consul's exit code.
pub(crate) fn is_chosen() -> bool {
    let name = env::args_os().skip(1).find(|word| !word.as_encoded_bytes().starts_with(b"-"));
    name.is_some_and(|name| super::Command::has_subcommand(&name.to_string_lossy()))
}

/// Rewrites the words after a command's name so that clap reads them as Go does. A flag has one dash or two, its value may begin
/// with a dash, and the first word that is no flag ends the flags: in `lock -verbose a ls -l`, the `-l` belongs to `ls`.
/// As in Consul, a request for help counts anywhere before `--`.
pub(crate) fn go_arguments(command: &clap::Command, mut words: impl Iterator<Item = OsString>) -> Vec<OsString> {
    let mut changed = Vec::new();
    while let Some(word) = words.next() {
        let text = word.to_str().unwrap_or_default();
        let Some(flag) = text.strip_prefix("--").or(text.strip_prefix('-')).filter(|flag| !flag.is_empty()) else {
            let rest: Vec<_> = std::iter::once(word).chain(words).collect();
            let is_help = |word: &OsString| ["-h", "-help", "--help"].iter().any(|help| word == help);
            if rest.iter().take_while(|word| *word != "--").any(is_help) {
                changed.push("--help".into());
                break;
            }
            changed.extend(rest.first().filter(|word| *word != "--").map(|_| "--".into()));
            changed.extend(rest);
            break;
        };
        let (name, value) = flag.split_once('=').map_or((flag, None), |(name, value)| (name, Some(value)));
        let is_named = |known: &&Arg| {
            known.get_long() == Some(name) || known.get_all_aliases().is_some_and(|all| all.contains(&name))
        };
        let known = command.get_arguments().find(is_named);
        let is_switch = known.is_some_and(|known| matches!(known.get_action(), ArgAction::SetTrue));
        let takes_next = !is_switch && known.is_some_and(|known| !known.is_require_equals_set());
        let mut long = OsString::from(format!("--{name}"));
        match (value, value.and_then(parse_bool).filter(|_| is_switch)) {
            _ if name == "h" => long = "-h".into(),
            (_, Some(true)) => {}
            (_, Some(false)) => {
                changed.retain(|earlier| *earlier != long);
                continue;
            }
            (Some(value), None) => long.push(format!("={value}")),
            (None, _) if takes_next => words.next().into_iter().for_each(|value| long.extend(["=".into(), value])),
            (None, _) => {}
        }
        changed.push(long);
    }
    changed
}

/// Parses a whole number in Go's notation, which has `0x` too.
pub(super) fn unsigned(text: &str) -> Result<u64, String> {
    proconsul_bexpr::go_uint(text.as_bytes())
}

/// Parses `KEY=VALUE`.
pub(super) fn pair(text: &str) -> Result<(String, String), &'static str> {
    text.split_once('=').map(|(key, value)| (key.to_owned(), value.to_owned())).ok_or("write KEY=VALUE")
}

/// Returns the only argument without its leading slash. Without an argument the key is empty.
pub(super) fn key(arguments: &[String]) -> Result<&str> {
    ensure!(arguments.len() <= 1, "Too many arguments (expected 1, got {})", arguments.len());
    Ok(arguments.first().map_or("", |key| key.strip_prefix('/').unwrap_or(key)))
}

/// Joins two parts of a key as Go's `path.Join` does, which resolves `.`, `..` and repeated slashes.
pub(super) fn joined(prefix: &str, name: &str) -> String {
    let whole = if prefix.is_empty() { name.to_owned() } else { format!("{prefix}/{name}") };
    let root = if whole.starts_with('/') { "/" } else { "" };
    let mut parts = Vec::new();
    for part in whole.split('/') {
        match part {
            "" | "." => {}
            ".." if parts.last().is_some_and(|last| *last != "..") => drop(parts.pop()),
            ".." if !root.is_empty() => {}
            _ => parts.push(part),
        }
    }
    let clean = format!("{root}{}", parts.join("/"));
    if clean.is_empty() && !whole.is_empty() { ".".to_owned() } else { clean }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flags_end_at_the_first_argument_and_a_value_may_look_like_a_flag() {
        let words = |line: &str| format!("proconsul {line}").split(' ').map(OsString::from).collect::<Vec<_>>();
        for (given, meant) in [
            ("kv put -flags 1 a -5", "kv put --flags=1 -- a -5"),
            ("kv put a -", "kv put -- a -"),
            ("kv import -", "kv import -- -"),
            ("-json kv get -recurse -- -a", "--json kv get --recurse -- -a"),
            ("kv get -stale -stale=false -keys=1 -h", "kv get --keys -h"),
            ("lock -verbose -n 2 -try 1s a ls -verbose -json", "lock --verbose --n=2 --try=1s -- a ls -verbose -json"),
            ("lock -verbose a ls -h", "lock --verbose --help"),
            ("lock -- a ls -h", "lock -- a ls -h"),
            ("lock -shell a b", "lock --shell -- a b"),
            ("lock -shell=false a -- b", "lock --shell=false -- a -- b"),
            ("maint -enable -reason -disable", "maint --enable --reason=-disable"),
        ] {
            assert_eq!(crate::cli::arguments(words(given)), words(meant), "{given}");
        }
    }

    #[test]
    fn keys_are_joined_as_go_joins_paths() {
        for (prefix, name, expected) in [
            ("", "", ""),
            ("", "a/", "a"),
            ("a/", ".lock", "a/.lock"),
            ("a//b/", "./../c", "a/c"),
            ("a", "../..", ".."),
            ("a", "..", "."),
            ("/a", "../../b", "/b"),
        ] {
            assert_eq!(joined(prefix, name), expected, "{prefix} {name}");
        }
    }
}
