//! `cargo xtask documented`: compiles and runs the programs of the released manual against the workspace.
//!
//! The programs come from a committed record, so the check also works in a shallow clone and in a source archive.
mod build; // programs as modules of one executable
mod extract; // the programs of a commit's manual
mod record; // the text form of the record

use std::{fs, path::Path};

use anyhow::{Context, Result, bail, ensure};

use self::record::{Kind, Program};
use crate::{
    interop::servers::workspace_root,
    metadata::{self, Package},
};

/// Help text of `cargo xtask documented`.
const USAGE: &str = "\
cargo xtask documented [--record COMMIT]

Compiles the programs in tests/documented/programs.txt with the build of the workspace's tests, and runs those that need no arguments
and no cluster. A program may fail only if tests/documented/broken.txt lists it with an upgrade step of CHANGELOG.md.

  --record COMMIT   replace programs.txt by the programs of this commit's manual, and check nothing. It is a step of each release";

const RECORD: &str = "tests/documented/programs.txt";
const BROKEN: &str = "tests/documented/broken.txt";

/// The heading of a version's upgrade steps in the changelog.
const STEPS_HEADING: &str = "Before you upgrade";

/// Fewest words of an upgrade step that identify it.
const QUOTED_WORDS_MIN: usize = 3;

/// Runs the command with the arguments that follow `cargo xtask documented`.
///
/// # Errors
/// A program fails and is not listed, or is listed and works, or its upgrade step is not in the changelog.
pub(crate) fn run(args: &[String]) -> Result<()> {
    match Vec::from_iter(args.iter().map(String::as_str))[..] {
        [] => check(),
        ["--record", commit] => {
            let text = record::write(commit, &extract::programs(commit, &metadata::members()?)?);
            fs::write(workspace_root().join(RECORD), text).context(RECORD)
        }
        ["-h" | "--help"] => {
            println!("{USAGE}");
            Ok(())
        }
        _ => bail!("{args:?}: no such arguments\n\n{USAGE}"),
    }
}

/// Returns the commit of the last release, which the record names.
pub(crate) fn released_commit() -> Result<String> {
    Ok(record::parse(&read(RECORD)?).context(RECORD)?.0)
}

fn read(file: &str) -> Result<String> {
    fs::read_to_string(workspace_root().join(file)).with_context(|| format!("reading {file}"))
}

fn check() -> Result<()> {
    let (commit, programs) = record::parse(&read(RECORD)?).context(RECORD)?;
    let (broken, working) = split(&programs, &read(BROKEN)?, &read("CHANGELOG.md")?).context(BROKEN)?;
    let members = metadata::members()?;
    let failures = failures_of(&working, &members)?;
    ensure!(
        failures.is_empty(),
        "{}\n\nThe manual of {commit} is broken. Keep its programs working. If their users gain by the change, give them an upgrade step \
         in CHANGELOG.md, and list the programs in {BROKEN}",
        failures.join("\n\n")
    );
    // Each is built alone, as one compile error would hide that another program works.
    for program in &broken {
        let failure = failures_of(&[program], &members)?.pop();
        let failure = failure.with_context(|| format!("{} works: remove it from {BROKEN}", program.name))?;
        println!("{} fails, and has an upgrade step:\n{failure}\n", program.name);
    }
    let count = |kind| working.iter().filter(|program| program.kind == kind).count();
    println!(
        "the manual of {commit}: {} programs ran, {} more compiled, {} manifests fit; {} have an upgrade step",
        count(Kind::Run),
        count(Kind::Compile),
        count(Kind::Features),
        broken.len()
    );
    Ok(())
}

/// Describes how these programs fail.
fn failures_of(programs: &[&Program], members: &[Package]) -> Result<Vec<String>> {
    let (manifests, sources): (Vec<_>, Vec<_>) = programs.iter().partition(|program| program.kind == Kind::Features);
    let mut failures = build::compile_and_run(&sources)?;
    failures.extend(manifests.into_iter().filter_map(|manifest| missing_in(members, manifest)));
    Ok(failures)
}

/// Says what a user's manifest would miss that depends on a crate by its path, with the recorded features.
fn missing_in(members: &[Package], recorded: &Program) -> Option<String> {
    let Some(package) = members.iter().find(|package| package.folder.join("Cargo.toml") == Path::new(&recorded.name))
    else {
        return Some(format!("{} is gone", recorded.name));
    };
    let lost = Vec::from_iter(recorded.text.lines().filter(|feature| !package.features.iter().any(|it| it == feature)));
    (!lost.is_empty()).then(|| format!("{} has lost the features {lost:?}", recorded.name))
}

/// Splits the programs into those that `list` calls broken and the others.
///
/// # Errors
/// A line names no program, or quotes no upgrade step of the changelog's newest version.
fn split<'p>(programs: &'p [Program], list: &str, changelog: &str) -> Result<(Vec<&'p Program>, Vec<&'p Program>)> {
    let words = |text: &str| Vec::from_iter(text.split_whitespace()).join(" ");
    let newest_version = changelog.split("\n## ").nth(1).unwrap_or_default();
    let steps = newest_version.split("\n### ").find_map(|section| section.strip_prefix(STEPS_HEADING));
    let steps = words(steps.unwrap_or_default());
    let mut names = Vec::new();
    for line in list.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let (name, quote) = line.split_once('|').unwrap_or((line, ""));
        let name = name.trim();
        ensure!(programs.iter().any(|program| program.name == name), "{RECORD} has no program {name}: remove its line");
        ensure!(
            quote.split_whitespace().count() >= QUOTED_WORDS_MIN && steps.contains(&words(quote)),
            "{name} needs `|` and at least {QUOTED_WORDS_MIN} consecutive words of its upgrade step, from \"{STEPS_HEADING}\" of the \
             newest version in CHANGELOG.md"
        );
        names.push(name);
    }
    Ok(programs.iter().partition(|program| names.contains(&program.name.as_str())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_upgrade_step_of_the_newest_version_excuses_a_program() {
        let programs = ["a.md:1", "b.md:2"].map(|name| Program::new(name, Kind::Run, ""));
        let changelog = "# Changelog\n\n## 2\n\n### Before you upgrade\n\n- Call `new`\n  with a name.\n\n### Added\n\n- A new method.\n\n\
                         ## 1\n\n### Before you upgrade\n\n- An older step.\n";
        let (broken, working) = split(&programs, "# Why.\n\nb.md:2 | `new` with a name\n", changelog).unwrap();
        assert_eq!((broken, working), (vec![&programs[1]], vec![&programs[0]]));
        for line in ["b.md:2", "b.md:2 | a", "b.md:2 | A new method", "b.md:2 | An older step", "c.md:3 | with a name"]
        {
            assert!(split(&programs, line, changelog).is_err(), "{line}");
        }
    }

    #[test]
    fn a_moved_crate_or_a_lost_feature_is_reported() {
        let members = [Package { folder: "a".into(), features: vec!["tls".into()], ..Package::default() }];
        let missing = |name, features| missing_in(&members, &Program::new(name, Kind::Features, features));
        assert_eq!(missing("a/Cargo.toml", "tls\n"), None);
        assert_eq!(missing("a/Cargo.toml", "grpc\ntls\n").unwrap(), "a/Cargo.toml has lost the features [\"grpc\"]");
        assert_eq!(missing("b/Cargo.toml", "").unwrap(), "b/Cargo.toml is gone");
    }
}
