//! Compiles `.proto` files to descriptors and Rust.
use std::{collections::BTreeMap, fs, path::Path};

use anyhow::{Context, Result, bail};
use prost_reflect::{
    DescriptorPool, DynamicMessage, FileDescriptor, Value,
    prost::Message,
    prost_types::{DescriptorProto, field_descriptor_proto::Type},
};
use tonic_prost_build::{Config, FileDescriptorSet};

use super::{Crate, docs, names, packages, refusals, secrets, source};

/// The files that `codegen` writes beside the packages' files, without `.rs`.
const OWN_FILES: [&str; 4] = ["methods", "modules", "packages", "secrets"];

/// The Rust module that has the types of each `.proto` file, by the file's name.
pub(super) type Modules = BTreeMap<String, String>;

/// Compiled `.proto` files of a crate.
pub(super) struct Compiled {
    /// Encoded descriptor set of these files, the earlier crates' files and all imports, with the leading comments.
    pub(super) descriptors: Vec<u8>,
    /// The same descriptors, indexed by name, and with all source positions.
    pool: DescriptorPool,
    /// Paths of the crate's own files, as in `import` statements.
    own: Vec<String>,
    /// The modules of the crate's own files, below its root.
    pub(super) modules: Modules,
    /// The modules of the crates before, as absolute paths.
    external: Modules,
    /// Rust source by file name: a file per package, `modules.rs`, which declares their modules, and `packages.rs`.
    pub(super) rust: BTreeMap<String, String>,
}

impl Compiled {
    /// The crate's own files.
    pub(super) fn own_files(&self) -> impl Iterator<Item = FileDescriptor> {
        self.pool.files().filter(|file| self.is_own(file.name()))
    }

    fn is_own(&self, file: &str) -> bool {
        self.own.iter().any(|own| own == file)
    }

    /// Returns the Rust path of a message or an enum of `file`, as this crate names it.
    pub(super) fn type_path(&self, file: &FileDescriptor, full_name: &str) -> String {
        let (module, package) = match self.modules.get(file.name()) {
            _ if names::is_well_known(file.package_name()) => ("::prost_types".to_owned(), names::WELL_KNOWN),
            Some(own) => (format!("crate::{own}"), file.package_name()),
            None => (self.external[file.name()].clone(), file.package_name()),
        };
        format!("{module}::{}", names::type_path(full_name[package.len()..].trim_start_matches('.')))
    }
}

/// Compiles a crate's files. `before`: the crates that it may use, whose modules are `external`.
pub(super) fn compile(root: &Path, crate_: &Crate, before: &[Crate], external: &Modules) -> Result<Compiled> {
    let dirs: Vec<_> = [crate_].into_iter().chain(before).map(|it| root.join(it.dir)).collect();
    let own = proto_files_below(&dirs[0])?;
    // The files of the crates before are all included, so that one set describes everything.
    let mut files = own.clone();
    for earlier in before {
        files.extend(proto_files_below(&root.join(earlier.dir))?);
        if let Some(file) = own.iter().find(|file| external.contains_key(*file)) {
            bail!("{file}:1: {} has a file with this path too, so an import would be ambiguous: move one", earlier.dir);
        }
    }
    let compiler = source::compile(&dirs, files)?;
    let pool = compiler.descriptor_pool();
    let own_files: Vec<_> = pool.files().filter(|file| own.iter().any(|own| own == file.name())).collect();
    refusals::check(&own_files)?;
    let layout = packages::lay_out(&dirs[0], &own_files)?;
    // Only this form keeps the options that are extensions, such as the rate limit's.
    let descriptors = keep_leading_comments(&compiler.encode_file_descriptor_set())?;
    let (modules, external) = (layout.modules, external.clone());
    let mut compiled = Compiled { descriptors, pool, own, modules, external, rust: BTreeMap::new() };
    compiled.rust = rust(&compiled, compiler.file_descriptor_set())?;
    compiled.rust.insert("packages.rs".to_owned(), layout.rust);
    Ok(compiled)
}

