//! Finds the programs of a commit's manual: the README, `docs/` without the decisions, and the READMEs, doc comments and examples of
//! the supported crates.
use std::{collections::BTreeMap, path::Path};

use anyhow::{Context, Result, ensure};

use super::record::{Kind, Program};
use crate::{metadata::Package, run::command, tutorial};

/// Pages whose Rust is an excerpt, each with the example that has the whole program.
const EXCERPTS: [(&str, &str); 3] = [
    ("docs/develop/from-tonic.md", "tests/tonic/examples/from_tonic.rs"),
    ("docs/develop/metrics.md", "tests/tonic/examples/prometheus.rs"),
    ("docs/develop/replicated.md", "tests/queue/src/main.rs"),
];

/// Examples that start their own servers and end by themselves. The others are only compiled.
const SELF_CONTAINED: [&str; 8] =
    ["balancer", "failover", "from_tonic", "hello", "jobs", "own_rpc_system", "plugin", "whole_server"];

/// Examples that are tools of the project's own tests, and no part of the manual.
const TEST_TOOLS: [&str; 2] = ["bad_input", "wire_samples"];

/// Returns the programs of the commit. `members` say which crates are supported, and which features they have.
///
/// # Errors
/// The commit is not in this clone, or its tutorial cannot be followed.
pub(super) fn programs(commit: &str, members: &[Package]) -> Result<Vec<Program>> {
    let read = |file: &str| git(&["show", &format!("{commit}:{file}")]);
    let supported = Vec::from_iter(members.iter().filter(|package| package.is_supported()));
    let (mut programs, mut manual) = (Vec::new(), String::new());
    for file in git(&["ls-tree", "-r", "--name-only", commit])?.lines() {
        let in_crate =
            supported.iter().find_map(|package| Path::new(file).strip_prefix(&package.folder).ok()?.to_str());
        let is_guide = file.starts_with("docs/") && file.ends_with(".md") && !file.starts_with("docs/decisions/");
        if is_guide || in_crate.unwrap_or(file) == "README.md" {
            let page = read(file)?;
            match EXCERPTS.iter().find(|(name, _)| *name == file) {
                Some((_, whole)) => programs.extend(example(whole, &read)?),
                None if file == tutorial::PAGE => programs.extend(tutorial_programs(&page)?),
                None => programs.extend(doctests(file, &page)),
            }
            manual += &page;
        } else if in_crate.is_some_and(|path| path.starts_with("src/") && path.ends_with(".rs")) {
            programs.extend(doctests(file, &doc_comments(&read(file)?)));
        } else if in_crate.is_some_and(|path| path.starts_with("examples/")) {
            programs.extend(example(file, &read)?);
        }
    }
    for package in supported {
        let is_shown =
            |feature: &&String| ['`', '"'].iter().any(|quote| manual.contains(&format!("{quote}{feature}{quote}")));
        let features =
            String::from_iter(package.features.iter().filter(is_shown).map(|feature| format!("{feature}\n")));
        programs.push(Program::new(format!("{}/Cargo.toml", package.folder.display()), Kind::Features, features));
    }
    Ok(programs)
}

fn git(args: &[&str]) -> Result<String> {
    let output = command("git", args).output().context("running git")?;
    ensure!(output.status.success(), "git {}: {}", args.join(" "), String::from_utf8_lossy(&output.stderr).trim());
    Ok(String::from_utf8(output.stdout)?)
}

/// Returns the text of the doc comments. Other lines become empty, so that the line numbers stay.
fn doc_comments(source: &str) -> String {
    let comments =
        source.lines().map(str::trim_start).map(|line| line.strip_prefix("///").or(line.strip_prefix("//!")));
    let texts = comments.map(Option::unwrap_or_default).map(|text| text.strip_prefix(' ').unwrap_or(text));
    Vec::from_iter(texts).join("\n")
}

/// Returns each code block of a page: the line of its fence, the text behind the fence, and its code.
fn blocks(page: &str) -> Vec<(usize, &str, String)> {
    let (mut lines, mut found) = (page.lines().zip(1..), Vec::new());
    while let Some((info, at)) = lines.find_map(|(line, at)| Some((line.trim_start().strip_prefix("```")?, at))) {
        let code = lines.by_ref().take_while(|(line, _)| line.trim() != "```").map(|(line, _)| format!("{line}\n"));
        found.push((at, info, code.collect()));
    }
    found
}

