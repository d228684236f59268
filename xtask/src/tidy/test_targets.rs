//! Test targets: a crate links one binary of integration tests, and no test is left out of the build.
use std::path::Path;

use anyhow::{Context, Result};

use super::{Checkout, Complaints, files};
use crate::{
    interop::servers::workspace_root,
    metadata::{Package, Target},
};

/// Integration tests that have a binary of their own beside their crate's: package, target.
const APART: &[(&str, &str)] = &[
    ("proconsul", "golden"),         // compares response times, so no other test may load the machine
    ("proconsul", "web"),            // needs a browser
    ("proconsul-gossip", "interop"), // needs Go peers; `cargo xtask interop` builds and runs it alone
    ("proconsul-raft", "simulation"), // sets the panic hook and the global tracing subscriber
    ("proconsul-rpc", "allocations"), // counts the allocations of its process
    ("proconsul-rpc", "large_messages"), // counts the allocations of its process
    ("proconsul-rpc", "traces"),     // installs the tracer of its process
    ("proconsul-tests", "grpc_bad_input"), // measures the memory of its process
    ("proconsul-tests", "interop"),  // needs Go peers
    ("proconsul-tests", "memory"),   // measures the memory of its process
    ("proconsul-tests", "tls_strain"), // raises the limit of descriptors, and measures memory
    ("proconsul-tests", "vanishing"), // measures the memory of its process
];

/// Folder of a crate's integration tests. Cargo compiles only the files in it that are declared as modules.
const MERGED: &str = "/tests/it/";

pub(super) fn check(checkout: &Checkout) -> Result<Complaints> {
    let mut complaints: Complaints = checkout.members.iter().filter_map(extra_binaries).collect();
    let sources = || checkout.files.iter().filter(|file| file.ends_with(".rs"));
    let text = |file: &str| files::text(file)?.with_context(|| format!("{file} is not text"));

    for file in sources().filter(|file| file.contains(MERGED)) {
        let Some((name, parents)) = declaration(file) else { continue };
        let parent = parents.iter().find(|parent| checkout.files.contains(parent));
        if !parent.map(|parent| text(parent)).transpose()?.is_some_and(|text| declares(&text, name)) {
            complaints.push(format!("{file} is never compiled: add `mod {name};` to its parent module"));
        }
    }
    for target in checkout.members.iter().flat_map(|package| &package.targets) {
        let is_library = matches!(target.kind.as_str(), "lib" | "proc-macro");
        let (no_tests, no_doctests) = (!target.test && target.kind != "bench", is_library && !target.doctest);
        if !no_tests && !no_doctests {
            continue;
        }
        for file in sources().filter(|file| is_source_of(target, &workspace_root().join(file))) {
            let text = text(file)?;
            if no_tests && has_test(&text) {
                complaints.push(format!("{file} has a test that never runs: set `test = true` for {}", target.name));
            }
            if no_doctests && may_have_doctest(&text) {
                complaints.push(format!("{file} has an example that never runs: remove `doctest = false`"));
            }
        }
    }
    Ok(complaints)
}

/// Complains about a package with several binaries of integration tests, as each takes seconds to link and up to 200 MB of disk.
fn extra_binaries(package: &Package) -> Option<String> {
    let tests = package.targets.iter().filter(|target| target.kind == "test").map(|target| target.name.as_str());
    let names: Vec<_> = tests.filter(|name| !APART.contains(&(package.name.as_str(), name))).collect();
    (names.len() > 1).then(|| {
        format!(
            "{} has the test binaries {names:?}: make them modules of tests/it/main.rs or, if one needs a process of its \
             own, add it to APART in xtask/src/tidy/test_targets.rs",
            package.name
        )
    })
}

/// Returns the name of the module in `file`, and the files that may declare it. `None` for the root of a binary.
fn declaration(file: &str) -> Option<(&str, [String; 3])> {
    let module = file.strip_suffix("/mod.rs").or_else(|| file.strip_suffix(".rs"))?;
    let (dir, name) = module.rsplit_once('/').filter(|(_, name)| *name != "main")?;
    Some((name, [format!("{dir}/main.rs"), format!("{dir}/mod.rs"), format!("{dir}.rs")]))
}

fn declares(parent: &str, name: &str) -> bool {
    let declaration = format!("mod {name};");
    parent.lines().filter_map(|line| line.split("//").next()).any(|code| code.trim_end().ends_with(&declaration))
}

/// True if `file` is the target's root, or lies beside a root that has a folder to itself. The files beside both a `main.rs` and a `lib.rs`
/// are the library's.
fn is_source_of(target: &Target, file: &Path) -> bool {
    let has_folder = target.root.ends_with("lib.rs")
        || target.root.ends_with("main.rs") && !target.root.with_file_name("lib.rs").exists();
    file == target.root || has_folder && target.root.parent().is_some_and(|dir| file.starts_with(dir))
}

fn has_test(text: &str) -> bool {
    text.lines().map(str::trim_start).any(|line| line.starts_with("#[test]") || line.starts_with("#[tokio::test"))
}

/// True for a code block in a doc comment, and for documentation from a file, which is not read.
fn may_have_doctest(text: &str) -> bool {
    let is_fence = |line: &str| (line.starts_with("///") || line.starts_with("//!")) && line.contains("```");
    text.contains("doc = include_str!") || text.lines().map(str::trim_start).any(is_fence)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_second_binary_needs_a_reason() {
        let complains = |names: &[&str]| {
            let test = |name: &&str| Target { name: (*name).to_owned(), kind: "test".into(), ..Target::default() };
            let targets = names.iter().map(test).collect();
            extra_binaries(&Package { name: "proconsul-raft".into(), targets, ..Package::default() }).is_some()
        };
        assert!(!complains(&["it"]) && !complains(&["it", "simulation"]));
        assert!(complains(&["it", "new"]) && complains(&["it", "golden"]));
    }

    #[test]
    fn a_module_must_be_declared_by_its_parent() {
        let (name, parents) = declaration("a/tests/it/b/mod.rs").unwrap();
        assert_eq!((name, parents[0].as_str()), ("b", "a/tests/it/main.rs"));
        let (name, parents) = declaration("a/tests/it/b/c.rs").unwrap();
        assert_eq!((name, parents[2].as_str()), ("c", "a/tests/it/b.rs"));
        assert!(declaration("a/tests/it/main.rs").is_none());
        assert!(declares("mod b; // why\n", "b") && declares("pub(crate) mod b;\n", "b"));
        assert!(!declares("// mod b;\n", "b") && !declares("mod ab;\n", "b"));
    }

    #[test]
    fn tests_and_examples_are_found_in_the_sources_of_a_target() {
        assert!(has_test("mod tests {\n    #[test]\n") && has_test("#[tokio::test(start_paused = true)]\n"));
        assert!(!has_test("#[cfg(test)]\n"));
        assert!(may_have_doctest("    /// ```\n") && !may_have_doctest("/// `a`\n"));
        let rooted = |root: &str| Target { root: root.into(), ..Target::default() };
        assert!(is_source_of(&rooted("a/src/lib.rs"), Path::new("a/src/b/c.rs")));
        assert!(!is_source_of(&rooted("a/examples/b.rs"), Path::new("a/examples/c.rs")));
        let binary = Target { root: workspace_root().join("crates/proconsul/src/main.rs"), ..Target::default() };
        assert!(is_source_of(&binary, &binary.root) && !is_source_of(&binary, &binary.root.with_file_name("cli.rs")));
    }
}
