//! Servers behind links, with one service of each RPC system whose handlers record their runs.
use std::{
    future::{pending, ready},
    io,
    net::SocketAddr,
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use futures_util::{StreamExt, future::join_all, stream};
use parking_lot::Mutex;
use proconsul_proto_public::pbdns::{
    QueryRequest, QueryResponse,
    dns_service_client::DnsServiceClient,
    dns_service_server::{DnsService, DnsServiceServer},
};
use proconsul_rpc::{
    Balance, CallError, Changes, Channel, Client, ClientBuilder, GrpcServerSettings, Incoming, Method, NotLeader,
    Route, Server, ServingStatus, Streaming, Watched, internal::ServerExt,
};
use serde::{Deserialize, Serialize};
use tokio::{
    io::DuplexStream,
    sync::watch,
    time::{Instant, sleep},
};
use tonic::{Request, Response, Status};
use tower::filter::FilterLayer;

use super::link::{Link, relay};

pub(crate) const MS: Duration = Duration::from_millis(1);
pub(crate) const SECOND: Duration = Duration::from_secs(1);
pub(crate) const SYSTEMS: [System; 2] = [System::NetRpc, System::Grpc];

/// Time in which a client hears of a stop over a fast link.
pub(crate) const STOP_HEARD_AFTER: Duration = Duration::from_millis(100);

/// Time after which a new outlier returns.
pub(crate) const FIRST_EJECTION: Duration = Duration::from_secs(10);

/// Time that a handler of a cold server takes longer.
const COLD_DELAY: Duration = Duration::from_millis(100);

/// Errors that a handler may have got from its own calls, and that once meant something to a client.
pub(crate) const PASSED_ON: [&str; 4] = [
    "rpc: refused: unknown token",
    "No cluster leader",
    "reading the manifest: EOF",
    "rate limit exceeded, try again later or against a different server",
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum System {
    NetRpc,
    Grpc,
}

/// A request. Its reply is the number of the server.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Job {
    pub(crate) id: usize,
    pub(crate) is_repeatable: bool,
    pub(crate) millis: u32,
    pub(crate) error: Option<String>,
    pub(crate) padding: String,
    /// Size of a gRPC reply.
    pub(crate) reply_bytes: usize,
    pub(crate) harm: Option<Harm>,
}

/// What a request does to every server that runs it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Harm {
    Crashes,
    /// The server crashes, and is back at once.
    Restarts,
    /// The server no longer responds even to pings, as if its only worker were blocked.
    Blocks,
}

impl Job {
    pub(crate) fn read(millis: u32) -> Self {
        Self { is_repeatable: true, ..Self::write(millis) }
    }

    pub(crate) fn write(millis: u32) -> Self {
        Self { millis, ..Self::default() }
    }

    pub(crate) async fn send(self, client: &Client, system: System) -> Result<usize, CallError> {
        match (system, self.is_repeatable) {
            (System::NetRpc, true) => client.call_repeatable("Jobs.Run", &self).await,
            (System::NetRpc, false) => client.call("Jobs.Run", &self).await,
            (System::Grpc, true) => self.send_on(client.channel().repeatable(), None).await,
            (System::Grpc, false) => self.send_on(client.channel(), None).await,
        }
    }

    /// Runs the job at the start of a stream that echoes these items.
    pub(crate) async fn echo(self, client: &Client, items: Vec<u8>) -> Result<Streaming<u8, CallError>, CallError> {
        EchoClient::new(client).echo(self, Streaming::of(items)).await
    }

    pub(crate) async fn send_on(self, channel: Channel, limit: Option<Duration>) -> Result<usize, CallError> {
        let mut request =
            Request::new(QueryRequest { msg: proconsul_msgpack::to_vec(&self).unwrap().into(), protocol: 0 });
        limit.inspect(|limit| request.set_timeout(*limit));
        Ok(DnsServiceClient::new(channel).query(request).await?.get_ref().msg[0].into())
    }
}

