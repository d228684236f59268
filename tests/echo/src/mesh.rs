//! The gRPC echo with mTLS and an intention: on `proconsul-mesh`, and on tonic behind two Envoy sidecars.
//!
//! Each system has its own agent, whose CPU time counts too. Their rounds are interleaved.
use std::{
    env, fs, io,
    net::{SocketAddr, TcpListener, TcpStream},
    path::PathBuf,
    process::{self, Command},
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use echo_peers::{
    load::{Load, follow_commands},
    net::ANY_PORT,
    with_tonic::{Client, EchoServer, Transport},
};
use proconsul_mesh::Mesh;
use proconsul_rpc::{Channel, Server};
use tokio::runtime::Runtime;

use crate::{System, measure::Process};

const START_TIMEOUT: Duration = Duration::from_secs(30);
const PAYLOAD_BYTES: &str = "100";

#[derive(clap::Args)]
pub struct Options {
    /// The program `proconsul`. `envoy` is taken from the PATH.
    agent: PathBuf,
    /// The service's protocol. With `tcp`, the sidecars authorize connections and not calls.
    #[arg(long, default_value = "grpc", value_parser = ["grpc", "tcp"])]
    protocol: String,
    /// Calls in flight, on one connection.
    #[arg(long, value_delimiter = ',', default_value = "1,64", value_parser = clap::value_parser!(u16).range(1..))]
    in_flight: Vec<u16>,
    /// Rounds of each system.
    #[arg(long, default_value_t = 9, value_parser = clap::value_parser!(u16).range(1..))]
    rounds: u16,
    /// Length of a round in milliseconds.
    #[arg(long, default_value_t = 400)]
    millis: u64,
}

/// The columns of the table.
type Figures = [f64; 5];

pub fn measure(options: &Options) -> Result<()> {
    println!(
        "| in flight | system | CPU µs | p50 µs | p99 µs | resident MB | with the agent |\n|---|---|--:|--:|--:|--:|--:|"
    );
    for &in_flight in &options.in_flight {
        let mut systems = [Deployment::native(options, in_flight)?, Deployment::with_sidecars(options, in_flight)?];
        let mut rounds = [Vec::new(), Vec::new()];
        for _ in 0..=options.rounds {
            for (system, rounds) in systems.iter_mut().zip(&mut rounds) {
                rounds.push(system.round(options.millis)?);
            }
        }
        // The first round warms up.
        let [native, sidecars] = rounds.map(|mut rounds| medians(&mut rounds[1..]));
        let ratios = std::array::from_fn(|column| sidecars[column] / native[column]);
        for (name, row) in [("proconsul-mesh", native), ("tonic and two Envoys", sidecars), ("ratio", ratios)] {
            println!("| {in_flight} | {name} | {} |", row.map(|figure| format!("{figure:.1}")).join(" | "));
        }
    }
    Ok(())
}

fn medians(rounds: &mut [Figures]) -> Figures {
    std::array::from_fn(|column| {
        rounds.sort_by(|one, other| one[column].total_cmp(&other[column]));
        rounds[rounds.len() / 2][column]
    })
}

/// All processes of one system.
struct Deployment {
    client: Process,
    /// The server, and the sidecars.
    others: Vec<Process>,
    agent: Agent,
}

impl Deployment {
    fn native(options: &Options, in_flight: u16) -> Result<Self> {
        let agent = Agent::start(options)?;
        let server = agent.start_role(&["mesh-server"])?;
        let address = server.response(Duration::ZERO)?;
        let mut client = agent.start_role(&["mesh-client", &address, &in_flight.to_string(), PAYLOAD_BYTES])?;
        client.command("connect 1", Duration::ZERO)?;
        Ok(Self { client, others: vec![server], agent })
    }

    fn with_sidecars(options: &Options, in_flight: u16) -> Result<Self> {
        let agent = Agent::start(options)?;
        let tonic = System::Tonic.to_string();
        let server = agent.start_role(&["server", &tonic, &in_flight.to_string()])?;
        let address: SocketAddr = server.response(Duration::ZERO)?.parse()?;
        let inbound = agent.start_sidecar("echo", address.port(), "")?;
        let [upstream] = free_addresses()?;
        let upstreams = format!(r#"{{ destination_name = "echo", local_bind_port = {} }}"#, upstream.port());
        let outbound = agent.start_sidecar("caller", address.port(), &upstreams)?;
        let client = retry(|| {
            TcpStream::connect(upstream)?;
            let mut client =
                agent.start_role(&["client", &tonic, &upstream.to_string(), &in_flight.to_string(), PAYLOAD_BYTES])?;
            client.command("connect 1", Duration::ZERO).map(|_| client)
        })?;
        Ok(Self { client, others: vec![server, inbound, outbound], agent })
    }

    fn round(&mut self, millis: u64) -> Result<Figures> {
        let before = self.sum(Process::cpu_nanos)?;
        let calls = self.client.command(&format!("run {millis}"), Duration::from_millis(millis))?;
        let cpu = (self.sum(Process::cpu_nanos)? - before) / calls as f64;
        let p50 = self.client.command("percentile 50", Duration::ZERO)? as f64;
        let p99 = self.client.command("percentile 99", Duration::ZERO)? as f64;
        let memory = self.sum(Process::resident_bytes)?;
        Ok([cpu / 1e3, p50 / 1e3, p99 / 1e3, (memory - self.agent.process.resident_bytes()?) / 1e6, memory / 1e6])
    }

    fn sum(&self, figure: fn(&Process) -> Result<f64>) -> Result<f64> {
        self.others.iter().chain([&self.client, &self.agent.process]).map(figure).sum()
    }
}

/// A server in memory, whose only intention lets `caller` call `echo`.
struct Agent {
    process: Process,
    program: PathBuf,
    variables: [(&'static str, String); 2],
}

impl Agent {
    fn start(options: &Options) -> Result<Self> {
        let [http, grpc] = free_addresses()?;
        let ports = format!(
            "ports {{ http = {}, grpc = {}, server = 0, serf_lan = 0, serf_wan = -1, dns = -1, grpc_tls = -1, admin = -1 }}",
            http.port(),
            grpc.port()
        );
        let mut command = Command::new(&options.agent);
        command.args([
            "server",
            "--dev",
            "--log-level=error",
            "--hcl",
            &ports,
            "--hcl",
            r#"default_intention_policy = "deny""#,
        ]);
        let agent = Self {
            process: Process::launch(&mut command, "the agent".into())?,
            program: options.agent.clone(),
            variables: [("CONSUL_HTTP_ADDR", http.to_string()), ("CONSUL_GRPC_ADDR", grpc.to_string())],
        };
        let defaults = format!(r#"Kind = "service-defaults", Name = "echo", Protocol = "{}""#, options.protocol);
        retry(|| agent.apply(["config", "write"], &defaults))?;
        let intention =
            r#"Kind = "service-intentions", Name = "echo", Sources = [{ Name = "caller", Action = "allow" }]"#;
        retry(|| agent.apply(["config", "write"], intention))?;
        Ok(agent)
    }

    /// Runs a command that takes a file of HCL.
    fn apply(&self, command: [&str; 2], hcl: &str) -> Result<()> {
        let file = env::current_exe()?.with_file_name(format!("mesh-{}.hcl", process::id()));
        fs::write(&file, hcl)?;
        let output = Command::new(&self.program).args(command).arg(&file).envs(self.variables.clone()).output()?;
        fs::remove_file(file)?;
        ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        Ok(())
    }

    fn start_role(&self, arguments: &[&str]) -> Result<Process> {
        Process::launch(
            Command::new(env::current_exe()?).args(arguments).envs(self.variables.clone()),
            arguments.join(" "),
        )
    }

    /// Registers a service, and starts its Envoy with one worker, which is all that one connection can use.
    fn start_sidecar(&self, service: &str, port: u16, upstreams: &str) -> Result<Process> {
        let [public, admin] = free_addresses()?;
        let sidecar = format!(
            r#"port = {}, proxy {{ upstreams = [{upstreams}] }}, checks = [{{ ttl = "1h", status = "passing" }}]"#,
            public.port()
        );
        let definition = format!(
            r#"service {{ name = "{service}", address = "127.0.0.1", port = {port}, connect {{ sidecar_service {{ {sidecar} }} }} }}"#
        );
        self.apply(["services", "register"], &definition)?;
        let mut command = Command::new(&self.program);
        command.args(["connect", "envoy", "-sidecar-for", service, "-admin-bind", &admin.to_string()]);
        command.args(["--", "--concurrency", "1", "--log-level", "error"]).envs(self.variables.clone());
        let envoy = Process::launch(&mut command, format!("the sidecar of {service}"))?;
        retry(|| TcpStream::connect(public).context("Envoy does not listen"))?;
        Ok(envoy)
    }
}

fn free_addresses<const N: usize>() -> Result<[SocketAddr; N]> {
    let listeners = (0..N).map(|_| TcpListener::bind(ANY_PORT)).collect::<io::Result<Vec<_>>>()?;
    Ok(listeners.iter().map(TcpListener::local_addr).collect::<io::Result<Vec<_>>>()?[..].try_into()?)
}

fn retry<T>(attempt: impl Fn() -> Result<T>) -> Result<T> {
    let started = Instant::now();
    loop {
        match attempt() {
            Err(_) if started.elapsed() < START_TIMEOUT => thread::sleep(Duration::from_millis(200)),
            result => return result,
        }
    }
}

/// Serves as `echo` until standard input closes.
pub fn serve() -> Result<()> {
    let runtime = Runtime::new()?;
    let server = Server::builder().grpc(EchoServer);
    let instance = runtime.block_on(async { Mesh::join("echo").await?.register(server).bind(ANY_PORT).await })?;
    println!("{}", instance.address());
    io::copy(&mut io::stdin(), &mut io::sink())?;
    Ok(())
}

pub fn load(load: Load) -> Result<()> {
    follow_commands::<Client<ByName>>(load, 1)
}

#[derive(Clone)]
struct ByName;

impl Transport for ByName {
    type Channel = Channel;

    async fn connect(_: SocketAddr) -> Result<Channel> {
        Ok(Mesh::join("caller").await?.client("echo").await?.channel())
    }
}
