//! Tests of both protobuf crates, in one program.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a test that fails panics")]
mod call; // clients and servers
mod encodings; // recorded messages
mod events; // events of private topics
mod facts; // descriptors and rows
mod names; // type URLs
mod secrets; // what must not be printed

use std::{fs, path::Path, sync::LazyLock};

use prost_reflect::DescriptorPool;

/// Our descriptors, the public ones among them.
static POOL: LazyLock<DescriptorPool> =
    LazyLock::new(|| DescriptorPool::decode(proconsul_proto::FDS).expect("codegen wrote it"));

/// A file of recorded facts.
fn recorded(name: &str) -> String {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/golden/wire").join(name);
    fs::read_to_string(&file).unwrap_or_else(|error| panic!("{}: {error}", file.display()))
}
