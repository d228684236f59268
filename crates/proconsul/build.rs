//! Has the linker put the functions that servers and agents run side by side, so that fewer pages of the binary are resident.
//!
//! Decision 0046 has the reasons. A build without the script works the same.
use std::env;

const SCRIPT: &str = "hot-code.ld";

fn main() {
    println!("cargo::rerun-if-changed={SCRIPT}");
    let variable = |name| env::var(name).unwrap_or_default();
    // The script is for LLD, which Rust brings along and uses for this target. Not every linker reads such a script.
    let has_lld =
        variable("TARGET") == "x86_64-unknown-linux-gnu" && !chooses_linker(&variable("CARGO_ENCODED_RUSTFLAGS"));
    if variable("PROFILE") == "release" && has_lld && variable("RUSTC_LINKER").is_empty() {
        println!("cargo::rustc-link-arg-bins=-T{}/{SCRIPT}", variable("CARGO_MANIFEST_DIR"));
    }
}

fn chooses_linker(flags: &str) -> bool {
    ["linker", "fuse-ld", "ld-path"].iter().any(|word| flags.contains(word))
}
