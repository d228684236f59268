//! `cargo xtask signatures`: compares the signatures of released items with today's. It parses the sources, and compiles nothing.
//!
//! A record lists each public path of a release, with [facts](Fact) about its item. The check looks up the same paths in today's
//! sources, and names types by their released paths. So an item may move or be renamed, as long as its old path still leads to it.
//! A new record leaves out internal crates and hidden items, but the check finds them, so hiding takes back no promise.
mod difference; // a record's text, as the difference from the release before
mod facts; // what an item promises
mod index; // modules, and the resolution of names
mod print; // one spelling for each type
mod source; // reads and parses files
#[cfg(test)]
mod tests;

use std::{collections::BTreeSet, fs, path::Path};

use anyhow::{Context, Result, bail, ensure};

use self::{
    facts::{Api, Fact, Purpose, describe},
    index::Index,
};
use crate::{
    interop::servers::workspace_root,
    releases::{RELEASES, Release},
    rustdoc::unpack,
};

/// Help text of `cargo xtask signatures`.
const USAGE: &str = "\
cargo xtask signatures [--record VERSION]

Compares the public functions, methods, traits, constants, aliases, fields, re-exports and trait implementations in each
tests/released/VERSION/signatures.txt with today's sources.

  --record VERSION   writes that file from the sources of the release, as the difference from the release before";

const RECORD: &str = "signatures.txt";

/// The number of releases that are older than the first record of signatures.
const UNRECORDED: usize = 2;

/// Runs the command with the arguments that follow `cargo xtask signatures`.
///
/// # Errors
/// A released item is gone or has changed, or a source file cannot be parsed.
pub(crate) fn run(args: &[String]) -> Result<()> {
    let releases = workspace_root().join("tests/released");
    match args.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        [] => check(&releases)?,
        ["--record", version] => {
            let release = Release::named(version)?;
            let scratch = tempfile::tempdir()?;
            let api = record(&source::read_workspace(&unpack(release.commit, scratch.path())?)?);
            let text = difference::write(&replay(release.predecessors())?, &api);
            let header = format!(
                "# Written by `cargo xtask signatures --record {version}`. Do not edit: change the item back instead."
            );
            fs::create_dir_all(release.folder())?;
            fs::write(release.folder().join(RECORD), format!("{header}\n{text}"))?;
        }
        ["-h" | "--help"] => println!("{USAGE}"),
        _ => bail!("{args:?}: no such arguments\n\n{USAGE}"),
    }
    Ok(())
}

/// The recorded signatures of a release.
pub(crate) struct Record(Api);

impl Record {
    /// Reads the whole record of a release.
    pub(crate) fn read(release: Release) -> Result<Self> {
        let file = release.folder().join(RECORD);
        let text = fs::read_to_string(&file).with_context(|| format!("reading {}", file.display()))?;
        let api = difference::apply(replay(release.predecessors())?, &text);
        api.map(Self).with_context(|| format!("reading {}", file.display()))
    }

    /// True if the record has any item of the library. It has none of an internal library.
    pub(crate) fn has_library(&self, library: &str) -> bool {
        let prefix = format!("{library}::");
        self.0.range(prefix.clone()..).next().is_some_and(|(first, _)| first.starts_with(&prefix))
    }

    pub(crate) fn has_path(&self, path: &str) -> bool {
        self.0.contains_key(path)
    }

    /// True if the type at `path` has a function or a constant of this name.
    pub(crate) fn has_member(&self, path: &str, name: &str) -> bool {
        let heads = [format!("fn {name}("), format!("fn {name}<"), format!("const {name}:")];
        self.0.get(path).into_iter().flatten().map(Fact::to_string).any(|fact| match fact.strip_prefix("use ") {
            Some(first) => self.has_member(first, name),
            None => heads.iter().any(|head| fact.contains(head)),
        })
    }
}

