//! Three processes of the example. They reach each other through relays, which a test can cut, and clients reach them directly.
use std::{collections::VecDeque, fs, net::SocketAddr, path::Path, time::Duration};

use proconsul_rpc::{Certificates, Client, ClientBuilder, Result, Watched};
use proconsul_testkit::{Process, ReservedPort, command, until};
use proconsul_tls::create::{self, CaRequest, CertRequest, Kind};
use rustix::process::{Pid, Signal, kill_process};
use serde::{Deserialize, Serialize};
use tempfile::TempDir;
use tokio::{
    io::copy_bidirectional,
    net::{TcpListener, TcpStream},
    sync::watch,
};

pub(crate) const SERVERS: usize = 3;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Job {
    pub(crate) id: u64,
    pub(crate) payload: String,
}

/// The methods of the example's service that the tests call.
#[proconsul_rpc::service]
pub(crate) trait Queue {
    #[rpc(repeatable)]
    async fn submit(&self, key: String, payload: String) -> Result<Job>;
    #[rpc(repeatable)]
    async fn list(&self) -> Result<VecDeque<Job>>;
    #[rpc(repeatable)]
    async fn list_stale(&self) -> Result<VecDeque<Job>>;
    #[rpc(watch)]
    async fn length(&self) -> Result<Watched<usize>>;
}

pub(crate) struct Cluster {
    pub(crate) processes: [Option<Process>; SERVERS],
    pub(crate) ports: [ReservedPort; SERVERS],
    /// The address at which each server reaches each server.
    routes: Vec<Vec<SocketAddr>>,
    /// The server whose relays deliver nothing.
    pub(crate) isolated: watch::Sender<Option<usize>>,
    folder: TempDir,
}

impl Cluster {
    pub(crate) async fn start() -> Self {
        let (ports, isolated) = ([(); SERVERS].map(|()| ReservedPort::new()), watch::Sender::new(None));
        let mut routes = vec![ports.iter().map(|port| port.address).collect::<Vec<_>>(); SERVERS];
        for (from, addresses) in routes.iter_mut().enumerate() {
            for (to, address) in addresses.iter_mut().enumerate().filter(|(to, _)| *to != from) {
                *address = relay(*address, [from, to], isolated.subscribe()).await;
            }
        }
        let folder = tempfile::tempdir().unwrap();
        write_certificates(folder.path());
        let mut cluster = Self { processes: Default::default(), ports, routes, isolated, folder };
        (0..SERVERS).for_each(|server| cluster.restart(server));
        cluster
    }

    pub(crate) fn restart(&mut self, server: usize) {
        self.processes[server] = None;
        let mut serve = self.command(&self.routes[server]);
        self.processes[server] = Some(Process::start(serve.args(["serve", &server.to_string()])).unwrap());
    }

    pub(crate) fn signal(&self, server: usize, signal: Signal) {
        kill_process(Pid::from_child(&self.processes[server].as_ref().unwrap().child), signal).unwrap();
    }

    /// Runs one of the example's client commands, and returns what it prints.
    pub(crate) async fn run(&self, arguments: &[&str]) -> String {
        let mut client = self.command(&self.addresses());
        client.args(arguments);
        let output = tokio::task::spawn_blocking(move || client.output()).await.unwrap().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap()
    }

    fn command(&self, servers: &[SocketAddr]) -> std::process::Command {
        let mut queue = command(env!("CARGO_BIN_EXE_queue"));
        queue.current_dir(&self.folder).arg(Vec::from_iter(servers.iter().map(SocketAddr::to_string)).join(","));
        queue
    }

    fn addresses(&self) -> [SocketAddr; SERVERS] {
        self.ports.each_ref().map(|port| port.address)
    }

    /// `role` is `server` or `client`.
    pub(crate) fn certificates(&self, role: &str) -> Certificates {
        let file = |suffix| self.folder.path().join(format!("dc1-{role}-consul-0{suffix}.pem"));
        Certificates::from_files(self.folder.path().join("consul-agent-ca.pem"), file(""), file("-key"))
    }

    fn builder(&self) -> ClientBuilder {
        Client::builder().tls(self.certificates("client"))
    }

    pub(crate) async fn client(&self) -> QueueClient {
        QueueClient::new(&self.builder().servers(self.addresses()).build().await.unwrap())
    }

    /// Returns a client that asks only this server, and only once.
    pub(crate) async fn client_of(&self, server: usize) -> QueueClient {
        let builder = self.builder().servers([self.ports[server].address]).hold(Duration::ZERO);
        QueueClient::new(&builder.timeout(Duration::from_secs(5)).build().await.unwrap())
    }

    /// Waits until a server answers a consistent read, and returns that server.
    pub(crate) async fn leader(&self) -> usize {
        until("a leader", async || {
            for server in 0..SERVERS {
                if self.client_of(server).await.list().await.is_ok() {
                    return Some(server);
                }
            }
            None
        })
        .await
    }
}

fn write_certificates(folder: &Path) {
    let ca = create::ca(&CaRequest::default()).unwrap();
    fs::write(folder.join("consul-agent-ca.pem"), &ca.cert_pem).unwrap();
    for (role, kind) in [("server", Kind::Server { node: None }), ("client", Kind::Client)] {
        let pair = create::cert(&CertRequest { kind, ..CertRequest::default() }, &ca.cert_pem, &ca.key_pem).unwrap();
        fs::write(folder.join(format!("dc1-{role}-consul-0.pem")), pair.cert_pem).unwrap();
        fs::write(folder.join(format!("dc1-{role}-consul-0-key.pem")), pair.key_pem).unwrap();
    }
}

/// Returns the address of a relay to `target`. While one of its `ends` is isolated, it keeps its connections open and delivers nothing.
async fn relay(target: SocketAddr, ends: [usize; 2], isolated: watch::Receiver<Option<usize>>) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let is_cut = move |isolated: &Option<usize>| isolated.is_some_and(|server| ends.contains(&server));
    tokio::spawn(async move {
        while let Ok((mut near, _)) = listener.accept().await {
            let mut isolated = isolated.clone();
            tokio::spawn(async move {
                let Ok(mut far) = TcpStream::connect(target).await else { return };
                let _ = (near.set_nodelay(true), far.set_nodelay(true));
                tokio::select! {
                    biased;
                    _ = isolated.wait_for(is_cut) => {}
                    _ = copy_bidirectional(&mut near, &mut far) => return,
                }
                // Bytes are lost by now, so the connection closes once the partition heals.
                let _ = isolated.wait_for(|isolated| !is_cut(isolated)).await;
            });
        }
    });
    address
}
