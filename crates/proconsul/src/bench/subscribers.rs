//! Subscriptions to the health of one service, and changes that every subscriber receives.
use std::{
    convert::Infallible,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, anyhow, bail};
use bytes::BytesMut;
use proconsul_client::{
    Client, Transport,
    grpc::{GrpcChannel, GrpcOptions},
    views::Source,
};
use proconsul_mux::{
    Route,
    driver::dial::{Via, dial},
};
use proconsul_proto::pbsubscribe::{NamedSubject, SubscribeRequest, Topic, subscribe_request::Subject};
use prost_reflect::prost::Message;
use serde_json::json;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    sync::mpsc,
    task::JoinSet,
    time::{sleep, timeout},
};
use tokio_stream::StreamExt;

use super::{
    Arguments, cpu,
    events::{Arrived, Subscriptions},
    load::micros,
    report::{Row, latencies},
    scenario::{ONCE, PREFIX, Scenario},
};

/// Default number of subscriptions.
const SUBSCRIPTIONS: u32 = 1_000;
/// Number of changes, one after another.
const CHANGES: u64 = 20;
/// Path of the method.
const SUBSCRIBE: &str = "/subscribe.StateChangeSubscription/Subscribe";
/// Time limit for connecting.
const CONNECT_MAX: Duration = Duration::from_secs(10);
/// Time limit for all snapshots, and for the last event of a change.
const ARRIVAL_MAX: Duration = Duration::from_secs(60);
/// Time for the server to come to rest before its memory is read.
const SETTLE: Duration = Duration::from_millis(500);
/// Size of one read from a connection.
const READ_BYTES: usize = 64 * 1024;
/// Reads that wait to be counted.
const READS_MAX: usize = 1_024;

pub(super) async fn run(scenario: &'static Scenario, arguments: &Arguments, clients: &[Client]) -> Result<Row> {
    let count = arguments.count.unwrap_or(SUBSCRIPTIONS);
    let via = arguments.tls.via_to(Route::InternalGrpc)?;
    first(arguments, &via).await?;
    let empty = cpu::of(arguments.pid)?;
    let connections = u32::from(arguments.connections).min(count);
    let mut subscribers = Subscribers::start(arguments, &via, count, connections);
    subscribers.all(u64::from(count), |arrived| arrived.snapshots, |_, _| ()).await?;
    sleep(SETTLE).await;
    let subscribed = cpu::of(arguments.pid)?;

    let (mut latency, mut last) = (latencies()?, Vec::new());
    let began = Instant::now();
    for change in 1..=CHANGES {
        let request = scenario.request(change)?;
        let written = Instant::now();
        clients[0].call_raw(scenario.row, &request, ONCE).await.map_err(|error| anyhow!("{}", error.in_full()))?;
        let mut slowest = 0;
        let record = |at: Instant, events| {
            let took = micros(at.saturating_duration_since(written));
            slowest = slowest.max(took);
            latency.saturating_record_n(took, events);
        };
        subscribers.all(u64::from(count), |arrived| arrived.events, record).await?;
        last.push(slowest);
    }
    let took = began.elapsed();
    let usage = subscribed.zip(cpu::of(arguments.pid)?);
    subscribers.connections.shutdown().await;

    last.sort_unstable();
    let last_ms = last[last.len() / 2] as f64 / 1e3;
    let mut facts = vec![("last_event_ms", format!("the last after {last_ms:.1} ms"), json!(last_ms))];
    if let (Some(empty), Some(subscribed)) = (empty, subscribed) {
        let each = (subscribed.resident as f64 - empty.resident as f64) / f64::from(count);
        facts.push(("bytes_per_subscription", format!("{each:.0} bytes each"), json!(each)));
    }
    let shape = format!("{count} on {connections}");
    Ok(Row { scenario: scenario.name, shape, calls: latency.len(), errors: 0, took, latency, usage, facts })
}