/// Encoded descriptors of a crate's files and their imports, without comments and source positions.
pub(super) fn bare_descriptors(folder: &Path) -> Result<Vec<u8>> {
    let mut compiler = source::compile(&[folder.to_owned()], proto_files_below(folder)?)?;
    Ok(compiler.include_source_info(false).encode_file_descriptor_set())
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

/// Reduces the source info of a descriptor set to the leading comments.
fn keep_leading_comments(set: &[u8]) -> Result<Vec<u8>> {
    let of_sets = DescriptorPool::global()
        .get_message_by_name("google.protobuf.FileDescriptorSet")
        .context("descriptors describe themselves")?;
    let mut set = DynamicMessage::decode(of_sets, set)?;
    let files = set.get_field_by_name_mut("file").and_then(Value::as_list_mut).context("a set has files")?;
    for file in files.iter_mut().filter_map(Value::as_message_mut) {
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
    for file in &mut set.file {
        // Messages of other crates are extern paths, and must be there to be looked at; their services would be generated again.
        if !compiled.is_own(file.name()) {
            file.service.clear();
        }
        docs::prepare(file);
        let is_proto3 = file.syntax() == "proto3";
        file.message_type.iter_mut().for_each(|message| spell_out_fields(message, is_proto3));
    }
    let dir = tempfile::tempdir()?;
    let builder = tonic_prost_build::configure()
        .out_dir(dir.path())
        .include_file(INDEX)
        .build_transport(false)
        .bytes(".")
        .btree_map(".") // encoding is then the same each time
        .client_mod_attribute(".", "#[cfg(feature = \"client\")]")
        .server_mod_attribute(".", "#[cfg(feature = \"server\")]");
    builder.compile_fds_with_config(set, prost_config(compiled))?;
    read_output(dir.path())
}

fn prost_config(compiled: &Compiled) -> Config {
    let mut config = Config::new();
    config.enable_type_names().type_name_domain(["."], "type.googleapis.com");
    let with_secrets = secrets::messages(compiled);
    config.skip_debug(with_secrets.iter().map(|message| format!(".{}", message.full_name())));
    // prost also drops `Debug` from the enums within those messages.
    for enumeration in with_secrets.iter().flat_map(|message| message.child_enums()) {
        config.enum_attribute(format!(".{}", enumeration.full_name()), "#[derive(Debug)]");
    }
    // Each type has its own extern path. The path of a package would also cover this crate's packages below it.
    let messages = compiled.pool.all_messages().map(|it| (it.parent_file(), it.full_name().to_owned()));
    let enums = compiled.pool.all_enums().map(|it| (it.parent_file(), it.full_name().to_owned()));
    for (file, name) in messages.chain(enums) {
        if !compiled.is_own(file.name()) && !names::is_well_known(file.package_name()) {
            config.extern_path(format!(".{name}"), compiled.type_path(&file, &name));
        }
    }
    config
}

/// Makes explicit what prost would get wrong about a message's fields.
fn spell_out_fields(message: &mut DescriptorProto, is_proto3: bool) {
    for field in &mut message.field {
        // prost takes a field with any option, such as `debug_redact`, for unpacked.
        if let Some(options) = &mut field.options {
            options.packed.get_or_insert(is_proto3);
        }
        // protoc rounds a default that is too large for a `float` to infinity, and protox does not.
        let rounded = field.default_value().parse::<f32>().ok().filter(|value| value.is_infinite());
        if let Some(infinity) = rounded.filter(|_| field.r#type() == Type::Float) {
            field.default_value = Some(infinity.to_string());
        }
    }
    message.nested_type.iter_mut().for_each(|nested| spell_out_fields(nested, is_proto3));
}

/// The name under which prost writes `modules.rs`. No package's file has a hyphen.
const INDEX: &str = "all-modules.rs";

/// Reads what prost has written. A package that is named like one of [`OWN_FILES`] gets another file name.
fn read_output(dir: &Path) -> Result<BTreeMap<String, String>> {
    let mut files = BTreeMap::new();
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        files.insert(entry.file_name().to_string_lossy().into_owned(), fs::read_to_string(entry.path())?);
    }
    let mut index = files.remove(INDEX).context("prost has written no list of modules")?;
    for stem in OWN_FILES {
        let (taken, free) = (format!("{stem}.rs"), format!("{stem}-package.rs"));
        if let Some(text) = files.remove(&taken) {
            index = index.replace(&format!("{taken:?}"), &format!("{free:?}"));
            files.insert(free, text);
        }
    }
    files.insert("modules.rs".to_owned(), index);
    Ok(files)
}
