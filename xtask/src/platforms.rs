//! The steps `macos` and `windows` of CI: the code that needs no C compiler is type-checked for other platforms.
use std::{collections::BTreeMap, path::PathBuf, process::Stdio};

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use crate::{run::succeed, supported::OldestRust};

/// The demonstration, and the RPC crates that have no TLS by default. They bring `mux` and `router` without TLS.
const RPC_CRATES: &str = "budget compact connections convert decode demo flow grpc-server http2 layers members \
    msgpack netrpc proto proto-public rpc stream structs trace types yamux";

/// The server's crates without C. The server is a program for Unix.
const SERVER_CRATES: &str =
    "acl admin backend bexpr dns envoy go-json hcl hil http-client os raft rights state telemetry xds-stream";

/// Every feature of `proconsul-rpc` but `tls`, and what the examples get from dev-dependencies.
const FEATURES: &str = "proconsul-rpc/opentelemetry proconsul-rpc/standard-msgpack proconsul-rpc/tonic-channel \
    tokio/io-std tokio/process tower/limit";

/// The examples without TLS, below `crates`.
const EXAMPLES: &[&str] = &[
    "router/examples/three_servers.rs",
    "rpc/examples/balancer.rs",
    "rpc/examples/hello.rs",
    "rpc/examples/jobs.rs",
    "rpc/examples/nomad.rs",
    "rpc/examples/plugin.rs",
];

pub(crate) fn check_macos() -> Result<()> {
    check("aarch64-apple-darwin", &format!("{RPC_CRATES} {SERVER_CRATES}"))
}

pub(crate) fn check_windows() -> Result<()> {
    check("x86_64-pc-windows-msvc", RPC_CRATES)
}

/// Type-checks the crates, the protocol cores and the examples with the oldest supported Rust.
///
/// # Errors
/// Something does not compile, or the target's standard library is not installed.
fn check(target: &str, crates: &str) -> Result<()> {
    let rust = OldestRust::find()?;
    let cargo = |crates: &str| {
        let mut cargo = rust.cargo(&["check", "--locked", "--keep-going", "--target", target]);
        cargo.args(crates.split(' ').map(|name| format!("--package=proconsul-{name}")));
        cargo
    };
    let flags = ["--message-format=json-render-diagnostics", "--features", FEATURES];
    let output = cargo(crates).args(flags).stderr(Stdio::inherit()).output().context("running cargo")?;
    ensure!(output.status.success(), "the check failed; it needs `rustup target add {target}` for the oldest Rust");
    succeed(cargo("mux router").arg("--no-default-features"))?;

    // `cargo check --examples` would build the dev-dependencies, which turn on TLS and so need the target's C compiler.
    let libraries = library_flags(&output.stdout, target);
    let folder = tempfile::tempdir()?;
    for example in EXAMPLES {
        println!("checking {example}");
        let mut rustc = rust.rustc(&["--edition=2024", "--emit=metadata", "--target", target, "--out-dir"]);
        succeed(rustc.arg(folder.path()).arg(format!("crates/{example}")).args(&libraries))?;
    }
    Ok(())
}

/// Returns rustc's flags for the libraries in cargo's messages: the folders of all, and by name those for the target, each in its
/// latest version.
fn library_flags(messages: &[u8], target: &str) -> Vec<String> {
    let (mut flags, mut versions) = (Vec::new(), BTreeMap::<_, BTreeMap<_, _>>::new());
    for message in serde_json::Deserializer::from_slice(messages).into_iter::<Value>().flatten() {
        let file = PathBuf::from(message["filenames"][0].as_str().unwrap_or_default());
        let Some(folder) = file.parent().filter(|folder| folder.ends_with("out")) else { continue };
        flags.push(format!("-Ldependency={}", folder.display()));
        if message["target"]["kind"][0] == "lib" && folder.iter().any(|part| part == target) {
            let name = message["target"]["name"].as_str().unwrap_or_default();
            // The ID ends with the version.
            let version =
                message["package_id"].as_str().and_then(|id| id.rsplit(['@', '#']).next()).unwrap_or_default();
            let numbers = Vec::from_iter(version.split('.').map(|number| number.parse::<u64>().ok()));
            versions.entry(name.to_owned()).or_default().insert(numbers, format!("--extern={name}={}", file.display()));
        }
    }
    flags.extend(versions.into_values().filter_map(|of_library| of_library.into_values().next_back()));
    flags.sort();
    flags.dedup();
    flags
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::interop::servers::workspace_root;

    #[test]
    fn the_crates_and_examples_exist() {
        let lock = std::fs::read_to_string(workspace_root().join("Cargo.lock")).unwrap();
        let crates = [RPC_CRATES, SERVER_CRATES].into_iter().flat_map(|names| names.split(' '));
        let lost_crates = crates.filter(|name| !lock.contains(&format!("name = \"proconsul-{name}\"")));
        let lost_examples =
            EXAMPLES.iter().copied().filter(|file| !workspace_root().join("crates").join(file).exists());
        assert_eq!(Vec::from_iter(lost_crates.chain(lost_examples)), [""; 0]);
    }
}
