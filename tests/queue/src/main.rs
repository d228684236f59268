//! A job queue on three servers, which share one port between their clients and Raft. `docs/develop/replicated.md` explains it.
use std::{
    any::Any,
    collections::{BTreeMap, VecDeque},
    io,
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use futures_util::future::BoxFuture;
use proconsul_raft::{self as raft, Entry, Image, Output, Raft, StateMachine, storage::FileSystem};
use proconsul_rpc::{
    BoxError, Certificates, Client, HealthReporter, NotLeader, OwnDialler, OwnProtocol, Result, Server, ServingStatus,
    Watched,
};
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Job {
    id: u64,
    payload: String,
}

#[proconsul_rpc::service]
trait Queue {
    /// Adds a job. `key` is an idempotency key: a repeated call returns the result of the first one.
    #[rpc(repeatable)]
    async fn submit(&self, key: String, payload: String) -> Result<Job>;

    /// Removes the oldest job, and returns it.
    #[rpc(repeatable)]
    async fn claim(&self, key: String) -> Result<Option<Job>>;

    /// Returns the jobs. The result reflects every write that was acknowledged before this call.
    #[rpc(repeatable)]
    async fn list(&self) -> Result<VecDeque<Job>>;

    /// Returns the jobs that any one server has, which may lack the latest writes.
    #[rpc(repeatable)]
    async fn list_stale(&self) -> Result<VecDeque<Job>>;

    /// Follows the number of jobs.
    #[rpc(watch)]
    async fn length(&self) -> Result<Watched<usize>>;
}

#[derive(Serialize, Deserialize)]
enum Command {
    Submit { payload: String },
    Claim,
}

#[derive(Clone, Default, Serialize, Deserialize)]
struct State {
    jobs: VecDeque<Job>,
    /// The result of each write, by its idempotency key.
    results: BTreeMap<String, Option<Job>>,
    /// The log index of the last command. It is the same on every server that has this state.
    index: u64,
}

impl State {
    fn apply(&mut self, index: u64, (key, command): (String, Command)) -> Option<Job> {
        self.index = index;
        let run = || match command {
            Command::Submit { payload } => Some(self.jobs.push_back_mut(Job { id: index, payload }).clone()),
            Command::Claim => self.jobs.pop_front(),
        };
        self.results.entry(key).or_insert_with(run).clone()
    }
}

impl Image for State {
    fn write(&self, to: &mut dyn io::Write) -> io::Result<()> {
        Ok(serde_json::to_writer(to, self)?)
    }
}

#[derive(Default)]
struct Machine {
    state: Mutex<State>,
    length: Watched<usize>,
}

impl Machine {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("a panic in `apply` stops the server")
    }
}

impl StateMachine for Machine {
    fn apply(&self, entries: &[Entry]) -> Result<Vec<Output>, String> {
        let mut state = self.state();
        let mut outputs = Vec::<Output>::new();
        for entry in entries {
            // Raft's own entries, such as changes of the membership, need an output too.
            let command = (entry.kind == Entry::COMMAND).then(|| serde_json::from_slice(&entry.data));
            let command = command.transpose().map_err(|error| format!("entry {}: {error}", entry.index))?;
            outputs.push(Box::new(command.and_then(|command| state.apply(entry.index, command))));
        }
        self.length.set_at(state.index, state.jobs.len());
        Ok(outputs)
    }

    fn image(&self) -> Arc<dyn Image> {
        Arc::new(self.state().clone())
    }

    fn read(&self, from: &mut dyn io::Read) -> io::Result<Arc<dyn Image>> {
        Ok(Arc::new(serde_json::from_reader::<_, State>(io::BufReader::new(from))?))
    }

    fn replace(&self, _index: u64, image: Arc<dyn Image>) {
        let image: &State = (&*image as &dyn Any).downcast_ref().expect("only `read` and `image` make images");
        *self.state() = image.clone();
        self.length.set_at(image.index, image.jobs.len());
    }
}

struct Node {
    raft: Raft,
    machine: Arc<Machine>,
}

impl Node {
    async fn write(&self, key: String, command: Command) -> Result<Option<Job>> {
        match self.raft.propose(serde_json::to_vec(&(key, command))?.into(), Default::default()).await {
            Ok((_, output)) => Ok(*output.downcast().expect("`apply` returns this type")),
            // Nothing was appended to the log, so the client may send the call to another server.
            Err(raft::Error::NotLeader | raft::Error::Shutdown) => Err(NotLeader.into()),
            Err(error) => Err(error.into()),
        }
    }

    /// Until a restarted server has caught up, its state may be older than what it has returned before.
    fn caught_up(&self) -> Result<&Machine> {
        if self.raft.has_caught_up() { Ok(&self.machine) } else { Err("this server is still catching up".into()) }
    }
}

impl Queue for Node {
    async fn submit(&self, key: String, payload: String) -> Result<Job> {
        Ok(self.write(key, Command::Submit { payload }).await?.ok_or("the key was used for a claim")?)
    }

    async fn claim(&self, key: String) -> Result<Option<Job>> {
        self.write(key, Command::Claim).await
    }

