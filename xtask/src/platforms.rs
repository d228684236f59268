//! The step `macos` of CI: the crates that need no C compiler are type-checked for another platform.
use anyhow::{Context, Result};

use crate::{run::succeed, supported::OldestRust};

const MACOS: &str = "aarch64-apple-darwin";

/// Crates without C in their default features. The others would need a C compiler and the headers for macOS.
const WITHOUT_C: &str = "acl admin backend bexpr budget convert decode dns envoy go-json grpc-server hcl hil http-client http2 layers members \
    methods msgpack netrpc os proto proto-public raft rights rpc sockaddr state stream structs telemetry types xds-stream yamux";

/// Crates whose protocol core, which is what remains without default features, has no C.
const CORES_WITHOUT_C: &str = "mux router";

/// Runs `cargo check` for macOS, with the oldest supported Rust.
///
/// # Errors
/// A crate does not compile, or the standard library for macOS is not installed.
pub(crate) fn check_macos() -> Result<()> {
    let rust = OldestRust::find()?;
    for (crates, features) in [(WITHOUT_C, None), (CORES_WITHOUT_C, Some("--no-default-features"))] {
        let mut cargo = rust.cargo(&["check", "--locked", "--target", MACOS]);
        cargo.args(crates.split(' ').map(|name| format!("--package=proconsul-{name}"))).args(features);
        succeed(&mut cargo).with_context(|| {
            format!("checking for macOS, which needs `rustup target add {MACOS}` for the oldest Rust")
        })?;
    }
    Ok(())
}
