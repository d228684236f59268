//! `cargo xtask cluster up`: three servers and any number of client agents on the loopback, to play with.
use std::{
    fs::{self, File},
    io::{self, BufRead, BufReader},
    net::SocketAddr,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail, ensure};
use serde_json::{Value, json};

use crate::{
    interop::servers::{Profile, build_proconsul, workspace_root},
    run::succeed,
};

/// Help text of `cargo xtask cluster`.
const USAGE: &str = "\
cargo xtask cluster up [--release] [--clients N] [--dir DIR]

Runs three servers on free ports of 127.0.0.1 until Ctrl-C. The next run has the same ports and data.

  --release    build and run them in the release profile
  --clients N  also run this many client agents, which get the numbers from 4 on
  --dir DIR    folder of their configurations, data and logs; target/cluster by default. Remove it for a new cluster";

const PROMPT: &str = "Type `stop N`, `kill N` or `start N` with the number of a node; `quit` or Ctrl-C ends all.";

/// Number of servers.
const SERVERS: usize = 3;
/// Longest time for a server to stop, or to catch up.
const SETTLE_LIMIT: Duration = Duration::from_secs(60);

/// Runs the command with the arguments that follow `cargo xtask cluster`.
///
/// # Errors
/// A wrong argument, a build that fails, or a server that does not start.
pub(crate) fn run(args: &[String]) -> Result<()> {
    if args.iter().any(|arg| arg == "-h" || arg == "--help") {
        println!("{USAGE}");
        return Ok(());
    }
    let (mut profile, mut folder) = (Profile::Debug, workspace_root().join("target/cluster"));
    let mut clients = 0;
    let mut args = args.iter().map(String::as_str);
    ensure!(args.next() == Some("up"), "`up` is the only command\n\n{USAGE}");
    while let Some(arg) = args.next() {
        match arg {
            "--release" => profile = Profile::Release,
            "--clients" => {
                clients = args.next().and_then(|count| count.parse().ok()).context("--clients needs a number")?
            }
            "--dir" => folder = args.next().context("--dir needs a value")?.into(),
            other => bail!("{other}: no such argument\n\n{USAGE}"),
        }
    }
    let binary = build_proconsul(profile)?;
    let mut members = start(&binary, &folder, "127.0.0.1")?;
    for number in 1..=clients {
        let client = start_client(&binary, &folder, SERVERS + number, &members[..SERVERS])?;
        members.push(client);
    }
    for (number, Member { is_server, rpc, http, admin, folder, .. }) in (1..).zip(&members) {
        let (role, address) = if *is_server { ("server", rpc.clone()) } else { ("client", format!("HTTP API {http}")) };
        println!("{role} {number}  {address}  http://{admin}/  {}", folder.join("log").display());
    }
    println!("\nTry:");
    for line in ["operator raft list-peers", "operator raft transfer-leader", "doctor cluster"] {
        println!("  {} {line} --server {}", binary.display(), members[0].rpc);
    }
    println!("\n{PROMPT}");
    for line in io::stdin().lines() {
        match line?.trim() {
            "quit" => return Ok(()),
            line => println!(
                "{}",
                obey(&mut members, line).map_or_else(|error| format!("{error:#}"), |()| "done".to_owned())
            ),
        }
    }
    // Without input, the servers run until a signal ends them.
    for child in members.iter_mut().filter_map(|member| member.child.as_mut()) {
        child.wait()?;
    }
    Ok(())
}

fn obey(members: &mut [Member], line: &str) -> Result<()> {
    let (verb, number) = line.split_once(' ').context(PROMPT)?;
    let member =
        number.parse::<usize>().ok().and_then(|number| members.get_mut(number.checked_sub(1)?)).context(PROMPT)?;
    match verb {
        "stop" => member.end("TERM"),
        "kill" => member.end("KILL"),
        "start" => member.start(),
        _ => bail!(PROMPT),
    }
}

/// Starts the servers of `folder`, new ones at `ip`, and waits until each has the cluster's data.
pub(crate) fn start(binary: &Path, folder: &Path, ip: &str) -> Result<Vec<Member>> {
    let mut members: Vec<Member> = Vec::new();
    for number in 1..=SERVERS {
        let name = format!("server-{number}");
        let config = json!({
            "bind_addr": ip,
            "bootstrap_expect": SERVERS,
            "performance": {"raft_multiplier": 1},
            // A stopped server stays in the lists, where it can be seen to lag.
            "autopilot": {"min_quorum": SERVERS},
            "ports": {"server": 0, "serf_lan": 0, "admin": 0, "serf_wan": -1, "grpc_tls": -1},
        });
        let member = Member::new(binary, folder, &name, config, &members)?;
        members.push(member);
    }
    members.iter().try_for_each(Member::wait_caught_up)?;
    Ok(members)
}

/// Starts the client agent of this number in `folder`.
fn start_client(binary: &Path, folder: &Path, number: usize, servers: &[Member]) -> Result<Member> {
    let config = json!({"server": false, "bind_addr": "127.0.0.1", "ports": {"serf_lan": 0, "admin": 0}});
    Member::new(binary, folder, &format!("client-{number}"), config, servers)
}