    async fn list(&self) -> Result<VecDeque<Job>> {
        self.raft.confirm().await.map_err(|_| NotLeader)?;
        Ok(self.machine.state().jobs.clone())
    }

    async fn list_stale(&self) -> Result<VecDeque<Job>> {
        Ok(self.caught_up()?.state().jobs.clone())
    }

    async fn length(&self) -> Result<Watched<usize>> {
        Ok(self.caught_up()?.length.clone())
    }
}

/// The first byte of Raft's connections, as in Consul.
const RAFT: OwnProtocol = OwnProtocol::TypeByte(1);

/// Dials the other servers for Raft, which knows each of them by its position in the list.
struct Peers {
    dialler: OwnDialler,
    addresses: BTreeMap<String, String>,
}

impl raft::Connect for Peers {
    fn connect<'a>(&'a self, id: &'a str, _address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn raft::Stream>>> {
        Box::pin(async move {
            let address = self.addresses.get(id).ok_or(io::ErrorKind::NotFound)?;
            Ok(Box::new(self.dialler.connect(address).await?) as Box<dyn raft::Stream>)
        })
    }
}

/// Loads the files that `proconsul tls ca create` and `proconsul tls cert create` write. `role` is `server` or `client`.
fn certificates(role: &str) -> Certificates {
    let name = format!("dc1-{role}-consul-0");
    Certificates::from_files("consul-agent-ca.pem", format!("{name}.pem"), format!("{name}-key.pem"))
}

async fn serve(id: &str, addresses: &[&str]) -> Result<()> {
    let addresses =
        BTreeMap::from_iter((0..).zip(addresses).map(|(id, address)| (format!("{id}"), address.to_string())));
    let address = addresses.get(id).ok_or("the list has no server at this position")?.clone();
    let voter = |id: &String| raft::Server { id: id.clone(), address: id.clone(), voter: true };
    let configuration = raft::Configuration { servers: addresses.keys().map(voter).collect() };

    let peers = Arc::new(Peers { dialler: OwnDialler::new(RAFT, certificates("server"))?, addresses });
    let machine = Arc::new(Machine::default());
    let options = raft::Options::new(id, id, format!("data-{id}"));
    let raft = Raft::start(options, Arc::new(FileSystem), peers, machine.clone()).await?;
    if !raft.has_state() {
        raft.bootstrap(configuration).await?;
    }

    let (health, served) = (HealthReporter::new(), raft.clone());
    health.set_service_status("", ServingStatus::NotServing).await;
    let server = Server::builder()
        .tls(certificates("server"))
        .health(health.clone())
        .service(QueueServer::new(Node { raft: raft.clone(), machine }))
        .peer_protocol(RAFT, move |connection| {
            let raft = served.clone();
            async move { raft.serve(connection).await }
        })
        .bind(address)
        .await?;

    let mut view = raft.watch();
    tokio::select! {
        () = report_health(&raft, &health) => {}
        _ = view.wait_for(|view| view.failure.is_some()) => {}
        _ = tokio::signal::ctrl_c() => {}
    }
    // A leader that hands over spares its clients an election timeout. On a follower, this fails and does nothing.
    let _ = raft.transfer(None).await;
    raft.shutdown().await;
    server.stop(Duration::from_secs(5)).await;
    raft.view().failure.map_or(Ok(()), |failure| Err(BoxError::from(&*failure)))
}

/// Sends stale reads and watches to other servers while this one is catching up, or is cut off from its leader.
async fn report_health(raft: &Raft, health: &HealthReporter) {
    loop {
        let is_current = raft.state_age().is_some_and(|age| age < Duration::from_secs(3));
        health
            .set_service_status("", if is_current { ServingStatus::Serving } else { ServingStatus::NotServing })
            .await;
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

async fn connect(addresses: &[&str]) -> Result<QueueClient> {
    let builder = Client::builder().servers(addresses).tls(certificates("client")).timeout(Duration::from_secs(10));
    Ok(QueueClient::new(&builder.connect_timeout(Duration::from_secs(2)).build().await?))
}

#[tokio::main]
async fn main() -> Result<()> {
    // openraft logs every failed request. `proconsul-raft` logs each problem once, so turn openraft's own log off.
    tracing_subscriber::fmt().with_env_filter("info,openraft=off").with_writer(io::stderr).init();
    let arguments = Vec::from_iter(std::env::args().skip(1));
    let (servers, command) = arguments.split_first().ok_or("name the servers, separated by commas")?;
    let servers = Vec::from_iter(servers.split(','));
    match *Vec::from_iter(command.iter().map(String::as_str)) {
        ["serve", id] => serve(id, &servers).await?,
        ["submit", key, payload] => {
            println!("{:?}", connect(&servers).await?.submit(key.into(), payload.into()).await?)
        }
        ["claim", key] => println!("{:?}", connect(&servers).await?.claim(key.into()).await?),
        ["list"] => println!("{:?}", connect(&servers).await?.list().await?),
        ["watch"] => {
            let mut lengths = connect(&servers).await?.length();
            loop {
                println!("{:?}", lengths.changed().await);
            }
        }
        _ => return Err("the commands are: serve POSITION, submit KEY PAYLOAD, claim KEY, list, watch".into()),
    }
    Ok(())
}
