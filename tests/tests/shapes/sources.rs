//! Finds exhaustive public types in the sources of the libraries.
//!
//! It reads lines, which is fast and also sees types inside macro calls. It relies on rustfmt's layout, and on the lint
//! `unreachable_pub`, by which `pub` means exported. The protobuf crates and Envoy's messages are left out: prost generates their types.
use std::{
    fs,
    path::{Path, PathBuf},
};

/// Folders of `crates` that no program depends on.
const INTERNAL: [&str; 3] = ["fuzzing", "proconsul", "testkit"];

/// A public struct whose fields are all public, or a public enum, that is neither `#[non_exhaustive]` nor `#[doc(hidden)]`.
pub(crate) struct ExhaustiveType {
    /// Name of the crate, as paths spell it.
    pub(crate) library: String,
    pub(crate) name: String,
    /// File and line.
    pub(crate) place: String,
}

pub(crate) fn workspace() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("this crate is in the workspace")
}

pub(crate) fn exhaustive_types() -> Vec<ExhaustiveType> {
    let mut found = Vec::new();
    for folder in entries(&workspace().join("crates")) {
        let name = folder.file_name().unwrap().to_string_lossy();
        if INTERNAL.contains(&&*name) || !folder.is_dir() {
            continue;
        }
        let library = format!("proconsul_{}", name.replace('-', "_"));
        let mut files = rust_files(&folder.join("src"));
        files.retain(|(file, _)| !file.starts_with(workspace().join("crates/envoy/src/generated")));
        if files.iter().any(|(file, text)| file.ends_with("src/lib.rs") && text.contains("\n#![doc(hidden)]\n")) {
            continue;
        }
        let hidden: Vec<&str> = files.iter().flat_map(|(_, text)| hidden_names(text)).collect();
        for (file, text) in &files {
            let mut modules = file.strip_prefix(folder.join("src")).unwrap().iter().map(Path::new);
            if modules.any(|part| hidden.contains(&&*part.file_stem().unwrap().to_string_lossy())) {
                continue;
            }
            for (line, name) in exhaustive_in(text).into_iter().filter(|(_, name)| !hidden.contains(name)) {
                let place = format!("{}:{line}", file.strip_prefix(workspace()).unwrap().display());
                found.push(ExhaustiveType { library: library.clone(), name: name.to_owned(), place });
            }
        }
    }
    found
}

fn entries(folder: &Path) -> Vec<PathBuf> {
    let mut paths: Vec<_> = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()).collect();
    paths.sort();
    paths
}

/// Returns the path and text of each Rust file below `path`.
fn rust_files(path: &Path) -> Vec<(PathBuf, String)> {
    if path.is_dir() {
        return entries(path).iter().flat_map(|entry| rust_files(entry)).collect();
    }
    let is_rust = path.extension().is_some_and(|extension| extension == "rs");
    is_rust.then(|| (path.to_owned(), fs::read_to_string(path).unwrap())).into_iter().collect()
}

fn is_separator(c: char) -> bool {
    !c.is_alphanumeric() && c != '_'
}

/// Returns the modules and types that `#[doc(hidden)] pub mod` and `#[doc(hidden)] pub use` export.
fn hidden_names(text: &str) -> Vec<&str> {
    let mut names = Vec::new();
    for rest in text.split("#[doc(hidden)]").skip(1).map(str::trim_start) {
        let is_inline_module =
            rest.starts_with("pub mod ") && rest.lines().next().is_some_and(|head| head.ends_with('{'));
        let item = rest.split(if is_inline_module { "\n}" } else { ";" }).next().unwrap_or_default();
        names.extend(item.strip_prefix("pub mod ").and_then(|rest| rest.split(is_separator).next()));
        if is_inline_module || item.starts_with("pub use ") {
            let imports = item.split("pub use ").skip(1).filter_map(|paths| paths.split(';').next());
            names.extend(
                imports.flat_map(|paths| paths.split(is_separator)).filter(|word| word.starts_with(char::is_uppercase)),
            );
        }
    }
    names
}

