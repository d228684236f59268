//! `cargo xtask interop`: tests our server with clients built on HashiCorp's Go modules, and our client with such a server.
//!
//! Needs Go, and the module proxy or a filled module cache. Without Go it reports that it skips; CI passes `--require-go`.

mod api; // the test suite of Consul's Go client
pub(crate) mod go;
mod lanes; // checks that run at the same time
pub(crate) mod raft; // clusters of Go and Rust servers
mod rolling; // three servers restarted in turn
pub(crate) mod servers;
mod structs; // our encodings, decoded by Go
mod tls;

use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};

use go::{Go, Peers};
use lanes::{logged, say};
use servers::{Ports, Profile, Server, Stop, workspace_root};

/// Help text of `cargo xtask interop`.
const USAGE: &str = "\
cargo xtask interop [--require-go] [--release] [--server PATH] [--only REGEX] [--floor]
                    [--against H:P [--against-pid N] [--against-grpc H:P]]

  --require-go     fail, rather than skip, when Go is not installed
  --release        build and run the server in the release profile
  --server PATH    run this server binary, do not build one
  --only REGEX     of the client suite, only the checks whose names match, those about TLS if it begins with `^tls/`; nothing
                   else is run. `structs`: only what proconsul's structures encode, decoded by Go, and bad input. `raft`: only
                   clusters of Go and Rust servers; `raft/PART,PART` of faults, snapshots, replace, restore.
                   `rolling`: only the rolling restart of three servers. `acl`: only calls with tokens.
                   `api`: only the test suite of Consul's Go client; `api/REGEX`: some of its tests
  --floor          check the suite itself against the Go server of this repository
  --against H:P    run the client suite against a server that is already there; nothing else is run
  --against-pid N  its process, for the checks that look at memory and descriptors
  --against-grpc H:P  its external gRPC port, for the checks of what is only there";

/// Connections that one address may have by default (`limits.rpc_max_conns_per_client`).
const CONNECTIONS_PER_CLIENT: u32 = 100;
/// Streams that one session may have: `STREAMS_MAX` of the yamux crate.
const STREAMS_PER_SESSION: u32 = 16_384;
/// Checks that the Go floor server cannot pass: it has few methods, and never frees the queries of a vanished client.
const NOT_IN_FLOOR: &str = "^(catalog|claims|connect|coordinate|discovery|grpc|health|snapshot|txn|views)/|leader-is-an-address|list-keys|parked-clients-vanish";
/// Checks that measure the server's memory, descriptors and response times.
const MEASURING: &str = "^(pressure|strain)/";
/// Value of `--only` that selects the structures.
const STRUCTS: &str = "structs";
/// Value of `--only` that selects the calls with tokens.
const ACL: &str = "acl";
/// Management token of `variants/acl.hcl`.
pub(crate) const MANAGEMENT: &str = "11111111-2222-3333-4444-555555555555";
/// Suffix of the names of the Rust tests that need Go programs. This command runs them, and CI's step `tests` does not.
pub(crate) const GO_TEST_SUFFIX: &str = "_with_go_peers";
/// Longest time for a server to stop.
const STOP_LIMIT: Duration = Duration::from_secs(20);

/// Runs the command with the arguments that follow `cargo xtask interop`.
///
/// # Errors
/// A wrong argument, a build that fails, a check that fails, or Go missing where `--require-go` was given.
pub(crate) fn run(args: &[String]) -> Result<()> {
    let Some(options) = Options::parse(args)? else {
        println!("{USAGE}");
        return Ok(());
    };
    let Some(go) = Go::find()? else {
        ensure!(!options.require_go, "Go is not installed, and --require-go was given");
        println!("skipped: Go is not installed; no peer made of HashiCorp's modules was run");
        return Ok(());
    };
    if let Some(selection) = options.only.as_deref().and_then(raft::selection) {
        return raft::Mixed::build(&go, options.profile)?.check(&selection);
    }
    let binary = || options.server.clone().map_or_else(|| servers::build_proconsul(options.profile), Ok);
    if let Some(mut parts) = options.only.as_deref().map(|only| only.splitn(2, '/'))
        && parts.next() == Some(api::NAME)
    {
        return api::check(&binary()?, parts.next());
    }
    let peers = go.build(&workspace_root().join("tests/interop/go"))?;
    if let Some(addr) = &options.against {
        let grpc = options.against_grpc.iter().flat_map(|grpc| ["-grpc-addr", grpc.as_str()]);
        let all: Vec<_> = grpc.chain(options.only_args()).collect();
        return suite(&peers.client, addr, options.against_pid, &all);
    }
    if options.floor {
        let floor = Server::start_floor(&peers.server)?;
        let all = [&["-skip", NOT_IN_FLOOR][..], &options.only_args()].concat();
        return suite(&peers.client, floor.addr(), Some(floor.pid()), &all);
    }
    match options.only.as_deref() {
        None => everything(&go, &peers, &binary()?, options.profile),
        Some(STRUCTS) => structs::decoded_by_go(&peers.structs),
        Some(rolling::NAME) => rolling::check(&peers.rolling, &binary()?),
        Some(ACL) => with_tokens(&peers.client, &binary()?),
        Some(only) if only.starts_with(tls::CHECKS) => tls::checks(&peers, &binary()?, Some(only)),
        Some(only) => {
            let server = Server::start_proconsul(&binary()?, Ports::default())?;
            in_plaintext(&peers.client, &server, ["-only", only])
        }
    }
}