/// A server or a client agent with a folder of its own. Killed on drop.
pub(crate) struct Member {
    binary: PathBuf,
    folder: PathBuf,
    child: Option<Child>,
    is_server: bool,
    /// Address of its server port; empty for a client agent.
    pub(crate) rpc: String,
    http: String,
    gossip: String,
    admin: String,
}

impl Member {
    /// Starts a node in the folder `name` below `folder`. A new one gets `config`, and joins `others`.
    fn new(binary: &Path, folder: &Path, name: &str, mut config: Value, others: &[Self]) -> Result<Self> {
        let (rpc, http, gossip, admin) = Default::default();
        let (binary, is_server) = (std::path::absolute(binary)?, config["server"] != false);
        let mut member = Self { binary, folder: folder.join(name), child: None, is_server, rpc, http, gossip, admin };
        fs::create_dir_all(&member.folder).with_context(|| format!("making {}", member.folder.display()))?;
        if !member.folder.join("conf").exists() {
            (config["node_name"], config["data_dir"]) = (name.into(), "data".into());
            config["retry_join"] = others.iter().map(|other| other.gossip.as_str()).collect();
            config["retry_interval"] = "1s".into();
            fs::create_dir(member.folder.join("conf"))?;
            fs::write(member.folder.join("conf/base.json"), format!("{config:#}\n"))?;
        }
        member.start()?;
        Ok(member)
    }

    /// Starts the process, and keeps the ports that its peers know for later starts.
    pub(crate) fn start(&mut self) -> Result<()> {
        ensure!(!self.runs()?, "it runs already");
        let log = File::options().create(true).append(true).open(self.folder.join("log"))?;
        let mut command = Command::new(&self.binary);
        command
            .args([if self.is_server { "server" } else { "agent" }, "--json", "--config-dir", "conf"])
            .current_dir(&self.folder);
        let child = self.child.insert(command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(log).spawn()?);
        let mut line = String::new();
        BufReader::new(child.stdout.take().expect("it was asked for above")).read_line(&mut line)?;
        let told: Value =
            serde_json::from_str(&line).ok().with_context(|| format!("a node did not start\n{}", self.last_words()))?;
        [self.rpc, self.http, self.gossip, self.admin] = ["rpc", "http", "serf_lan", "admin"]
            .map(|name| told["listening"][name].as_str().unwrap_or_default().to_owned());
        let port = |address: &str| address.parse().map(|address: SocketAddr| address.port());
        let dns = told["listening"]["dns"].as_str().unwrap_or_default();
        // With a fixed server or gossip port, HTTP and DNS would go to their default ports.
        let mut ports =
            json!({"ports": {"serf_lan": port(&self.gossip)?, "http": port(&self.http)?, "dns": port(dns)?}});
        if self.is_server {
            ports["ports"]["server"] = port(&self.rpc)?.into();
        }
        Ok(fs::write(self.folder.join("conf/ports.json"), format!("{ports:#}\n"))?)
    }

    /// Sends a signal, by the name that kill(1) knows, and waits for the end of the process.
    pub(crate) fn end(&mut self, signal: &str) -> Result<()> {
        let runs = self.runs()?;
        let pid = self.child.as_ref().filter(|_| runs).context("it does not run")?.id();
        succeed(Command::new("kill").args(["-s", signal, &pid.to_string()]))?;
        wait(|| Ok(!self.runs()?)).with_context(|| format!("a node did not stop\n{}", self.last_words()))
    }

    /// Waits until it answers a stale read, which it does once it has caught up with a leader.
    pub(crate) fn wait_caught_up(&self) -> Result<()> {
        let mut read = Command::new(&self.binary);
        read.args(["rpc", "call", "Catalog.ListNodes", "--stale", "--server", &self.rpc]);
        wait(|| Ok(read.output()?.status.success()))
            .with_context(|| format!("a server did not catch up\n{}", self.last_words()))
    }

    /// Name and last lines of its log.
    pub(crate) fn last_words(&self) -> String {
        let path = self.folder.join("log");
        let log = fs::read_to_string(&path).unwrap_or_default();
        let lines: Vec<&str> = log.lines().collect();
        format!("{}:\n{}", path.display(), lines[lines.len().saturating_sub(30)..].join("\n"))
    }

    fn runs(&mut self) -> io::Result<bool> {
        self.child.as_mut().map_or(Ok(false), |child| Ok(child.try_wait()?.is_none()))
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        if let Some(child) = &mut self.child {
            // An error means that the process has exited already.
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

fn wait(mut is_done: impl FnMut() -> Result<bool>) -> Result<()> {
    let start = Instant::now();
    while !is_done()? {
        ensure!(start.elapsed() < SETTLE_LIMIT, "not within {SETTLE_LIMIT:?}");
        thread::sleep(Duration::from_millis(50));
    }
    Ok(())
}
