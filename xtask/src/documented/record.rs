//! The record of a manual's programs: a line with the commit, and each program below a line `==== KIND NAME`.
use anyhow::{Context, Result, ensure};

const TITLE: &str = "Do not edit. Written by cargo xtask documented --record ";
const SEPARATOR: &str = "\n==== ";

/// What the check does with a program.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// It must compile, and exit with success.
    Run,
    /// It must compile. To run, it would need arguments or a cluster.
    Compile,
    /// It stands for a dependency in a user's manifest. Its name is a crate's manifest, and each of its lines a feature.
    Features,
}

impl Kind {
    fn word(self) -> &'static str {
        match self {
            Self::Run => "run",
            Self::Compile => "compile",
            Self::Features => "features",
        }
    }
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Program {
    /// Its file in the released commit. A code block also has its line, as in `README.md:12`.
    pub(super) name: String,
    pub(super) kind: Kind,
    /// A whole `main.rs`.
    pub(super) text: String,
}

impl Program {
    pub(super) fn new(name: impl Into<String>, kind: Kind, text: impl Into<String>) -> Self {
        Self { name: name.into(), kind, text: text.into() }
    }
}

pub(super) fn write(commit: &str, programs: &[Program]) -> String {
    let entry = |Program { name, kind, text }: &Program| format!("{SEPARATOR}{} {name}\n{text}", kind.word());
    format!("{TITLE}{commit}\n{}", String::from_iter(programs.iter().map(entry)))
}

/// Returns the commit and the programs.
///
/// # Errors
/// The text is not what [`write`] writes, or has no program.
pub(super) fn parse(text: &str) -> Result<(String, Vec<Program>)> {
    let mut parts = text.split(SEPARATOR);
    let commit = parts.next().and_then(|title| title.strip_prefix(TITLE)).context("the first line has no commit")?;
    let program = |entry: &str| {
        let (head, text) = entry.split_once('\n')?;
        let (word, name) = head.split_once(' ')?;
        let kind = [Kind::Run, Kind::Compile, Kind::Features].into_iter().find(|kind| kind.word() == word)?;
        Some(Program::new(name, kind, text))
    };
    let programs = parts.map(|entry| program(entry).with_context(|| format!("no kind and name in {entry:.80}")));
    let programs = programs.collect::<Result<Vec<_>>>()?;
    ensure!(!programs.is_empty(), "it has no programs");
    Ok((commit.trim().to_owned(), programs))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_round_trips_and_a_damaged_one_is_refused() {
        let programs = vec![Program::new("a", Kind::Features, ""), Program::new("b:1", Kind::Run, "fn main() {}\n")];
        let text = write("abc", &programs);
        assert_eq!(parse(&text).unwrap(), ("abc".to_owned(), programs));
        for damaged in [String::new(), write("abc", &[]), text.replace("run b", "skip b")] {
            assert!(parse(&damaged).is_err(), "{damaged}");
        }
    }
}
