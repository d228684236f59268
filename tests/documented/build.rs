//! Selects the file that `main.rs` includes: the programs that `cargo xtask documented` has written or, in any other build, none.
fn main() {
    println!("cargo::rerun-if-env-changed=PROCONSUL_PROGRAMS");
    println!("cargo::rustc-env=PROGRAMS={}", std::env::var("PROCONSUL_PROGRAMS").as_deref().unwrap_or("none.rs"));
}