/// The request of a read, with the fields of Consul's.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct Query {
    pub(crate) allow_stale: bool,
    pub(crate) min_query_index: u64,
    /// Seconds for which a server holds the query if it has not reached that index.
    pub(crate) max_query_time: u64,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct Indexed {
    pub(crate) index: u64,
}

/// One run of a handler.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Run {
    pub(crate) job: usize,
    /// Time since which its server was unlisted or stopping.
    pub(crate) gone_since: Option<Instant>,
}

#[derive(Default)]
pub(crate) struct Machine {
    number: u8,
    pub(crate) link: watch::Sender<Link>,
    pub(crate) value: Watched<u64>,
    pub(crate) state: Mutex<State>,
    /// Each running handler holds a clone.
    running: Arc<()>,
}

#[derive(Default)]
pub(crate) struct State {
    pub(crate) server: Option<Server>,
    pub(crate) runs: Vec<Run>,
    pub(crate) dials: usize,
    pub(crate) queries: usize,
    /// Dials never end.
    pub(crate) drops_dials: bool,
    /// A layer refuses every call.
    pub(crate) refuses: bool,
    /// Calls that this layer has refused.
    pub(crate) refusals: usize,
    /// The handlers of jobs and of watches return `NotLeader`.
    pub(crate) is_follower: bool,
    /// Calls that the handlers have refused in that way.
    pub(crate) follower_refusals: usize,
    /// No handler returns, but the server responds to pings.
    pub(crate) hangs: bool,
    /// Every handler fails at once.
    pub(crate) fails: bool,
    /// The error of every query of a watch.
    pub(crate) watch_error: Option<&'static str>,
    /// So many further handlers take longer by [`COLD_DELAY`].
    pub(crate) cold_calls: u32,
    /// The age at which the next server closes its gRPC connections.
    pub(crate) max_connection_age: Option<Duration>,
    /// Index of the state that stale reads see.
    pub(crate) index: u64,
    /// Index of the leader, which gets the reads that are not stale, and a blocking query whose index this server lacks.
    pub(crate) forwards_to: Option<u64>,
    /// Stale reads get the error of Consul's rate limit.
    pub(crate) limits_reads: bool,
    /// Every handler takes the connections down with it.
    pub(crate) crashes: bool,
    /// The link has been slow or frozen, so nobody knows when the client hears of a stop.
    pub(crate) was_slow: bool,
    unlisted_since: Option<Instant>,
    stopped_since: Option<Instant>,
}

impl Machine {
    /// Starts the server, and kills the one before it.
    pub(crate) async fn start(self: &Arc<Self>) {
        let [runs, watches, reads, admits] = [(); 4].map(|()| Arc::clone(self));
        let admit = move |call: Incoming| {
            let mut state = admits.state.lock();
            state.refusals += usize::from(state.refuses);
            if state.refuses { Err("not now") } else { Ok(call) }
        };
        let server = Server::builder()
            .service(Method::once("Jobs.Run", move |_, job| {
                let machine = Arc::clone(&runs);
                async move {
                    machine.check_leadership()?;
                    Ok(machine.run(job).await?)
                }
            }))
            .service(Method::watch("Jobs.Value", move |_, _: u8| {
                watches.state.lock().queries += 1;
                if watches.state.lock().crashes {
                    watches.cut();
                }
                let error = watches.state.lock().watch_error;
                let error = error.map(Into::into).or_else(|| Some(watches.check_leadership().err()?.into()));
                ready(error.map_or(Ok(watches.value.clone()), Err))
            }))
            .service(Method::once("Jobs.Read", move |_, query: Query| {
                let State { index, limits_reads, forwards_to, .. } = *reads.state.lock();
                let index =
                    forwards_to.filter(|_| !query.allow_stale || index < query.min_query_index).unwrap_or(index);
                async move {
                    if limits_reads {
                        return Err(proconsul_types::WireText::RATE_LIMITED.as_str().into());
                    }
                    if index < query.min_query_index {
                        sleep(Duration::from_secs(query.max_query_time)).await;
                    }
                    Ok(Indexed { index })
                }
            }))
            .service(EchoServer::from_arc(Arc::clone(self)))
            .grpc(DnsServiceServer::from_arc(Arc::clone(self)))
            .layer(FilterLayer::new(admit));
        let max_age = self.state.lock().max_connection_age;
        let server = match max_age {
            Some(age) => server.grpc_settings(GrpcServerSettings::default().max_connection_age(age)),
            None => server,
        };
        let server = server.in_memory().await.unwrap();
        self.kill();
        let mut state = self.state.lock();
        state.server = Some(server);
        state.stopped_since = None;
    }

