//! A workspace that has only the two protobuf crates, with a set of `.proto` files in place of Consul's.
use std::{collections::BTreeMap, fs, path::Path};

use anyhow::{Context, Result};

use crate::{
    codegen::{CRATES, Files},
    interop::servers::workspace_root,
};

/// The text of `.proto` files, by their paths in the workspace.
pub(in crate::codegen) type Set = BTreeMap<String, String>;

/// The import that [`READ`] needs.
pub(in crate::codegen) const IMPORT_LIMITS: &str = "import \"annotations/ratelimit/ratelimit.proto\";";

/// The body of a method, with its class for the rate limiter.
pub(in crate::codegen) const READ: &str =
    "{ option (.hashicorp.consul.internal.ratelimit.spec) = {operation_type: OPERATION_TYPE_READ}; }";

const LIMITS: &str = "proto-public/annotations/ratelimit/ratelimit.proto";

/// The part of the real `lib.rs` that does not need Consul's files.
const LIB: &str = "mod generated;
mod hidden;
pub mod methods;
pub use generated::_packages::*;
use hidden::Hidden;
pub use {bytes, prost, prost_types, tonic};
";

/// Writes the workspace, in which each method has a row in `DUTIES`, and returns its files.
pub(in crate::codegen) fn create(root: &Path, set: &Set) -> Result<Files> {
    let real = |path: &str| fs::read_to_string(workspace_root().join(path)).with_context(|| path.to_owned());
    let mut files = set.clone();
    files.insert(LIMITS.to_owned(), real(LIMITS)?);
    for dir in CRATES.iter().map(|crate_| crate_.dir) {
        for path in [format!("{dir}/src/generated.rs"), format!("{dir}/src/hidden.rs")] {
            files.insert(path.clone(), real(&path)?);
        }
        let own = set.iter().filter(|(path, _)| Path::new(path).starts_with(dir));
        let table = "const DUTIES: &[GrpcDuty] = &[\n";
        let rows: String = own.map(|(_, text)| duties(text)).collect();
        let methods = format!("{dir}/src/methods.rs");
        files.insert(methods.clone(), real(&methods)?.replace(table, &format!("{table}{rows}")));
        files.insert(format!("{dir}/src/lib.rs"), LIB.to_owned());
    }
    files.iter().try_for_each(|(path, text)| write(&root.join(path), text))?;
    Ok(files.into_iter().map(|(path, text)| (path.into(), text.into_bytes())).collect())
}

/// Returns a row for each method of a file in which `package`, `service` and `rpc` each begin a line.
fn duties(text: &str) -> String {
    let (mut package, mut service, mut rows) = (String::new(), "", String::new());
    for line in text.lines() {
        let mut words = line.split([' ', ';', '(']).filter(|word| !word.is_empty());
        match (words.next(), words.next()) {
            (Some("package"), Some(name)) => package = format!("{name}."),
            (Some("service"), Some(name)) => service = name,
            (Some("rpc"), Some(name)) => {
                rows += &format!("    GrpcDuty::new(\"{package}{service}.{name}\", &[Internal]).acl(&[]),\n");
            }
            _ => {}
        }
    }
    rows
}

/// Writes a file, and creates its folder.
pub(in crate::codegen) fn write(path: &Path, text: &str) -> Result<()> {
    fs::create_dir_all(path.parent().context("a file is in a folder")?)?;
    fs::write(path, text).with_context(|| path.display().to_string())
}
