//! Server processes for tests and measurements. Dropping a [`Server`] kills its process.

use std::fmt;
use std::io::{BufRead, BufReader, Read};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use serde_json::Value;

use super::lanes;

/// Environment variable with the path of the built Go server, for the Rust tests.
pub(crate) const GO_SERVER_VAR: &str = "PROCONSUL_GO_SERVER";

/// Environment variable with the path of the built Go gossip member, for the Rust tests.
pub(crate) const GO_SERFPEER_VAR: &str = "PROCONSUL_GO_SERFPEER";

/// Environment variable with the path of the built Go greeter, for the Rust tests.
pub(crate) const GO_GREETER_VAR: &str = "PROCONSUL_GO_GREETER";

/// Environment variable with the path of grpc-go's interoperability peer, for the Rust tests.
pub(crate) const GO_CONFORMANCE_VAR: &str = "PROCONSUL_GO_CONFORMANCE";

/// Cargo profile that our server is built in.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Profile {
    Debug,
    Release,
    /// The release build with its symbols.
    Profiling,
}

/// Way to stop a server.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Stop {
    /// By SIGTERM.
    Graceful,
    /// By SIGKILL.
    Killed,
}

impl fmt::Display for Stop {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Graceful => "graceful",
            Self::Killed => "killed",
        })
    }
}

/// Path of the `cargo` that runs this program.
///
/// It does not inherit this package's variables: a build script that watches them would run again, and all above it would be rebuilt.
pub(crate) fn cargo() -> Command {
    cargo_at(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()))
}

/// As [`cargo`], for the cargo of another toolchain.
pub(crate) fn cargo_at(program: impl AsRef<std::ffi::OsStr>) -> Command {
    let mut cargo = Command::new(program);
    for name in std::env::vars_os().filter_map(|(name, _)| name.into_string().ok()) {
        if name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_") {
            cargo.env_remove(name);
        }
    }
    cargo
}

/// The folder of the workspace's `Cargo.toml`.
pub(crate) fn workspace_root() -> PathBuf {
    let here = std::env::var_os("CARGO_MANIFEST_DIR").unwrap_or_else(|| env!("CARGO_MANIFEST_DIR").into());
    PathBuf::from(here).parent().map(Path::to_path_buf).unwrap_or_default()
}

/// Folder of the recordings, and of the certificates and configurations that they were made with.
pub(crate) fn golden_folder() -> PathBuf {
    workspace_root().join("tests/golden")
}

/// Builds our server and returns the path of its binary, as cargo reports it.
pub(crate) fn build_proconsul(profile: Profile) -> Result<PathBuf> {
    // `--workspace` selects the same features as `cargo test --workspace`, which has built the debug binary.
    // Those include the OTLP exporter, so naming that feature would only link a second binary.
    let scope: &[&str] = if profile == Profile::Debug {
        &["--workspace"]
    } else {
        &["--package=proconsul", "--features=proconsul/otlp"]
    };
    build(&[scope, &["--bin", "proconsul"]].concat(), "proconsul", profile)
}

/// Runs `cargo build` with the arguments in `what`, and returns the path of the binary named `target`.
pub(super) fn build(what: &[&str], target: &str, profile: Profile) -> Result<PathBuf> {
    let mut command = cargo();
    command
        .arg("build")
        .args(what)
        .arg("--message-format=json-render-diagnostics")
        .current_dir(workspace_root())
        .stdout(Stdio::piped());
    command.args(match profile {
        Profile::Debug => None,
        Profile::Release => Some("--release"),
        Profile::Profiling => Some("--profile=profiling"),
    });
    let out = command.spawn()?.wait_with_output().context("running cargo")?;
    ensure!(out.status.success(), "{target} does not build");
    String::from_utf8_lossy(&out.stdout)
        .lines()
        .filter_map(|line| serde_json::from_str::<Value>(line).ok())
        .filter(|message| message["target"]["name"] == target)
        .filter_map(|message| message["executable"].as_str().map(PathBuf::from))
        .next_back()
        .context("cargo named no binary")
}

/// A server process. It is killed when this value is dropped.
pub(crate) struct Server {
    child: Child,
    listening: Listening,
}

/// Addresses that a server listens on.
#[derive(Default)]
struct Listening {
    addr: String,
    /// External gRPC.
    grpc: String,
    /// External gRPC in TLS; empty if there is none.
    grpc_tls: String,
}

/// Ports for a server to listen on; 0 takes any free one.
#[derive(Clone, Copy, Default)]
pub(crate) struct Ports {
    pub(crate) server: u16,
    pub(crate) grpc: u16,
}

impl Server {
    /// Starts our server on loopback ports.
    pub(crate) fn start_proconsul(binary: &Path, ports: Ports) -> Result<Self> {
        Self::start_proconsul_with(binary, ports, &[])
    }

