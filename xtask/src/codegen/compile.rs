//! Compiles `.proto` files to descriptors and Rust.
use std::{collections::BTreeMap, fs, path::Path};

use anyhow::{Context, Result, anyhow};
use prost_reflect::{DescriptorPool, DynamicMessage, FileDescriptor, Value, prost::Message};
use protox::Compiler;
use tonic_prost_build::{Config, FileDescriptorSet};

use super::{Crate, packages::module_of, secrets};

/// Compiled `.proto` files of a crate.
pub(super) struct Compiled {
    /// Encoded descriptor set of these files, those of the crates before, and all imports. Only our own files keep comments.
    pub(super) descriptors: Vec<u8>,
    /// The same descriptors, indexed by name.
    pub(super) pool: DescriptorPool,
    /// Paths of the crate's own files, as in `import` statements.
    pub(super) own: Vec<String>,
    /// The Rust module of each package of the crates before.
    pub(super) external: BTreeMap<String, String>,
    /// Rust source by file name: a file per package, and `modules.rs`, which declares their modules.
    pub(super) rust: BTreeMap<String, String>,
}

impl Compiled {
    /// The crate's own files.
    pub(super) fn own_files(&self) -> impl Iterator<Item = FileDescriptor> {
        self.pool.files().filter(|file| self.own.iter().any(|own| own == file.name()))
    }
}

/// Compiles a crate's files. `before`: the crates that it may use.
pub(super) fn compile(root: &Path, crate_: &Crate, before: &[Crate]) -> Result<Compiled> {
    let own = proto_files_below(&root.join(crate_.dir))?;
    let mut compiler = Compiler::new([crate_].into_iter().chain(before).map(|c| root.join(c.dir)))?;
    // Only the error's `Debug` has the file and the line.
    compiler.include_imports(true).include_source_info(true).open_files(&own).map_err(|error| anyhow!("{error:?}"))?;
    let mut libraries = BTreeMap::new();
    for crate_ in before {
        // All their files are included, so that one set describes everything.
        let files = proto_files_below(&root.join(crate_.dir))?;
        compiler.open_files(&files)?;
        libraries.extend(files.into_iter().map(|file| (file, crate_.name)));
    }
    // Only this form keeps the options that are extensions, such as the rate limit's.
    let descriptors = keep_own_comments(&compiler.encode_file_descriptor_set())?;
    let pool = DescriptorPool::decode(descriptors.as_slice())?;
    let with_module = |file: FileDescriptor| {
        Some((file.package_name().to_owned(), format!("::{}::{}", libraries.get(file.name())?, module_of(&file))))
    };
    let external = pool.files().filter_map(with_module).collect();
    let mut compiled = Compiled { descriptors, pool, own, external, rust: BTreeMap::new() };
    compiled.rust = rust(&compiled, compiler.file_descriptor_set())?;
    Ok(compiled)
}

/// Encoded descriptors of a crate's files and their imports, without comments and source positions.
pub(super) fn bare_descriptors(folder: &Path) -> Result<Vec<u8>> {
    let mut compiler = Compiler::new([folder])?;
    compiler.include_imports(true).open_files(proto_files_below(folder)?)?;
    Ok(compiler.encode_file_descriptor_set())
}

/// Every `.proto` file below a folder, relative to the folder, sorted.
pub(super) fn proto_files_below(root: &Path) -> Result<Vec<String>> {
    let (mut files, mut dirs) = (Vec::new(), vec![root.to_owned()]);
    while let Some(dir) = dirs.pop() {
        for entry in fs::read_dir(&dir).with_context(|| dir.display().to_string())? {
            let path = entry?.path();
            if path.is_dir() {
                dirs.push(path);
            } else if path.extension().is_some_and(|extension| extension == "proto") {
                files.push(with_slashes(path.strip_prefix(root)?));
            }
        }
    }
    files.sort();
    Ok(files)
}

fn with_slashes(path: &Path) -> String {
    path.iter().map(|part| part.to_string_lossy()).collect::<Vec<_>>().join("/")
}

/// Reduces the source info of a descriptor set to the leading comments in our own files.
fn keep_own_comments(set: &[u8]) -> Result<Vec<u8>> {
    let of_sets = DescriptorPool::global()
        .get_message_by_name("google.protobuf.FileDescriptorSet")
        .context("descriptors describe themselves")?;
    let mut set = DynamicMessage::decode(of_sets, set)?;
    let files = set.get_field_by_name_mut("file").and_then(Value::as_list_mut).context("a set has files")?;
    for file in files.iter_mut().filter_map(Value::as_message_mut) {
        let ours =
            file.get_field_by_name("name").is_some_and(|n| n.as_str().is_some_and(|n| !n.starts_with("google/")));
        if !ours {
            file.clear_field_by_name("source_code_info");
            continue;
        }
        let Some(info) = file.get_field_by_name_mut("source_code_info").and_then(Value::as_message_mut) else {
            continue;
        };
        let Some(places) = info.get_field_by_name_mut("location").and_then(Value::as_list_mut) else { continue };
        places.retain(|place| place.as_message().is_some_and(|place| place.has_field_by_name("leading_comments")));
        for place in places.iter_mut().filter_map(Value::as_message_mut) {
            place.clear_field_by_name("leading_detached_comments");
            place.clear_field_by_name("trailing_comments");
        }
    }
    Ok(set.encode_to_vec())
}

/// Generates the messages, clients and servers.
fn rust(compiled: &Compiled, mut set: FileDescriptorSet) -> Result<BTreeMap<String, String>> {
    // Messages of other crates are extern paths, and must be there to be looked at; their services would be generated again.
    for file in set.file.iter_mut().filter(|file| !compiled.own.iter().any(|own| own == file.name())) {
        file.service.clear();
    }
    let dir = tempfile::tempdir()?;
    let mut builder = tonic_prost_build::configure()
        .out_dir(dir.path())
        .include_file("modules.rs")
        .build_transport(false)
        .bytes(".")
        .btree_map(".") // encoding is then the same each time
        .client_mod_attribute(".", "#[cfg(feature = \"client\")]")
        .server_mod_attribute(".", "#[cfg(feature = \"server\")]")
        .skip_debug(secrets::messages(compiled));
    for (package, module) in &compiled.external {
        builder = builder.extern_path(format!(".{package}"), module);
    }
    let mut config = Config::new();
    config.enable_type_names().type_name_domain(["."], "type.googleapis.com");
    builder.compile_fds_with_config(set, config)?;
    let mut files = BTreeMap::new();
    for entry in fs::read_dir(dir.path())? {
        let entry = entry?;
        files.insert(entry.file_name().to_string_lossy().into_owned(), fs::read_to_string(entry.path())?);
    }
    Ok(files)
}