    pub(crate) fn kill(&self) {
        self.cut();
        self.state.lock().server = None;
    }

    pub(crate) fn stop(&self) {
        let mut state = self.state.lock();
        if let Some(server) = state.server.take() {
            state.stopped_since = Some(Instant::now() + STOP_HEARD_AFTER);
            tokio::spawn(server.stop(SECOND * 10));
        }
    }

    /// Sets the health of a service, or with "" of the server.
    pub(crate) async fn set_serving(&self, service: &str, is_serving: bool) {
        let reporter = self.state.lock().server.as_ref().unwrap().health().clone();
        let status = if is_serving { ServingStatus::Serving } else { ServingStatus::NotServing };
        reporter.set_service_status(service, status).await;
    }

    pub(crate) fn cut(&self) {
        self.link.send_modify(|link| link.cuts += 1);
    }

    pub(crate) fn freeze(&self, is_frozen: bool) {
        self.state.lock().was_slow = true;
        self.link.send_modify(|link| link.is_frozen = is_frozen);
    }

    /// Refuses a call if this server is a follower.
    fn check_leadership(&self) -> Result<(), NotLeader> {
        let mut state = self.state.lock();
        state.follower_refusals += usize::from(state.is_follower);
        if state.is_follower { Err(NotLeader) } else { Ok(()) }
    }

    async fn run(&self, job: Job) -> Result<u8, String> {
        let _running = Arc::clone(&self.running);
        {
            let mut state = self.state.lock();
            let gone_since =
                state.unlisted_since.into_iter().chain(state.stopped_since.filter(|_| !state.was_slow)).min();
            state.runs.push(Run { job: job.id, gone_since });
            if state.fails {
                return Err("no database".to_owned());
            }
            if state.crashes {
                self.cut();
            }
        }
        match job.harm {
            Some(Harm::Crashes) => self.kill(),
            Some(Harm::Restarts) => self.cut(),
            Some(Harm::Blocks) => self.freeze(true),
            None => {}
        }
        if self.state.lock().hangs {
            return pending().await;
        }
        let still_cold = self.state.lock().cold_calls.checked_sub(1);
        self.state.lock().cold_calls = still_cold.unwrap_or(0);
        sleep(MS * job.millis + still_cold.map_or(Duration::ZERO, |_| COLD_DELAY)).await;
        job.error.map_or(Ok(self.number), Err)
    }

    pub(crate) async fn dial(self: Arc<Self>, route: Route) -> io::Result<DuplexStream> {
        self.state.lock().dials += 1;
        if self.state.lock().drops_dials {
            return pending().await;
        }
        let link = *self.link.borrow();
        if !link.has_proxy {
            sleep(link.round_trip).await;
        }
        match &self.state.lock().server {
            Some(server) => Ok(relay(self.link.subscribe(), server.connect_in_memory(route)?)),
            None if link.has_proxy => Ok(relay(self.link.subscribe(), tokio::io::duplex(1).0)),
            None => Err(io::ErrorKind::ConnectionRefused.into()),
        }
    }
}