    /// Starts our server with further arguments. Relative paths in `more` start at `tests/golden`.
    pub(crate) fn start_proconsul_with(binary: &Path, ports: Ports, more: &[&str]) -> Result<Self> {
        let (port, grpc) = (ports.server.to_string(), ports.grpc.to_string());
        // The admin listener is off: its port is fixed, and several servers may run at a time.
        let args = [
            "server",
            "--dev",
            "--serf-lan-port",
            "0",
            "--serf-wan-port",
            "0",
            "--server-port",
            &port,
            "--grpc-port",
            &grpc,
            "--admin-port",
            "-1",
            "--http-port",
            "0",
            "--dns-port",
            "0",
            "--json",
            "--log-level",
            "warn",
        ];
        // The gRPC TLS port is off for the same reason, unless the caller sets it.
        let grpc_tls: &[&str] = if more.contains(&"--grpc-tls-port") { &[] } else { &["--grpc-tls-port", "-1"] };
        Self::start(binary, &[&args, grpc_tls, more].concat(), |line| {
            let facts: Value = serde_json::from_str(line).ok()?;
            let at = |what: &str| facts["listening"][what].as_str().map(str::to_owned);
            Some(Listening { addr: at("rpc")?, grpc: at("grpc")?, grpc_tls: at("grpc_tls").unwrap_or_default() })
        })
    }

    /// Starts the Go server on a free loopback port.
    pub(crate) fn start_floor(binary: &Path) -> Result<Self> {
        let args = ["-addr", "127.0.0.1:0", "-grpc-addr", "127.0.0.1:0"];
        Self::start(binary, &args, |line| {
            let (addr, grpc) = line.strip_prefix("listening ")?.split_once(" grpc ")?;
            Some(Listening { addr: addr.to_owned(), grpc: grpc.to_owned(), grpc_tls: String::new() })
        })
    }

    /// Starts a server with the descriptor limit at its hard maximum, and reads its addresses from the first line that it prints.
    fn start(binary: &Path, args: &[&str], listening: impl Fn(&str) -> Option<Listening>) -> Result<Self> {
        let what = binary.display();
        let binary = std::path::absolute(binary)?; // it is started in another folder
        let mut child = Command::new("sh")
            .args(["-c", "ulimit -n $(ulimit -Hn); exec \"$0\" \"$@\""])
            .arg(binary)
            .args(args)
            .current_dir(golden_folder())
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(lanes::output())
            .spawn()
            .with_context(|| format!("starting {what}"))?;
        let mut stdout = BufReader::new(child.stdout.take().expect("it was asked for above"));
        let mut server = Self { child, listening: Listening::default() };
        let mut line = String::new();
        stdout.read_line(&mut line)?;
        server.listening =
            listening(line.trim()).with_context(|| format!("{what} began with {line:?}, not with its addresses"))?;
        // The rest of the output is read and dropped, because a full pipe would block the server.
        thread::spawn(move || std::io::copy(&mut stdout.by_ref(), &mut std::io::sink()));
        Ok(server)
    }

    /// Address of the server port.
    pub(crate) fn addr(&self) -> &str {
        &self.listening.addr
    }

    /// Address of its external gRPC port.
    pub(crate) fn grpc_addr(&self) -> &str {
        &self.listening.grpc
    }

    /// Address of its external gRPC port in TLS; empty if it has none.
    pub(crate) fn grpc_tls_addr(&self) -> &str {
        &self.listening.grpc_tls
    }

    /// Ports of the server, for a restart on the same ones; 0 for an address that cannot be parsed.
    pub(crate) fn ports(&self) -> Ports {
        let port = |addr: &str| addr.parse::<SocketAddr>().map_or(0, |addr| addr.port());
        Ports { server: port(self.addr()), grpc: port(self.grpc_addr()) }
    }

    /// Process id of the server. The shell that started it has replaced itself by it.
    pub(crate) fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Stops the process and waits for its exit, at most `limit`.
    pub(crate) fn stop(mut self, how: Stop, limit: Duration) -> Result<()> {
        match how {
            Stop::Killed => self.child.kill()?,
            Stop::Graceful => {
                let status = Command::new("kill").args(["-TERM", &self.pid().to_string()]).status()?;
                ensure!(status.success(), "the server had ended before it was stopped");
            }
        }
        let end = Instant::now() + limit;
        while Instant::now() < end {
            if let Some(status) = self.child.try_wait()? {
                ensure!(how == Stop::Killed || status.success(), "the server stopped with {status}");
                return Ok(());
            }
            thread::sleep(Duration::from_millis(10));
        }
        bail!("the server was still there {limit:?} after it was asked to stop")
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // An error means that the process has exited already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
