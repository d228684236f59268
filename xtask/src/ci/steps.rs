//! The table of CI's steps.
use anyhow::Result;

use crate::{
    codegen, dist, documented, emulators, faults, interop, licences, outside, package, platforms, supported, tidy,
    tutorial, ui,
};

/// The runs that have a step.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Tier {
    /// Every change must pass it.
    Gate,
    /// Only `--full` has it: on a schedule, and before a release.
    Full,
}

/// A step: its name, its command line as a person would type it, and the way it is run.
pub(super) struct Step {
    pub(super) name: &'static str,
    pub(super) what: &'static str,
    pub(super) how: How,
    pub(super) tier: Tier,
    /// Tools that `.ci/install` provides for it, separated by spaces.
    pub(super) needs: &'static str,
    /// It only computes, and uses the processor time that the other steps leave idle, such as while a test waits for an election.
    pub(super) is_lint: bool,
    /// A step whose checks are all part of this one. A run that has this step leaves that one out.
    pub(super) replaces: Option<&'static str>,
}

pub(super) enum How {
    /// Runs the command line in `what` with these environment variables.
    Command(&'static [(&'static str, &'static str)]),
    /// Calls a command of this program directly, without a new process.
    Ours(fn() -> Result<()>),
}

/// The programs that the ignored tests need. Some also need root. `tidy/ignored_tests.rs` lists the allowed reasons.
const TEST_TOOLS: &str = "python_msgpack manual_tools envoy moto vault browser tini tinyproxy openssl script";

/// Every test but those with Go peers, which the step `interop` builds and runs.
const ALL_TESTS: &str = "cargo test --workspace --locked --no-fail-fast -- --include-ignored --skip _with_go_peers";

/// The quick checks come first, so that a run fails early.
pub(super) const STEPS: &[Step] = &[
    run("fmt", "cargo fmt --all --check"),
    run("fmt-fuzz", "cargo fmt --manifest-path tests/fuzz/Cargo.toml --check"),
    run("fmt-echo", "cargo fmt --manifest-path tests/echo/Cargo.toml --check"),
    run("fmt-values", "cargo fmt --manifest-path tests/values/Cargo.toml --check"),
    run("fmt-libs", "cargo fmt --manifest-path tests/libraries/Cargo.toml --check"),
    run("typos", "typos").needs("typos"),
    run("workflow", "actionlint .github/workflows/ci.yml").needs("actionlint"),
    ours("shell", "shellcheck on the scripts of CI and of the packages", dist::lint_scripts).needs("shellcheck"),
    ours("tidy", "cargo xtask tidy", || tidy::run(&[])),
    ours("codegen", "cargo xtask codegen --check", || codegen::run(&["--check".to_owned()])),
    // The code of the fault harness and its unit tests.
    ours("faults", "cargo xtask faults --check", faults::check).needs("go python_linters"),
    ours("ui", "tsc --checkJs and eslint in crates/internal/agent/http/ui", ui::check).needs("ui_linters"),
    // Without the advisories: their database is on a git host, which a build machine may not reach.
    ours("licences", "cargo xtask licences --offline", || licences::run(&["--offline".to_owned()])).needs("deny"),
    run("clippy", "cargo clippy --workspace --all-targets --locked -- -D warnings").lint(),
    // Without default features the cores have no drivers, which alone may read a clock.
    run(
        "cores",
        "cargo clippy --locked --no-default-features -p proconsul-mux -p proconsul-yamux -p proconsul-netrpc -p proconsul-gossip -p proconsul-msgpack -p proconsul-tls -p proconsul-stream -p proconsul-router -p proconsul-state -p proconsul-structs -p proconsul-bexpr -p proconsul-hcl -p proconsul-acl -p proconsul-hil -p proconsul-types -p xtask-pins -- -D warnings -D clippy::disallowed_methods",
    )
    .with(&[("CLIPPY_CONF_DIR", "xtask/cores")])
    .lint(),
    // The workspace turns on TLS and gRPC, so only this step lints the drivers without them.
    run("plain", "cargo clippy --locked -p proconsul-rpc -p xtask-pins -- -D warnings").lint(),
    // The binary has `proconsul-rpc` without TLS, over a router with TLS.
    run("mixed", "cargo clippy --locked -p proconsul-rpc -p proconsul-router -p xtask-pins -- -D warnings").lint(),
    run("echo", "cargo clippy --locked --manifest-path tests/echo/Cargo.toml -- -D warnings").lint(),
    run("lint-libs", "cargo clippy --locked --all-targets --manifest-path tests/libraries/Cargo.toml -- -D warnings").needs("protoc").lint(),
    ours("echo-go", "gofmt and go vet in tests/echo/go", || faults::lint_go("tests/echo/go")).needs("go").lint(),
    run("tests", ALL_TESTS).needs(TEST_TOOLS),
    run("all-cases", ALL_TESTS).with(&[("PROCONSUL_ALL_CASES", "1")]).needs(TEST_TOOLS).full().replaces("tests"),
    ours("manual", "cargo xtask documented", || documented::run(&[])),
    run("values", "cargo test --locked --manifest-path tests/values/Cargo.toml"),
    ours("scenarios", "cargo xtask faults kill and partition, on the debug binary", faults::run_short_scenarios)
        .needs("go manual_tools"),
    ours("interop", "cargo xtask interop --require-go", || interop::run(&["--require-go".to_owned()])).needs("go"),
    // Only the full tier has the remaining steps.
    ours("oldest", "cargo check with the oldest Rust, for the supported crates", supported::check_oldest)
        .needs("oldest_rust")
        .lint()
        .full(),
    ours("lowest", "cargo check with the lowest versions of the direct dependencies", supported::check_lowest_versions)
        .needs("oldest_rust")
        .lint()
        .full(),
    ours("docs", "cargo doc for the supported crates, and their links", supported::check_docs)
        .needs("oldest_rust")
        .lint()
        .full(),
    ours("features", "cargo check for each feature of a supported crate alone", supported::check_features)
        .needs("oldest_rust")
        .lint()
        .full(),
    ours("macos", "cargo check --target aarch64-apple-darwin, for the crates without C", platforms::check_macos)
        .needs("oldest_rust")
        .lint()
        .full(),
    ours("windows", "cargo check --target x86_64-pc-windows-msvc, for RPC without TLS", platforms::check_windows)
        .needs("oldest_rust")
        .lint()
        .full(),
    ours("package", "cargo xtask package", || package::run(&[])).needs("oldest_rust").lint().full(),
    ours("wine", "cargo test --target x86_64-pc-windows-gnu, for the RPC crates, under Wine", emulators::test_under_wine)
        .needs("wine")
        .full(),
    ours("arm", "cargo test --target aarch64-unknown-linux-gnu, for the RPC crates and a server, under qemu", emulators::test_under_qemu)
        .needs("arm")
        .full(),
    // `cargo test` simulates only a quick set of seeds.
    run(
        "seeds",
        "cargo test --workspace --locked --quiet --test it --test simulation -- _survive_faults calls_keep_their_invariants",
    )
    .with(&[("SIM_SEEDS", "1000")])
    .full(),
    run("programs", "cargo test --workspace --locked --quiet --test it -- programs::")
        .with(&[("PROGRAM_SEEDS", "0..2000")])
        .full(),
    // A fixed seed and number of inputs, so that the result depends neither on chance nor on the machine's speed.
    // The targets run in the binary that the step `tests` has built, as an instrumented build for libFuzzer takes many minutes.
    run("fuzz", "cargo test --workspace --locked --quiet --test it -- --nocapture every_target_holds_over_mutations")
        .with(&[("PROCONSUL_FUZZ_RUNS", "5000"), ("PROCONSUL_SEED", "1")])
        .full(),
    ours("protos", "the code for 200 random sets of .proto files, beside stock tonic's", codegen::trial::run)
        .needs("protoc")
        .full(),
    run("libraries", "cargo test --locked --manifest-path tests/libraries/Cargo.toml").needs("protoc etcd").full(),
    // These wait for minutes. No registry has Consul 1.21.4, so `stalls` and the comparisons with Consul run by hand.
    ours("planted", "cargo xtask faults planted-faults", || faults::run_on_debug_binary(&["planted-faults"]))
        .needs("manual_tools")
        .full(),
    ours("minutes", "cargo xtask faults bad-minutes --seeds quick --jobs 3", || {
        faults::run_on_debug_binary(&["bad-minutes", "--seeds", "quick", "--jobs", "3"])
    })
    .needs("manual_tools")
    .full(),
    ours("failed", "cargo xtask faults failed-servers", || faults::run_on_debug_binary(&["failed-servers"]))
        .needs("manual_tools")
        .full(),
    ours("snapshots", "cargo xtask faults snapshots", || faults::run_on_debug_binary(&["snapshots"]))
        .needs("manual_tools")
        .full(),
    ours("replace", "cargo xtask faults replace-all", || faults::run_on_debug_binary(&["replace-all"]))
        .needs("manual_tools")
        .full(),
    ours("matrix", "cargo xtask faults matrix", || faults::run_on_debug_binary(&["matrix"]))
        .needs("manual_tools ext4")
        .full(),
    ours("proxies", "cargo xtask faults proxies", || faults::run_on_debug_binary(&["proxies"]))
        .needs("envoy proxies java")
        .full(),
    ours("links", "cargo xtask faults links", || faults::run_on_debug_binary(&["links"])).needs("manual_tools").full(),
    ours("mesh", "cargo xtask faults mesh-native-envoy", || faults::run_on_debug_binary(&["mesh-native-envoy"]))
        .needs("envoy")
        .full(),
    // The tests that call testkit's `report_time`, one at a time. The lints have usually finished by now.
    run(
        "timed",
        "cargo test --workspace --locked --quiet --lib --test it --test vanishing --test tls_strain -- --test-threads=1 stop:: pressure:: parked_queries_ slow_handshakes descriptors:: _no_backtracking long_chains_ long_texts_ long_files_",
    )
    .with(&[("PROCONSUL_TIMED", "1")])
    .full(),
    ours("tutorial", "docs/develop/tutorial.md, in a new package outside the workspace", tutorial::follow).needs("openssl").full(),
    ours("readmes", "the program of each README, with its own manifest, outside the workspace", outside::build_programs).full(),
    ours("git", "cargo check for the supported crates, from a git URL and without the lock file", outside::check_from_git).full(),
    ours("serde", "the tests of proconsul-compact, with the newest serde", outside::test_newest_serde).full(),
    ours("dist", "a Debian package of the debug binary", dist::check).full(),
    ours("systemd", "that package under systemd, in qemu", dist::check_under_systemd).needs("qemu").full(),
];

const fn run(name: &'static str, what: &'static str) -> Step {
    Step { name, what, how: How::Command(&[]), tier: Tier::Gate, needs: "", is_lint: false, replaces: None }
}

const fn ours(name: &'static str, what: &'static str, function: fn() -> Result<()>) -> Step {
    Step { how: How::Ours(function), ..run(name, what) }
}

impl Step {
    const fn with(self, variables: &'static [(&'static str, &'static str)]) -> Self {
        Self { how: How::Command(variables), ..self }
    }

    const fn needs(self, needs: &'static str) -> Self {
        Self { needs, ..self }
    }

    const fn replaces(self, name: &'static str) -> Self {
        Self { replaces: Some(name), ..self }
    }

    const fn lint(self) -> Self {
        Self { is_lint: true, ..self }
    }

    const fn full(self) -> Self {
        Self { tier: Tier::Full, ..self }
    }
}