/// Runs all checks.
///
/// Both runs of the client suite wait 40 seconds for the server's keepalive, and the third lane takes about as long. Checks that
/// a busy machine would disturb run alone, before or after the lanes.
fn everything(go: &Go, peers: &Peers, binary: &Path, profile: Profile) -> Result<()> {
    let client = &peers.client;
    let mixed = raft::Mixed::build(go, profile)?;
    with_tokens(client, binary)?;
    tls::checks(peers, binary, None)?;
    let server = Server::start_proconsul(binary, Ports::default())?;
    println!("three lanes of checks run at the same time; each prints its output when it is finished");
    lanes::concurrently(&[
        &|| in_plaintext(client, &server, ["-skip", MEASURING]),
        &|| tls::other_checks_through_tls(client, binary),
        &|| {
            mixed.check(&[])?;
            structs::decoded_by_go(&peers.structs)?;
            heading("the benchmarks' own tests");
            let module = workspace_root().join("tests/interop/go");
            go.test(&module, "./agentproc")?;
            go.test(&module, "./callgrind")?;
            go.test(&module, "./cmd/datacenter")?;
            if cfg!(all(target_os = "linux", target_arch = "x86_64")) {
                go.test(&module, "./cmd/hotcode")?;
            }
            Ok(())
        },
    ])?;
    in_plaintext(client, &server, ["-only", MEASURING])?;
    drop(server);
    restart(client, binary, Stop::Graceful)?;
    restart(client, binary, Stop::Killed)?;
    rolling::check(&peers.rolling, binary)?;
    our_side(peers)?;
    // This suite allows each of its servers only two seconds to start.
    heading("the test suite of Consul's Go client against proconsul's HTTP API");
    api::check(binary, None)
}

struct Options {
    require_go: bool,
    profile: Profile,
    server: Option<std::path::PathBuf>,
    only: Option<String>,
    floor: bool,
    against: Option<String>,
    against_pid: Option<u32>,
    against_grpc: Option<String>,
}

impl Options {
    /// `None` when help was asked for.
    fn parse(args: &[String]) -> Result<Option<Self>> {
        let mut options = Self {
            require_go: false,
            profile: Profile::Debug,
            server: None,
            only: None,
            floor: false,
            against: None,
            against_pid: None,
            against_grpc: None,
        };
        let mut args = args.iter();
        while let Some(arg) = args.next() {
            let mut value = || args.next().with_context(|| format!("{arg} needs a value"));
            match arg.as_str() {
                "--require-go" => options.require_go = true,
                "--release" => options.profile = Profile::Release,
                "--server" => options.server = Some(value()?.into()),
                "--only" => options.only = Some(value()?.clone()),
                "--floor" => options.floor = true,
                "--against" => options.against = Some(value()?.clone()),
                "--against-pid" => options.against_pid = Some(value()?.parse().context("--against-pid")?),
                "--against-grpc" => options.against_grpc = Some(value()?.clone()),
                "-h" | "--help" => return Ok(None),
                other => bail!("{other}: no such argument\n\n{USAGE}"),
            }
        }
        Ok(Some(options))
    }

    /// Arguments that pass `--only` on to the client suite.
    fn only_args(&self) -> Vec<&str> {
        self.only.iter().flat_map(|only| ["-only", only]).collect()
    }
}

fn heading(text: &str) {
    say(&format!("\n== {text}"));
}

/// Runs the client suite, with its output as ours.
fn suite(client: &Path, addr: &str, pid: Option<u32>, more: &[&str]) -> Result<()> {
    let mut command = Command::new(client);
    command.args(["-addr", addr]).args(more);
    if let Some(pid) = pid {
        command.args(["-server-pid", &pid.to_string()]);
    }
    let status = logged(&mut command).status().context("running the client suite")?;
    ensure!(status.success(), "the client suite failed");
    Ok(())
}