fn request(arguments: &Arguments) -> SubscribeRequest {
    let subject = NamedSubject { key: PREFIX.to_owned(), ..NamedSubject::default() };
    SubscribeRequest {
        topic: Topic::ServiceHealth.into(),
        subject: Some(Subject::NamedSubject(subject)),
        token: arguments.secret.token().reveal().to_string(),
        ..SubscribeRequest::default()
    }
}

/// Subscribes once by a complete client, which can say why a server refuses.
async fn first(arguments: &Arguments, via: &Via) -> Result<()> {
    let options = GrpcOptions { dial_timeout: CONNECT_MAX, retries: false, ..GrpcOptions::default() };
    let channel = GrpcChannel::new(arguments.server.clone(), Transport::Via(via.clone()), options);
    let event = async { channel.subscribe(request(arguments)).await?.next().await.transpose() };
    match timeout(ARRIVAL_MAX, event).await.context("a subscription has no first event")? {
        Ok(Some(_)) => Ok(()),
        Ok(None) => bail!("the server closed a subscription at once"),
        Err(status) => bail!("the server refuses a subscription: {} ({:?})", status.message(), status.code()),
    }
}

/// All subscriptions, with a task for each connection.
struct Subscribers {
    connections: JoinSet<Result<Infallible>>,
    arrivals: mpsc::Receiver<(Instant, Arrived)>,
}

impl Subscribers {
    fn start(arguments: &Arguments, via: &Via, count: u32, connections: u32) -> Self {
        let (reads, arrivals) = mpsc::channel(READS_MAX);
        let request = request(arguments).encode_to_vec();
        let mut tasks = JoinSet::new();
        for number in 0..connections {
            let share = count / connections + u32::from(number < count % connections);
            let subscriptions = Subscriptions::new(share as usize, SUBSCRIBE, &request);
            tasks.spawn(subscribe(arguments.server.clone(), via.clone(), subscriptions, reads.clone()));
        }
        Self { connections: tasks, arrivals }
    }

    /// Waits until `count` have arrived, and reports when and how many.
    async fn all(
        &mut self,
        count: u64,
        of: impl Fn(Arrived) -> u64,
        mut record: impl FnMut(Instant, u64),
    ) -> Result<()> {
        let mut missing = count;
        let arrive = async {
            while missing > 0 {
                tokio::select! {
                    Some((at, arrived)) = self.arrivals.recv() => {
                        let number = of(arrived);
                        if number > 0 {
                            record(at, number);
                        }
                        missing = missing.saturating_sub(number);
                    }
                    Some(ended) = self.connections.join_next() => {
                        let Err(error) = ended?;
                        return Err(error);
                    }
                    else => bail!("no connection is left"),
                }
            }
            anyhow::Ok(())
        };
        let arrived = timeout(ARRIVAL_MAX, arrive).await;
        arrived.map_err(|_| anyhow!("{missing} of {count} subscribers have nothing after {ARRIVAL_MAX:?}"))?
    }
}

/// Subscribes on one connection, and reads until that fails.
async fn subscribe(
    server: String,
    via: Via,
    mut subscriptions: Subscriptions,
    reads: mpsc::Sender<(Instant, Arrived)>,
) -> Result<Infallible> {
    let mut io = dial(&server, Route::InternalGrpc, &via, CONNECT_MAX).await?;
    let mut buffer = BytesMut::new();
    loop {
        io.write_all(&subscriptions.out).await?;
        subscriptions.out.clear();
        buffer.reserve(READ_BYTES);
        if io.read_buf(&mut buffer).await? == 0 {
            bail!("the server closed a connection: does limits.rpc_max_conns_per_client allow so many?");
        }
        let at = Instant::now();
        let arrived = subscriptions.receive(&mut buffer)?;
        if arrived != Arrived::default() {
            reads.send((at, arrived)).await?;
        }
    }
}
