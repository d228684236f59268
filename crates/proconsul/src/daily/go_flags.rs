//! Parses the argument values that several commands share, such as numbers, `KEY=VALUE` pairs and key paths, as Go does.
use std::env;

use anyhow::{Result, ensure};
use clap::Subcommand;

/// Returns true if the program's arguments name a daily command, whose usage errors have Consul's exit code.
pub(crate) fn is_chosen() -> bool {
    let name = env::args_os().skip(1).find(|word| !word.as_encoded_bytes().starts_with(b"-"));
    name.is_some_and(|name| super::Command::has_subcommand(&name.to_string_lossy()))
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
