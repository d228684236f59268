//! Reads `.proto` files as protoc does, where protox alone would differ, and finds the fields that comments mark as secret.
mod comments; // the positions of comments
mod json_names; // fields with one name in JSON
mod marks; // `Secret:` comments
mod scopes; // relative names

use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
    fs,
    path::{Path, PathBuf},
    rc::Rc,
};

use anyhow::{Context, Result, anyhow, bail};
use prost_reflect::prost_types::FileDescriptorProto;
use protox::{
    Compiler,
    file::{File, FileResolver, GoogleFileResolver},
};

/// Compiles `files` with their imports and comments. Their names are relative to one of `roots`, of which the first wins.
///
/// # Errors
/// A file that cannot be read or is invalid, with its line.
pub(super) fn compile(roots: &[PathBuf], files: impl IntoIterator<Item = String>) -> Result<Compiler> {
    let mut compiler = Compiler::with_file_resolver(Reader { roots: roots.to_vec(), parsed: RefCell::default() });
    compiler.include_imports(true).include_source_info(true).open_files(files).map_err(|error| located(&error))?;
    Ok(compiler)
}

/// Returns the text of a file by its byte-order mark, or else as UTF-8. Only its comments may have invalid bytes.
pub(super) fn text(name: &str, path: &Path) -> Result<String> {
    let bytes = fs::read(path).with_context(|| format!("{name} cannot be read"))?;
    let (text, _, has_invalid_bytes) = encoding_rs::UTF_8.decode(&bytes);
    let code = comments::blanked(text.as_bytes(), &comments::find(text.as_bytes()));
    let is_damaged = |line: &str| has_invalid_bytes && line.contains(char::REPLACEMENT_CHARACTER);
    if let Some(line) = String::from_utf8_lossy(&code).lines().position(is_damaged) {
        bail!("{name}:{}: this line is not UTF-8: save the file in that encoding", line + 1);
    }
    Ok(text.into_owned())
}

/// Returns the line, counted from 1, of the declaration at a descriptor path.
pub(super) fn line_of(file: &FileDescriptorProto, path: &[i32]) -> i32 {
    let mut places = file.source_code_info.iter().flat_map(|info| &info.location);
    places.find(|place| place.path == path).and_then(|place| place.span.first()).map_or(1, |line| line + 1)
}

/// Only the `Debug` of protox's own errors has the file and the line.
fn located(error: &protox::Error) -> anyhow::Error {
    if error.file().is_some() { anyhow!("{error:?}") } else { anyhow!("{error}") }
}

/// The resolver of [`compile`].
struct Reader {
    roots: Vec<PathBuf>,
    /// Files by name. Each file that imports one needs its declarations again.
    parsed: RefCell<BTreeMap<String, Rc<FileDescriptorProto>>>,
}

impl FileResolver for Reader {
    fn open_file(&self, name: &str) -> Result<File, protox::Error> {
        let file = self.qualified(name).map_err(|error| protox::Error::new(format!("{error:#}")))?;
        file.map(File::from).ok_or_else(|| protox::Error::file_not_found(name))
    }
}

impl Reader {
    /// Returns a file with its relative names resolved against the files that it can see.
    fn qualified(&self, name: &str) -> Result<Option<FileDescriptorProto>> {
        let Some(file) = self.parsed(name)? else { return Ok(None) };
        let mut visible = scopes::Visible::default();
        visible.add(&file);
        let mut imports: Vec<_> = (0..file.dependency.len()).map(|at| (Rc::clone(&file), at)).collect();
        let mut seen = BTreeSet::new();
        while let Some((importer, at)) = imports.pop() {
            let name = &importer.dependency[at];
            if !seen.insert(name.clone()) {
                continue;
            }
            let Some(imported) = self.parsed(name)? else {
                let line = line_of(&importer, &[IMPORTS, i32::try_from(at)?]);
                bail!(
                    "{}:{line}: the import {name} is not found: put it at that path. A file of proto-public cannot import one of proto",
                    importer.name()
                );
            };
            visible.add(&imported);
            for at in &imported.public_dependency {
                imports.push((Rc::clone(&imported), usize::try_from(*at)?));
            }
        }
        let mut file = Rc::unwrap_or_clone(file);
        visible.qualify(&mut file);
        Ok(Some(file))
    }

    fn parsed(&self, name: &str) -> Result<Option<Rc<FileDescriptorProto>>> {
        if let Some(file) = self.parsed.borrow().get(name) {
            return Ok(Some(Rc::clone(file)));
        }
        // A vendored copy of a well-known file may be older than `debug_redact`, or differ from the types of prost-types.
        let file = match GoogleFileResolver::new().open_file(name) {
            Ok(file) => file.into(),
            Err(_) => match self.roots.iter().map(|root| root.join(name)).find(|path| path.is_file()) {
                Some(path) => parse(name, &text(name, &path)?)?,
                None => return Ok(None),
            },
        };
        Ok(Some(Rc::clone(self.parsed.borrow_mut().entry(name.to_owned()).or_insert(Rc::new(file)))))
    }
}

/// Number of the field `dependency` of `FileDescriptorProto`.
const IMPORTS: i32 = 3;

fn parse(name: &str, text: &str) -> Result<FileDescriptorProto> {
    let comments = comments::find(text.as_bytes());
    let code = String::from_utf8(comments::blanked(text.as_bytes(), &comments))?;
    let first = code.lines().zip(1..).find(|(line, _)| !line.trim().is_empty());
    if let Some((_, line)) = first.filter(|(line, _)| line.trim_start().starts_with("edition")) {
        bail!("{name}:{line}: editions are not supported, as prost has none: use `syntax = \"proto3\";` or proto2");
    }
    let mut file = File::from_source(name, text).map_err(|error| located(&error))?.into();
    marks::apply(&mut file, text, &code, &comments)?;
    if file.syntax() != "proto3" {
        file.message_type.iter_mut().for_each(json_names::separate);
    }
    Ok(file)
}