#[proconsul_rpc::service]
trait Echo {
    async fn echo(&self, job: Job, items: Streaming<u8>) -> proconsul_rpc::Result<Streaming<u8>>;
}

impl Echo for Machine {
    async fn echo(&self, job: Job, items: Streaming<u8>) -> proconsul_rpc::Result<Streaming<u8>> {
        self.check_leadership()?;
        let pause = MS * job.millis;
        self.run(Job { millis: 1, ..job }).await?;
        let running = stream::repeat(Arc::clone(&self.running));
        Ok(Streaming::new(items.zip(running).then(move |(item, _)| async move {
            sleep(pause).await;
            item
        })))
    }
}

#[tonic::async_trait]
impl DnsService for Machine {
    async fn query(&self, request: Request<QueryRequest>) -> Result<Response<QueryResponse>, Status> {
        let job: Job = proconsul_msgpack::from_slice(&request.get_ref().msg).unwrap();
        self.check_leadership()?;
        let length = job.reply_bytes.max(1);
        let result = self.run(job).await;
        result.map(|number| Response::new(QueryResponse { msg: Bytes::from(vec![number; length]) })).map_err(|text| {
            let mut status = Status::unavailable(text);
            status.metadata_mut().insert("proconsul-not-run", 1.into());
            status
        })
    }
}

pub(crate) struct World {
    pub(crate) machines: Vec<Arc<Machine>>,
    list: watch::Sender<Vec<SocketAddr>>,
}

impl World {
    pub(crate) async fn new(servers: u8) -> Self {
        proconsul_testkit::ensure_seeded();
        let machines = (0..servers).map(|number| Arc::new(Machine { number, ..Machine::default() })).collect();
        let world = Self { machines, list: watch::Sender::default() };
        for machine in &world.machines {
            machine.start().await;
        }
        world.list(&Vec::from_iter(0..servers.into()));
        world
    }

    /// Replaces the list that clients discover.
    pub(crate) fn list(&self, listed: &[usize]) {
        for (number, machine) in self.machines.iter().enumerate() {
            let since = &mut machine.state.lock().unlisted_since;
            *since = since.or(Some(Instant::now())).filter(|_| !listed.contains(&number));
        }
        self.list.send_replace(listed.iter().map(|number| address(*number)).collect());
    }

    /// Returns a builder that can reach the servers, but does not know them.
    pub(crate) fn connecting(&self) -> ClientBuilder {
        let machines = self.machines.clone();
        Client::builder()
            .connect_with(move |address, route| Arc::clone(&machines[usize::from(address.port() - 1)]).dial(route))
    }

    pub(crate) fn builder(&self) -> ClientBuilder {
        let mut lists = self.list.subscribe();
        lists.mark_changed();
        self.connecting().discover(stream::unfold(lists, |mut lists| async {
            lists.changed().await.ok()?;
            let list = lists.borrow_and_update().clone();
            Some((list, lists))
        }))
    }

    pub(crate) async fn client(&self) -> Client {
        self.builder().build().await.unwrap()
    }

    pub(crate) async fn sticky_client(&self) -> Client {
        self.builder().balance(Balance::StickyWrites).build().await.unwrap()
    }

    pub(crate) fn set_links(&self, change: impl Fn(&mut Link)) {
        self.machines.iter().for_each(|machine| machine.link.send_modify(&change));
    }

    /// Makes this server the leader, and all others followers. `None`: there is no leader.
    pub(crate) fn elect(&self, leader: Option<usize>) {
        for (number, machine) in self.machines.iter().enumerate() {
            machine.state.lock().is_follower = leader != Some(number);
        }
    }

    /// Returns the number of calls that each server has refused as a follower since the last count.
    pub(crate) fn take_follower_refusals(&self) -> Vec<usize> {
        self.machines.iter().map(|machine| std::mem::take(&mut machine.state.lock().follower_refusals)).collect()
    }