/// Returns the line number and the name of each exhaustive type of a file. Marker types, which have no members, do not count.
fn exhaustive_in(text: &str) -> Vec<(usize, &str)> {
    let lines: Vec<&str> = text.lines().collect();
    let mut found = Vec::new();
    for (index, line) in lines.iter().enumerate() {
        let code = line.trim_start();
        let Some(rest) = code.strip_prefix("pub struct ").or_else(|| code.strip_prefix("pub enum ")) else { continue };
        // A name that begins with `$` is a macro's parameter.
        let Some(name) = rest.split(is_separator).next().filter(|name| !name.is_empty()) else { continue };
        let above = lines[..index].iter().rev().map(|line| line.trim());
        let mut attributes =
            above.take_while(|line| !line.is_empty() && (line.starts_with("//") || !line.ends_with(['}', ';', '{'])));
        if attributes.any(|line| line == "#[non_exhaustive]" || line == "#[doc(hidden)]") {
            continue;
        }
        let members = members(&lines[index..]);
        if !members.is_empty()
            && (code.starts_with("pub enum ") || members.iter().all(|field| field.starts_with("pub ")))
        {
            found.push((index + 1, name));
        }
    }
    found
}

/// Returns the beginning of each field or variant of the definition with which `lines` start.
fn members<'t>(lines: &[&'t str]) -> Vec<&'t str> {
    let head = lines[0].split(" //").next().unwrap_or_default().trim_end();
    if head.ends_with([';', '}']) {
        let mut depth = 0;
        let inside =
            head.split_once(['(', '{']).map_or("", |(_, inside)| inside.trim_end_matches([';', ')', '}', ' ']));
        let fields = inside.split(|c| {
            depth += i32::from("<([".contains(c)) - i32::from(">)]".contains(c));
            c == ',' && depth == 0
        });
        return fields.map(str::trim).filter(|field| !field.is_empty()).collect();
    }
    let indent = &head[..head.len() - head.trim_start().len()];
    let body = lines[1..].iter().map(|line| line.strip_prefix(indent).unwrap_or(line));
    let body = body.take_while(|line| !line.starts_with(['}', ')'])).filter_map(|line| line.strip_prefix("    "));
    body.filter(|line| line.starts_with(|c| !is_separator(c))).collect()
}

#[test]
fn only_types_that_cannot_grow_are_found() {
    for (source, is_found) in [
        ("pub struct A {\n    /// Doc.\n    pub a: u8,\n\n    pub b: Vec<\n        u8,\n    >,\n}", true),
        ("m! {\n    #[derive(Debug)]\n    pub enum A {\n        B,\n    }\n}", true),
        ("pub struct A<T>(pub Map<T, u8>, pub u8);", true),
        ("#[non_exhaustive]\npub struct B;\npub enum A {\n    B,\n}", true),
        ("pub struct A {\n    pub a: u8,\n    pub(crate) b: u8,\n}", false),
        ("pub struct A(pub u8, u8);", false),
        ("pub struct A;", false),
        ("#[non_exhaustive]\n#[derive(\n    Debug,\n)]\npub enum A {\n    B,\n}", false),
        ("#[doc(hidden)]\npub enum A {\n    B,\n}", false),
        ("pub(crate) enum A {\n    B,\n}", false),
    ] {
        let names: Vec<_> = exhaustive_in(source).into_iter().map(|(_, name)| name).collect();
        assert_eq!(names, if is_found { vec!["A"] } else { vec![] }, "{source}");
    }
    assert_eq!(hidden_names("#[doc(hidden)]\npub mod a;\npub mod b;\n#[doc(hidden)]\npub use c::{D, e};"), ["a", "D"]);
    assert_eq!(hidden_names("#[doc(hidden)]\npub mod a {\n    pub use b::C;\n}\npub use d::E;"), ["a", "C"]);
}