/// Runs the checks of the client suite that `selection` chooses, against a server with the default limits.
fn in_plaintext(client: &Path, server: &Server, selection: [&str; 2]) -> Result<()> {
    heading(&format!("HashiCorp's client against proconsul: {}", selection.join(" ")));
    let (connections, streams) = (CONNECTIONS_PER_CLIENT.to_string(), STREAMS_PER_SESSION.to_string());
    let args =
        [["-conn-limit", &connections], ["-stream-limit", &streams], ["-grpc-addr", server.grpc_addr()], selection];
    suite(client, server.addr(), Some(server.pid()), args.as_flattened())
}

fn with_tokens(client: &Path, binary: &Path) -> Result<()> {
    heading("HashiCorp's client with tokens, against proconsul with ACLs on");
    let server = Server::start_proconsul_with(binary, Ports::default(), &["--config-file", "variants/acl.hcl"])?;
    suite(client, server.addr(), None, &["-grpc-addr", server.grpc_addr(), "-management", MANAGEMENT])
}

/// Restarts the server on the same ports while the Go client has load on it, and reports the client's verdict.
fn restart(client: &Path, binary: &Path, how: Stop) -> Result<()> {
    heading(&format!("proconsul restarted under load: {how}"));
    let server = Server::start_proconsul(binary, Ports::default())?;
    let mut load = Load::start(client, &server, how)?;
    load.wait_until_loaded()?;
    let ports = server.ports();
    server.stop(how, STOP_LIMIT)?;
    let _again = Server::start_proconsul(binary, ports)?;
    load.say_restarted()?;
    load.judge()
}

/// Client process that keeps load on the server during a restart. Killed on drop.
struct Load {
    child: Child,
    lines: BufReader<std::process::ChildStdout>,
}

impl Load {
    fn start(client: &Path, server: &Server, how: Stop) -> Result<Self> {
        Self::of(Command::new(client).args([
            "-addr",
            server.addr(),
            "-grpc-addr",
            server.grpc_addr(),
            "-restart",
            &how.to_string(),
        ]))
    }

    fn of(command: &mut Command) -> Result<Self> {
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(lanes::output());
        let mut child = command.spawn().context("starting the client")?;
        let stdout = child.stdout.take().expect("it was asked for above");
        Ok(Self { child, lines: BufReader::new(stdout) })
    }

    fn wait_until_loaded(&mut self) -> Result<()> {
        let mut line = String::new();
        while self.lines.read_line(&mut line)? > 0 {
            if line.trim() == "loaded" {
                return Ok(());
            }
            say(line.trim_end());
            line.clear();
        }
        bail!("the client ended before its load was on");
    }

    fn say_restarted(&mut self) -> Result<()> {
        let mut stdin = self.child.stdin.take().expect("it was asked for, and is taken once");
        writeln!(stdin, "restarted").context("telling the client that the server is back")
    }

    fn judge(&mut self) -> Result<()> {
        let mut line = String::new();
        while self.lines.read_line(&mut line)? > 0 {
            say(line.trim_end());
            line.clear();
        }
        ensure!(self.child.wait()?.success(), "the restart checks failed");
        Ok(())
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        // An error means that the process has exited already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Runs the Rust tests that need Go programs, with the paths of these in the environment.
fn our_side(peers: &Peers) -> Result<()> {
    heading(
        "proconsul's client, gossip members and declared services with Go peers; gRPC's interoperability suite; h2spec",
    );
    let started = Instant::now();
    let status = logged(&mut servers::cargo())
        // All packages, so that they have the features of `cargo test --workspace` and nothing is compiled again.
        .args(["test", "--quiet", "--workspace", "--test", "interop", "--test", "it"])
        .args(["--", "--nocapture", "--include-ignored", GO_TEST_SUFFIX])
        .env(servers::GO_SERVER_VAR, &peers.server)
        .env(servers::GO_SERFPEER_VAR, &peers.serfpeer)
        .env(servers::GO_GREETER_VAR, &peers.greeter)
        .env(servers::GO_CONFORMANCE_VAR, &peers.conformance)
        .current_dir(workspace_root())
        .status()
        .context("running cargo")?;
    ensure!(status.success(), "the Rust tests with Go peers failed");
    say(&format!("these tests took {:.1} s", started.elapsed().as_secs_f64()));
    Ok(())
}
