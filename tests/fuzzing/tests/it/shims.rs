//! Compares the libFuzzer binaries in `tests/fuzz` with the table of targets, because only `cargo xtask fuzz` compiles them.
use std::{fs, path::Path};

use proconsul_fuzzing::TARGETS;

#[test]
fn every_target_has_a_binary_that_only_calls_its_body() {
    let fuzz = Path::new(env!("CARGO_MANIFEST_DIR")).join("../fuzz");
    let manifest = fs::read_to_string(fuzz.join("Cargo.toml")).unwrap();
    for (name, _) in TARGETS {
        let path = format!("fuzz_targets/{name}.rs");
        let section = format!("[[bin]]\nname = \"{name}\"\npath = \"{path}\"\n");
        assert!(manifest.contains(&section), "tests/fuzz/Cargo.toml lacks\n{section}");
        let call = format!("libfuzzer_sys::fuzz_target!(|data: &[u8]| proconsul_fuzzing::{name}(data));");
        assert_eq!(fs::read_to_string(fuzz.join(&path)).expect(&path), format!("#![no_main]\n{call}\n"));
    }
    assert_eq!(manifest.matches("[[bin]]").count(), TARGETS.len(), "a binary is missing from TARGETS");
}
