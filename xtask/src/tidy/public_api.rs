//! A supported crate's API names only supported crates and the foreign crates that are listed here.
use std::path::Path;

use anyhow::Result;

use super::{Checkout, Complaints};
use crate::{
    interop::servers::workspace_root,
    signatures::{Mention, unsupported_mentions},
};

/// Foreign crates that a signature may name. Moving to a new major version of one of them breaks programs.
const FOREIGN: &[&str] = &[
    "axum",
    "bytes",
    "futures_core",
    "futures_util",
    "http",
    "http_body",
    "proc_macro",
    "prost",
    "prost_types",
    "rustls",
    "rustls_pki_types",
    "serde",
    "serde_json",
    "std",
    "tokio",
    "tokio_rustls",
    "tonic",
    "tonic_health",
    "tower_layer",
    "tower_service",
    "tracing",
    // Its derive implements the standard library's `Error`.
    "thiserror",
];

/// Further foreign crates, each with the one released item that may name it.
const EXCEPTIONS: &[(&str, &str)] = &[
    ("clap", "proconsul_config::Format"),
    ("fastrand", "proconsul_router::rebalance_delay"),
    ("governor", "proconsul_layers::RequestLimits"),
    ("hyper", "proconsul_grpc_server::End"),
    ("metrics", "proconsul_telemetry::MemoryRecorder"),
    ("opentelemetry_otlp", "proconsul_otlp::Error"),
    ("tonic_reflection", "proconsul_server::StartError"),
    // It is the connection of a connector for hyper.
    ("hyper", "proconsul_mesh::MeshStream"),
    ("hyper_util", "proconsul_mesh::MeshStream"),
];

pub(super) fn check(_: &Checkout) -> Result<Complaints> {
    complain(&workspace_root())
}

fn complain(root: &Path) -> Result<Complaints> {
    let mut mentions = unsupported_mentions(root)?;
    mentions.retain(|mention| !FOREIGN.contains(&mention.library.as_str()));
    mentions.retain(|mention| !EXCEPTIONS.contains(&(&mention.library, &mention.item)));
    let describe = |Mention { item, signature, library }| {
        format!(
            "{item} names {library} in `{signature}`: hide it with #[doc(hidden)], re-export an internal type, or add a foreign \
             crate to FOREIGN in xtask/src/tidy/public_api.rs"
        )
    };
    Ok(mentions.into_iter().map(describe).collect())
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    const INTERNAL: &str = "pub struct Leaf; pub struct Tree(pub Leaf); pub trait Grow {}";

    fn complaints_about(source: &str) -> String {
        let root = tempfile::tempdir().unwrap();
        for (api, source) in [("supported", source), ("internal", INTERNAL)] {
            let folder = root.path().join("crates").join(api);
            fs::create_dir_all(folder.join("src")).unwrap();
            fs::write(folder.join("Cargo.toml"), format!("name = {api:?}\napi = {api:?}")).unwrap();
            fs::write(folder.join("src/lib.rs"), source).unwrap();
        }
        complain(root.path()).unwrap().concat()
    }

    #[test]
    fn internal_and_unlisted_crates_are_found() {
        for (source, library) in [
            ("use internal::Leaf; pub fn f() -> Vec<Leaf> {}", "internal"),
            ("pub fn f<T: internal::Grow>(_: T) {}", "internal"),
            ("pub enum E { V(internal::Leaf) }", "internal"),
            ("pub use internal::Tree;", "internal"),
            ("type Alias = h2::Error; pub struct S(pub Alias);", "h2"),
            ("pub struct S; impl hyper::rt::Read for S {}", "hyper"),
            ("pub use h2::Reason;", "h2"),
        ] {
            assert!(complaints_about(source).contains(&format!("names {library} in")), "{source}");
        }
    }

    #[test]
    fn listed_private_hidden_and_re_exported_types_pass() {
        for source in [
            "mod f { pub fn f() {} } pub use f::f;",
            "pub fn f(_: bytes::Bytes) {}",
            "pub struct S(internal::Leaf); impl S { #[doc(hidden)] pub fn f(_: h2::Error) {} }",
            "pub use internal::{Leaf, Tree}; pub fn f(_: Tree) {}",
        ] {
            assert_eq!(complaints_about(source), "", "{source}");
        }
    }
}