/// A crate that a signature of a supported crate names.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Mention {
    /// The public path of the item.
    pub(crate) item: String,
    pub(crate) signature: String,
    /// The named crate, as paths spell it.
    pub(crate) library: String,
}

/// Lists the internal and foreign crates that the documented API of the supported crates at `root` names. An internal crate's type that a
/// supported crate re-exports is part of that API.
pub(crate) fn unsupported_mentions(root: &Path) -> Result<BTreeSet<Mention>> {
    let index = source::read_workspace(root)?;
    let mut mentions = BTreeSet::new();
    for (item, facts) in describe(&index, index.public_paths(), Purpose::Mentions) {
        // Among types, the index takes the `a` of a function's `pub use a::a` for a foreign crate.
        let own_module = format!("use {0}::{0}", index::split(&item).1);
        for signature in facts.iter().map(Fact::to_string).filter(|signature| *signature != own_module) {
            let paths = signature.split(|c: char| !c.is_alphanumeric() && c != '_' && c != ':');
            for (library, _) in paths.filter_map(|path| path.split_once("::")) {
                if library.starts_with(char::is_lowercase) && !index.supported.contains(library) {
                    mentions.insert(Mention {
                        item: item.clone(),
                        signature: signature.clone(),
                        library: library.to_owned(),
                    });
                }
            }
        }
    }
    Ok(mentions)
}

fn check(releases: &Path) -> Result<()> {
    let today = source::read_workspace(&workspace_root())?;
    let widenings = fs::read_to_string(releases.join("widened.txt"))?;
    let mut signatures = 0;
    for &release in &RELEASES[UNRECORDED..] {
        let released = widen(Record::read(release)?.0, &widenings);
        let breaks = breaks(&released, &today);
        ensure!(
            breaks.is_empty(),
            "{}\n\nThese items differ from release {}. Keep each as it was released, and add the new form under a new name.",
            breaks.join("\n"),
            release.version
        );
        signatures += released.values().flatten().count();
    }
    println!("{signatures} released signatures hold");
    Ok(())
}

/// Replaces each listed fact of a record by its wider form, which must hold from then on.
fn widen(mut released: Api, widenings: &str) -> Api {
    let mut path = "";
    for line in widenings.lines().filter(|line| !line.starts_with('#')) {
        match (line.split_once(' '), released.get_mut(path)) {
            (None, _) => path = line,
            (Some(("-", fact)), Some(facts)) => _ = facts.remove(&Fact::parse(fact)),
            (Some((_, fact)), Some(facts)) => _ = facts.insert(Fact::parse(fact)),
            // The item is newer than this release.
            (Some(_), None) => {}
        }
    }
    released
}

/// Returns the public paths that promise anything, with their facts.
fn record(index: &Index) -> Api {
    let mut api = describe(index, index.public_paths(), Purpose::Record);
    api.retain(|_, facts| !facts.is_empty());
    api
}

/// Returns the whole record of the last of these releases, which are the oldest ones.
fn replay(releases: &[Release]) -> Result<Api> {
    match releases.get(UNRECORDED..).and_then(<[Release]>::last) {
        Some(&last) => Ok(Record::read(last)?.0),
        None => Ok(Api::new()),
    }
}

/// Describes each released path whose facts no longer hold.
fn breaks(released: &Api, today: &Index) -> Vec<String> {
    let today = describe(today, released.keys().cloned().collect(), Purpose::Compare);
    let mut breaks = Vec::new();
    for (path, old) in released {
        let Some(new) = today.get(path) else {
            breaks.push(format!("{path} is gone"));
            continue;
        };
        let lost = old.iter().filter(|old| !new.iter().any(|new| new.implies(old)));
        let lost: String = lost.map(|fact| format!("\n  - {fact}")).collect();
        if !lost.is_empty() {
            let gained: String = new.difference(old).map(|fact| format!("\n  + {fact}")).collect();
            breaks.push(format!("{path}{lost}{gained}"));
        }
    }
    breaks
}
