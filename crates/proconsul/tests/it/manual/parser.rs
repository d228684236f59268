//! Checks every command of the manual against the argument parser.
//!
//! With `--help` at its end, a command line is parsed and nothing runs. That finds unknown commands and flags, surplus arguments and
//! invalid values. Only the guides that are run also find an argument that is missing.
use std::{collections::BTreeMap, path::Path};

use super::{markdown, shell};
use crate::support::{code, err, in_parallel, out, run};

/// Returns the parser's complaint about these arguments. A sentence may name a flag without its value; a code block may not.
fn complaint(arguments: &[String], is_in_sentence: bool) -> Option<String> {
    // Optional parts are written in brackets, and `…` stands for the rest.
    let words = arguments.iter().map(|word| word.trim_matches(['[', ']'])).take_while(|word| *word != "…");
    let mut words: Vec<&str> = words.collect();
    assert!(!words.contains(&"--"), "after `--` the command would run: {arguments:?}");
    loop {
        // Twice, because a flag that lacks its value may take the first.
        let output = run(&[&words[..], &["--help", "--help"]].concat());
        let error = err(&output);
        if code(&output) == Some(0) && out(&output).contains("Usage:") {
            return None;
        }
        // A placeholder, a variable or the reader's `@FILE` need not be a valid value. The check goes on without it, and without its flag.
        let is_excused = |word: &&str| {
            (shell::is_placeholder(word) || word.starts_with(['$', '@']))
                && error.contains(&format!("invalid value '{word}'"))
        };
        let is_bare = |word: &&str| {
            let flag = format!("for '--{} <", word.trim_start_matches('-'));
            is_in_sentence && word.starts_with('-') && error.contains(&flag)
        };
        if let Some(at) = words.iter().position(is_excused) {
            words.drain(if error.contains("' for '-") { at - 1 } else { at }..=at);
        } else if let Some(at) =
            words.iter().position(is_bare).filter(|at| words.get(at + 1).is_none_or(|next| next.starts_with('-')))
        {
            words.remove(at);
        } else {
            return Some(error.lines().next().unwrap_or_default().to_owned());
        }
    }
}

#[test]
#[ignore = "needs time"]
fn every_command_of_the_manual_passes_the_argument_parser() {
    let mut commands = BTreeMap::new();
    for path in markdown::pages(Path::new("")) {
        let page = markdown::Page::read(&path);
        let blocks = page.blocks.iter().map(|block| (&block.script, false));
        for (script, is_in_sentence) in blocks.chain(page.spans.iter().map(|span| (span, true))) {
            let programs = shell::commands(script).into_iter().flat_map(|command| command.programs);
            for words in programs.filter(|words| words[0] == "proconsul") {
                commands.insert((words, is_in_sentence), path.clone());
            }
        }
    }
    assert!(commands.len() > 100, "the manual was not read: {commands:?}");
    let commands: Vec<_> = commands.into_iter().collect();
    let complaints = in_parallel(&commands, 4, |((words, is_in_sentence), page)| {
        complaint(&words[1..], *is_in_sentence).map(|error| format!("{}: {}: {error}", page.display(), words.join(" ")))
    });
    let complaints: Vec<_> = complaints.into_iter().flatten().collect();
    assert!(complaints.is_empty(), "{}", complaints.join("\n"));
}

#[test]
fn a_stale_command_is_noticed() {
    let check = |line: &str, is_in_sentence| complaint(&shell::commands(line)[0].programs[0], is_in_sentence);
    for line in ["gone", "acl gone", "routes extra", "server --server-port many", "server --server-port PORT --gone"] {
        assert!(check(line, true).is_some() && check(line, false).is_some(), "{line}");
    }
    assert_eq!(check("server --server-port PORT --data-dir", true), None);
    assert!(check("server --data-dir", false).is_some());
}