/// Returns the blocks that rustdoc would compile. A page of `docs/` must call them `rust`.
fn doctests(file: &str, page: &str) -> Vec<Program> {
    let program = |(at, info, code): (usize, &str, String)| {
        let kind = match info {
            "" if file.starts_with("docs/") || file == "README.md" => return None,
            "" | "rust" => Kind::Run,
            _ if info.contains("no_run") || info.contains("should_panic") => Kind::Compile,
            _ => return None,
        };
        Some(Program::new(format!("{file}:{at}"), kind, with_main(&code)))
    };
    blocks(page).into_iter().filter_map(program).collect()
}

/// Completes a block as rustdoc does: it shows the hidden lines, and adds `main` where that is missing.
fn with_main(code: &str) -> String {
    let shown = code.lines().map(|line| match line.trim_start() {
        "#" => "",
        text => text.strip_prefix("# ").unwrap_or(line),
    });
    let code = Vec::from_iter(shown).join("\n");
    if code.contains("fn main(") {
        return code + "\n";
    }
    let output = if code.trim_end().ends_with("(())") { " -> Result<(), impl std::fmt::Debug>" } else { "" };
    format!("fn main(){output} {{\n{code}\n}}\n")
}

/// Returns the example whose root is `file`, with its modules in place. `None`: the file is a module, or no part of the manual.
fn example(file: &str, read: &dyn Fn(&str) -> Result<String>) -> Result<Option<Program>> {
    // The program of a guide may be a package of its own in `tests`.
    let path = file.split_once("/examples/").map(|(_, path)| path).or(file.strip_prefix("tests/")).unwrap_or(file);
    let name = ["/src/main.rs", "/main.rs", ".rs"].into_iter().find_map(|suffix| path.strip_suffix(suffix));
    let Some(name) = name.filter(|name| !name.contains('/') && !TEST_TOOLS.contains(name)) else { return Ok(None) };
    let mut text = String::new();
    for line in read(file)?.lines() {
        // `mod tests` is never loaded, as the program is not compiled as a test.
        match line.strip_prefix("mod ").and_then(|rest| rest.split_once(';')).filter(|(module, _)| *module != "tests") {
            Some((module, _)) => {
                let folder = file.rsplit_once('/').map_or("", |(folder, _)| folder);
                text += &format!("mod {module} {{\n{}}}\n", read(&format!("{folder}/{module}.rs"))?);
            }
            None => text += &format!("{line}\n"),
        }
    }
    Ok(Some(Program::new(file, if SELF_CONTAINED.contains(&name) { Kind::Run } else { Kind::Compile }, text)))
}

/// Returns the tutorial's binaries, each as it is after every block that changes it. The library `shop` becomes their module.
fn tutorial_programs(page: &str) -> Result<Vec<Program>> {
    let (mut files, mut programs) = (BTreeMap::<String, String>::new(), Vec::new());
    for (at, language, code) in blocks(page).into_iter().filter(|(_, language, _)| matches!(*language, "rust" | "diff"))
    {
        let name = tutorial::file_of(&code)?.to_owned();
        let text = files.entry(name.clone()).or_default();
        *text = if language == "diff" { tutorial::apply(&code, text)? } else { code };
        if name.starts_with("src/bin/") {
            let library = files.get("src/lib.rs").context("the tutorial has no library")?;
            let text = format!("{}\nmod shop {{\n{library}}}\n", files[&name]);
            programs.push(Program::new(format!("{}:{at}", tutorial::PAGE), Kind::Compile, text));
        }
    }
    Ok(programs)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn doc_comments_give_whole_programs_that_are_named_by_their_line() {
        let source = "//! ```text\n//! words\n//! ```\n\n    /// ```\n    /// f()?;\n    /// # Ok::<(), E>(())\n    /// ```\nfn f() {}\n\
                      /// ```no_run\n/// # fn main() {\n/// #[derive(Clone)]\n/// # }\n/// ```\n";
        let wrapped = "fn main() -> Result<(), impl std::fmt::Debug> {\nf()?;\nOk::<(), E>(())\n}\n";
        assert_eq!(
            doctests("a.rs", &doc_comments(source)),
            [
                Program::new("a.rs:5", Kind::Run, wrapped),
                Program::new("a.rs:10", Kind::Compile, "fn main() {\n#[derive(Clone)]\n}\n")
            ]
        );
    }

    #[test]
    fn an_example_is_one_program_with_its_modules() {
        let read = |file: &str| Ok(if file == "a/examples/b/c.rs" { "fn c() {}\n" } else { "mod c; // why\n" }.into());
        let found = |file| example(file, &read).unwrap().map(|program| program.text);
        assert_eq!(found("a/examples/b/main.rs").unwrap(), "mod c {\nfn c() {}\n}\n");
        assert_eq!(found("a/examples/b/c.rs"), None);
    }
}
