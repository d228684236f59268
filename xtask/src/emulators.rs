//! The steps `wine` and `arm` of CI: the tests of the RPC crates run as Windows programs under Wine, and for ARM under qemu.
use std::{
    fs,
    io::{BufRead, BufReader},
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
};

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use crate::{run::succeed, supported::OldestRust};

/// The crates whose tests run. Their dev-dependencies turn on TLS and gRPC.
const CRATES: [&str; 5] = ["mux", "yamux", "netrpc", "router", "rpc"];

/// A target, and the way in which its programs are linked and run on x86 Linux.
struct Emulator {
    target: &'static str,
    linker: &'static str,
    runner: &'static str,
    /// Cargo's flags for the targets whose tests run.
    tests: &'static str,
    /// The tests that this emulator cannot run, each with the reason.
    skipped: &'static [(&'static str, &'static str)],
}

const COMPILE_ERRORS: (&str, &str) = ("compile_errors::", "it runs the target's own rustc");

const STARTS_ITSELF: &str = "it starts its own program, which the kernel cannot run";

const WINE: Emulator = Emulator {
    target: "x86_64-pc-windows-gnu",
    linker: "x86_64-w64-mingw32-gcc",
    runner: "wine",
    tests: "--tests",
    skipped: &[COMPILE_ERRORS, ("wake_ups::", "it expects the number of wake-ups that epoll needs")],
};

const QEMU: Emulator = Emulator {
    target: "aarch64-unknown-linux-gnu",
    linker: "aarch64-linux-gnu-gcc",
    runner: "qemu-aarch64 -L /usr/aarch64-linux-gnu",
    // The example `plugin` has no harness that could skip it.
    tests: "--lib --test=it --example=shared_port --example=own_rpc_system --example=whole_server \
        --example=balancer --example=failover --example=hello",
    skipped: &[
        COMPILE_ERRORS,
        ("wake_ups::", "an emulated call is so slow that timers wake the workers during it"),
        ("standby::", STARTS_ITSELF),
        ("the_variables_choose_the_proxy", STARTS_ITSELF),
        ("examples/plugin", STARTS_ITSELF),
        ("bytes_behind_a_closed_window", "qemu has no netlink socket for the state of TCP"),
    ],
};

/// Rust's standard library imports `ProcessPrng`, which Wine 8 lacks. `SystemFunction036` is `RtlGenRandom`.
const RANDOM_LIBRARY: &str = "LIBRARY bcryptprimitives.dll\nEXPORTS\nProcessPrng = advapi32.SystemFunction036\n";

/// Runs the tests of the RPC crates as Windows programs.
///
/// # Errors
/// A tool is missing, or a test fails.
pub(crate) fn test_under_wine() -> Result<()> {
    let rust = OldestRust::find()?;
    let folder = rust.target_directory().join("wine");
    fs::create_dir_all(&folder)?;
    fs::write(folder.join("random.def"), RANDOM_LIBRARY)?;
    let link = ["-shared", "-nostdlib", "-Wl,--entry=0", "random.def", "-o", "bcryptprimitives.dll"];
    succeed(Command::new(WINE.linker).args(link).current_dir(&folder))?;

    let mut cargo = WINE.cargo(&rust, "test");
    cargo.env("WINEPREFIX", folder.join("prefix")).env("WINEPATH", &folder).env("WINEDEBUG", "-all");
    WINE.test(cargo)
}

/// Runs a server for ARM, which has to keep a key through a restart, and then the tests of the RPC crates.
///
/// # Errors
/// A tool is missing, a test fails, or the key is lost.
pub(crate) fn test_under_qemu() -> Result<()> {
    let rust = OldestRust::find()?;
    succeed(QEMU.cargo(&rust, "build").args(["--package=proconsul", "--bin=proconsul"]))?;
    let binary = rust.target_directory().join(QEMU.target).join("debug/proconsul");
    let data = tempfile::tempdir()?;
    EmulatedServer::start(&binary, data.path())?.kv(&["put", "greeting", "hello"])?;
    let value = EmulatedServer::start(&binary, data.path())?.kv(&["get", "greeting"])?;
    ensure!(value.trim() == "hello", "after its restart, the server has returned {value:?}");
    println!("a server for {} has kept its key through a restart", QEMU.target);

    QEMU.test(QEMU.cargo(&rust, "test"))
}

impl Emulator {
    fn cargo(&self, rust: &OldestRust, command: &str) -> Command {
        let prefix = format!("CARGO_TARGET_{}", self.target.to_uppercase().replace('-', "_"));
        let mut cargo = rust.cargo(&[command, "--locked", "--target", self.target]);
        cargo.env(format!("{prefix}_LINKER"), self.linker).env(format!("{prefix}_RUNNER"), self.runner);
        cargo
    }

    fn test(&self, mut cargo: Command) -> Result<()> {
        cargo.args(CRATES.map(|name| format!("--package=proconsul-{name}")));
        // Emulated tests are slow. With more threads than cores, some would miss the product's timeouts.
        cargo.args(self.tests.split(' ')).args(["--no-fail-fast", "--", "--test-threads=2"]);
        for (test, reason) in self.skipped {
            println!("skipping {test} for {}: {reason}", self.target);
            cargo.args(["--skip", test]);
        }
        succeed(&mut cargo)
    }

    fn command(&self, program: &Path) -> Command {
        let mut words = self.runner.split(' ');
        let mut command = Command::new(words.next().unwrap_or_default());
        command.args(words).arg(program);
        command
    }
}

/// A single server under qemu, on ports that the system picks. It is killed when this value is dropped.
struct EmulatedServer {
    process: Child,
    binary: PathBuf,
    http: String,
}

impl EmulatedServer {
    fn start(binary: &Path, data: &Path) -> Result<Self> {
        let flags = "server --bootstrap --json --node=arm --bind=127.0.0.1 --server-port=0 --serf-lan-port=0 --http-port=0 \
            --serf-wan-port=-1 --dns-port=-1 --grpc-port=-1 --grpc-tls-port=-1 --admin-port=-1 --log-level=error --data-dir";
        let process = QEMU.command(binary).args(flags.split(' ')).arg(data).stdout(Stdio::piped()).spawn()?;
        let mut server = Self { process, binary: binary.to_owned(), http: String::new() };

        // The first line has the addresses. The pipe stays open, so that the server can go on writing.
        let mut line = String::new();
        BufReader::new(server.process.stdout.as_mut().context("the output is piped")?).read_line(&mut line)?;
        let facts: Value = serde_json::from_str(&line).with_context(|| format!("the server began with {line:?}"))?;
        facts["listening"]["http"].as_str().context("the server has no HTTP port")?.clone_into(&mut server.http);
        Ok(server)
    }

    /// Runs a subcommand of `kv`, and returns its output. The server holds the request until it leads.
    fn kv(&self, arguments: &[&str]) -> Result<String> {
        let mut command = QEMU.command(&self.binary);
        command.arg("kv").args(arguments).env("CONSUL_HTTP_ADDR", &self.http).stderr(Stdio::inherit());
        let output = command.output()?;
        ensure!(output.status.success(), "`kv {}` ended with {}", arguments.join(" "), output.status);
        Ok(String::from_utf8(output.stdout)?)
    }
}

impl Drop for EmulatedServer {
    fn drop(&mut self) {
        // An error means that the process has exited already.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