    pub(crate) fn runs(&self) -> Vec<Run> {
        self.machines.iter().flat_map(|machine| machine.state.lock().runs.clone()).collect()
    }

    /// Returns the number of handlers that each server has run since the last count.
    pub(crate) fn take_counts(&self) -> Vec<usize> {
        self.machines.iter().map(|machine| std::mem::take(&mut machine.state.lock().runs).len()).collect()
    }

    /// Returns the number of attempts that have reached a handler, or that a layer has refused.
    pub(crate) fn attempts(&self) -> usize {
        self.runs().len() + self.machines.iter().map(|machine| machine.state.lock().refusals).sum::<usize>()
    }

    /// Returns the number of dials that each server has got.
    pub(crate) fn dials(&self) -> Vec<usize> {
        self.machines.iter().map(|machine| machine.state.lock().dials).collect()
    }

    pub(crate) fn running(&self) -> usize {
        self.machines.iter().map(|machine| Arc::strong_count(&machine.running) - 1).sum()
    }
}

/// A server's handlers hold its machine, which holds the server.
impl Drop for World {
    fn drop(&mut self) {
        self.machines.iter().for_each(|machine| machine.kill());
    }
}

pub(crate) fn address(number: usize) -> SocketAddr {
    ([127, 0, 0, 1], number as u16 + 1).into()
}

pub(crate) fn watch_value(client: &Client) -> Changes<u64> {
    client.watch("Jobs.Value", 0_u8)
}

/// Begins a call at each interval, whatever the earlier calls take, and returns their results.
pub(crate) async fn at_intervals<F: Future>(interval: Duration, calls: impl IntoIterator<Item = F>) -> Vec<F::Output> {
    let calls = calls.into_iter().zip(0..).map(async |(call, number)| {
        sleep(interval * number).await;
        Box::pin(call).await
    });
    join_all(calls).await
}

pub(crate) async fn timed<T>(future: impl Future<Output = T>) -> (T, Duration) {
    let began = Instant::now();
    (future.await, began.elapsed())
}

/// Runs a future, and makes a change after `delay`.
pub(crate) async fn meanwhile<T>(future: impl Future<Output = T>, delay: Duration, change: impl AsyncFnOnce()) -> T {
    let change = async {
        sleep(delay).await;
        change().await;
    };
    tokio::join!(Box::pin(future), change).0
}

/// Runs a simulation with the seeds that `cargo xtask sim` asks for, or else with the first `quick` seeds, and reports its violations.
pub(crate) fn check_seeds<I: std::fmt::Debug>(quick: u64, run: impl Fn(u64) -> Result<(), (I, String)>) {
    let number = |name| std::env::var(name).ok().map(|value| value.parse::<u64>().expect("a number"));
    let from = number("SIM_FROM").unwrap_or(0);
    let seeds = from..from + number("SIM_SEEDS").unwrap_or(quick);
    let report =
        |seed| run(seed).err().map(|(invariant, seen)| format!("seed {seed} breaks {invariant:?}: {seen}\n\n"));
    let violations: String = seeds.filter_map(report).take(5).collect();
    assert!(violations.is_empty(), "{violations}repeat one with `cargo xtask sim rpc --seeds 1 --from SEED`");
}

/// Waits for a connection of this RPC system.
pub(crate) async fn wait_for_connection(client: &Client, system: System) {
    match system {
        System::NetRpc => client.wait_for_connection(SECOND * 10).await.unwrap(),
        System::Grpc => client.channel().wait_for_connection(SECOND * 10).await.unwrap(),
    }
}

/// Begins so many calls at once, each of which takes a second.
pub(crate) async fn burst(client: &Client, system: System, calls: usize) {
    let calls = (0..calls).map(|_| Box::pin(Job::write(1000).send(client, system)));
    futures_util::future::try_join_all(calls).await.unwrap();
}
