//! The services of `tests/tonic`, generated with tonic's defaults, as a user's build script would.
use std::{fs, path::Path};

use anyhow::Result;
use prost_reflect::prost::Message;

use super::{Files, OUT, compile::proto_files_below};
use crate::interop::servers::workspace_root;

pub(super) const DIR: &str = "tests/tonic";

pub(super) fn make() -> Result<Files> {
    let protos = workspace_root().join(DIR).join("proto");
    let descriptors = protox::compile(proto_files_below(&protos)?, [protos])?;
    let out = Path::new(DIR).join(OUT);
    let mut files = Files::from([(out.join("descriptor.bin"), descriptors.encode_to_vec())]);
    let scratch = tempfile::tempdir()?;
    tonic_prost_build::configure().build_transport(false).out_dir(scratch.path()).compile_fds(descriptors)?;
    for entry in fs::read_dir(scratch.path())? {
        let entry = entry?;
        files.insert(out.join(entry.file_name()), fs::read(entry.path())?);
    }
    Ok(files)
}
