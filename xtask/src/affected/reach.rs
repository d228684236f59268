//! The packages whose tests a changed file can reach.
use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, ensure};

use crate::{
    interop::servers::workspace_root,
    metadata::{BINARY, Package},
    run::command,
};

/// Packages whose tests start the binary. Cargo does not know these dependencies.
const STARTING_THE_BINARY: [&str; 2] = [BINARY, "proconsul-mesh"];

/// Files and folders that take part in the build of every package.
const SHARED_BY_ALL: [&str; 3] = ["Cargo.toml", "Cargo.lock", ".cargo"];

/// Folders of a package that no other package is built from.
const ONLY_FOR_TESTS: [&str; 3] = ["tests", "benches", "examples"];

pub(super) fn starts_the_binary(package: &Package) -> bool {
    STARTING_THE_BINARY.contains(&package.name.as_str())
}

/// Lists the files that differ from a commit, with the untracked files, relative to the workspace's folder.
pub(super) fn changed_files(since: Option<&str>) -> Result<Vec<PathBuf>> {
    let mut files = git(&["diff", "--name-only", "--no-renames", "-z", since.unwrap_or("HEAD"), "--"])?;
    files.extend(git(&["ls-files", "--others", "--exclude-standard", "-z"])?);
    if files.is_empty() && since.is_none() { changed_files(Some("HEAD^")) } else { Ok(files) }
}

/// Returns the names of the packages whose tests may have another result after a change of these files.
pub(super) fn packages(members: &[Package], changed: &[PathBuf]) -> Result<BTreeSet<String>> {
    if changed.iter().any(|file| SHARED_BY_ALL.iter().any(|shared| file.starts_with(shared))) {
        return Ok(members.iter().map(|package| package.name.clone()).collect());
    }
    let root = workspace_root();
    let mut files: Vec<_> = changed.iter().map(|file| root.join(file)).collect();
    let mut readers = Vec::new();
    for data in changed.iter().filter(|file| file.extension().is_none_or(|extension| extension != "rs")) {
        readers.extend(sources_that_name(data)?.iter().map(|source| root.join(source)));
    }
    // A guide is a page of the manual, which a crate includes through a symbolic link.
    let links = git(&["ls-files", "-z"])?.into_iter().map(|file| root.join(file)).filter(|file| file.is_symlink());
    let targets: Vec<_> = files.iter().filter_map(|file| fs::canonicalize(file).ok()).collect();
    files.extend(links.filter(|link| fs::canonicalize(link).is_ok_and(|target| targets.contains(&target))));
    Ok(reached(members, &files, &readers))
}

/// Lists the Rust files that name a data file or one of its folders, as a test of `docs/run/ui.md` names `docs`.
fn sources_that_name(data: &Path) -> Result<Vec<PathBuf>> {
    let folders =
        data.ancestors().skip(1).filter(|folder| !folder.as_os_str().is_empty() && !data.starts_with("crates"));
    let folders = folders.filter(|folder| *folder != Path::new("tests")).flat_map(|folder| {
        let folder = folder.display();
        [format!("{folder}\""), format!("{folder}/\""), format!("{folder}/{{")]
    });
    let names = folders.chain([format!("{}\"", data.display())]).map(|name| format!("-e{name}")).collect::<Vec<_>>();
    let mut grep = vec!["grep", "--files-with-matches", "--fixed-strings", "-z"];
    grep.extend(names.iter().map(String::as_str).chain(["--", "*.rs"]));
    git(&grep)
}

/// Follows the dependencies from the packages of the changed files. The package of a file in `readers` only reads changed data.
fn reached(members: &[Package], changed: &[PathBuf], readers: &[PathBuf]) -> BTreeSet<String> {
    let owner = |file: &Path| {
        members
            .iter()
            .filter(|package| file.starts_with(&package.dir))
            .max_by_key(|package| package.dir.as_os_str().len())
    };
    let is_built_from = |package: &Package, file: &Path| {
        !ONLY_FOR_TESTS.iter().any(|folder| file.starts_with(package.dir.join(folder)))
    };
    let edited = changed.iter().filter_map(|file| owner(file).filter(|package| is_built_from(package, file)));
    let mut rebuilt: BTreeSet<&str> = edited.map(|package| package.name.as_str()).collect();
    let uses = |names: &[String], rebuilt: &BTreeSet<&str>| names.iter().any(|name| rebuilt.contains(name.as_str()));
    while let Some(package) =
        members.iter().find(|package| !rebuilt.contains(package.name.as_str()) && uses(&package.depends_on, &rebuilt))
    {
        rebuilt.insert(&package.name);
    }
    let is_tested = |package: &&Package| {
        rebuilt.contains(package.name.as_str())
            || uses(&package.tests_depend_on, &rebuilt)
            || (starts_the_binary(package) && rebuilt.contains(BINARY))
    };
    let owners = changed.iter().chain(readers).filter_map(|file| owner(file));
    members.iter().filter(is_tested).chain(owners).map(|package| package.name.clone()).collect()
}

/// Runs git, and returns the paths that it prints. `git grep` exits with 1 if there are none.
fn git(args: &[&str]) -> Result<Vec<PathBuf>> {
    let output = command("git", args).output().context("running git")?;
    ensure!(output.stderr.is_empty() || output.status.success(), "{}", String::from_utf8_lossy(&output.stderr).trim());
    Ok(String::from_utf8_lossy(&output.stdout).split_terminator('\0').map(PathBuf::from).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn full_name(name: &str) -> String {
        if name == BINARY { name.to_owned() } else { format!("proconsul-{name}") }
    }

    fn package(folder: &str, depends_on: &str, tests_depend_on: &str) -> Package {
        Package {
            name: full_name(folder.rsplit('/').next().unwrap()),
            dir: workspace_root().join(folder),
            depends_on: depends_on.split_whitespace().map(full_name).collect(),
            tests_depend_on: tests_depend_on.split_whitespace().map(full_name).collect(),
            ..Package::default()
        }
    }

    #[test]
    fn a_change_reaches_its_users_and_the_tests_that_start_the_binary() {
        let members = [
            package("crates/types", "", ""),
            package("crates/raft", "types", ""),
            package("crates/router", "types", ""),
            package("crates/rpc", "router", ""),
            package("crates/mesh", "rpc", ""),
            package("crates/server", "raft router", ""),
            package("crates/config", "server", ""),
            package("crates/internal/agent/xds", "types", ""),
            package("crates/node", "config xds", ""),
            package("crates/proconsul", "node rpc", ""),
            package("tests", "proconsul", ""),
            package("tests/fuzzing", "raft", ""),
            package("tests/tonic", "", "rpc"),
        ];
        for (file, reached, spared) in [
            ("crates/rpc/src/lib.rs", "rpc mesh proconsul tonic tests", "server node router"),
            ("crates/rpc/tests/it/main.rs", "rpc", "mesh proconsul tests"),
            ("crates/internal/agent/xds/src/lib.rs", "xds node mesh tests", "rpc server"),
            ("tests/fuzz/corpus/yamux/found-1", "fuzzing", "rpc raft"),
            ("docs/develop/streams.md", "rpc", "router raft"),
            ("docs/configuration.md", "config", "rpc"),
            ("Cargo.lock", "types rpc raft", ""),
        ] {
            let found = packages(&members, &[file.into()]).unwrap();
            let has = |name: &str| found.contains(&full_name(name));
            assert!(reached.split_whitespace().all(has) && !spared.split_whitespace().any(has), "{file}: {found:?}");
        }
    }
}
