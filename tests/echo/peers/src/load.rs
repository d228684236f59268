//! The load of a client, which is the same for every system.
use std::{
    io,
    net::SocketAddr,
    time::{Duration, Instant},
};

use anyhow::{Result, bail, ensure};
use bytes::Bytes;
use futures_util::{FutureExt, future::BoxFuture};
use tokio::{runtime::Runtime, task::JoinSet};

use crate::{
    interfaces::{Call, Exchange, ITEMS},
    message::{Message, Record, STREAM_ITEMS},
    shop::{Basket, Job},
    transfer,
    values::Value,
};

/// Pause before each order of [`Job::Beside`]. Without it, thousands of quick orders would hide a stalled one from the percentiles.
const ORDER_PAUSE: Duration = Duration::from_millis(1);

/// Pause before each order of [`Job::Quiet`].
const QUIET_PAUSE: Duration = Duration::from_millis(10);

#[derive(Clone, Copy, clap::Args)]
pub struct Load {
    pub address: SocketAddr,
    pub in_flight: usize,
    pub message: Message,
}

/// A client with one connection, which its clones share.
pub trait EchoClient: Clone + Send + 'static {
    type Record: From<Record> + PartialEq + Send;

    fn connect(load: Load) -> impl Future<Output = Result<Self>> + Send;

    fn echo(&mut self, payload: Bytes) -> impl Future<Output = Result<Bytes>> + Send;

    fn echo_record(&mut self, _: Self::Record) -> impl Future<Output = Result<Self::Record>> + Send {
        async { bail!("this system has no structured messages") }
    }

    fn echo_value(&mut self, _: Value) -> impl Future<Output = Result<Value>> + Send {
        async { bail!("this system has no serde values") }
    }

    /// Streams [`ITEMS`] copies of the record in one direction or in both, and returns the number that has arrived.
    fn stream_records(&mut self, _: Call, _: Record) -> impl Future<Output = Result<usize>> + Send {
        async { bail!("this system has no streams") }
    }

    /// Reads a stream that repeats the payload, and returns the sum of the items' lengths.
    fn repeat(&mut self, _: Bytes) -> impl Future<Output = Result<usize>> + Send {
        async { bail!("this system has no streams") }
    }

    /// Returns the server's [`transfer::reply_to`] the request.
    fn fetch(&mut self, _: Bytes) -> impl Future<Output = Result<Bytes>> + Send {
        async { bail!("this system has no transfers") }
    }

    /// Reads the [`transfer::chunks`] that the request asks for, and returns the sum of their lengths.
    fn download(&mut self, _: Bytes) -> impl Future<Output = Result<usize>> + Send {
        async { bail!("this system has no streams") }
    }

    /// Sends this many bytes as [`transfer::chunks`], and returns the server's [`transfer::receipt`].
    fn upload(&mut self, _: usize) -> impl Future<Output = Result<Bytes>> + Send {
        async { bail!("this system has no streams") }
    }

    /// Calls the shop, with the token, a new request ID and a deadline.
    fn place(&mut self, _: Basket) -> impl Future<Output = Result<Basket>> + Send {
        async { bail!("this system has no shop") }
    }
}

/// The latencies of each caller.
pub type Latencies = Vec<Vec<Duration>>;

/// The connections of a client's process, and the runtime on which their callers run.
pub trait Connections {
    fn count(&self) -> usize;

    /// Adds connections, and checks the content of one reply on each.
    fn connect(&mut self, count: usize) -> Result<()>;

    fn run(&mut self, until: Until) -> Result<Latencies>;

    /// Follows `dial`, or a command of [`transfer::run`].
    fn transfer(&mut self, _command: &str, _number: usize) -> Result<()> {
        bail!("this system has no transfers")
    }
}

struct TokioConnections<C> {
    clients: Vec<C>,
    runtime: Runtime,
    load: Load,
    payload: Bytes,
}

impl<C: EchoClient> Connections for TokioConnections<C> {
    fn count(&self) -> usize {
        self.clients.len()
    }

    fn connect(&mut self, count: usize) -> Result<()> {
        self.runtime.block_on(connect(&mut self.clients, self.load, count, &self.payload))
    }

    fn run(&mut self, until: Until) -> Result<Latencies> {
        self.runtime.block_on(run(&self.clients, self.load, until, &self.payload))
    }

    fn transfer(&mut self, command: &str, number: usize) -> Result<()> {
        if command == "dial" {
            for _ in 0..number {
                self.clients.push(self.runtime.block_on(C::connect(self.load))?);
            }
            return Ok(());
        }
        let callers = self.clients.iter().flat_map(|client| vec![client.clone(); self.load.in_flight]);
        let calls = callers.map(|client| transfer::run(client, command.to_owned(), number).boxed());
        run_all(&self.runtime, calls.collect())
    }
}

/// Follows the commands on standard input with a client that runs on tokio. One echo counts as `batch` calls.
pub fn follow_commands<C: EchoClient>(load: Load, batch: usize) -> Result<()> {
    let (bytes, batch) = match load.message {
        Message::Bytes(bytes) => (bytes * batch, batch),
        Message::Other(Exchange { call: Call::NewConnection, size, .. }) => (size, 1),
        Message::Record | Message::Shop(_) | Message::Value(_) | Message::Other(_) => (100, 1),
        Message::Stream => (100, STREAM_ITEMS),
    };
    let payload = Bytes::from_static(payload(bytes));
    drive(TokioConnections::<C> { clients: Vec::new(), runtime: Runtime::new()?, load, payload }, load, batch)
}

/// Returns a byte string to echo. It is static, so that all callers share it without a reference count, as they do in Go.
pub fn payload(bytes: usize) -> &'static [u8] {
    Vec::from_iter((0..bytes).map(|position| (position % 251) as u8)).leak()
}

/// Follows the commands on standard input. One echo counts as `batch` calls.
pub fn drive(mut connections: impl Connections, load: Load, batch: usize) -> Result<()> {
    let mut latencies = Vec::new();
    for line in io::stdin().lines() {
        let line = line?;
        let (command, number) = line.split_once(' ').unwrap_or((&line, "0"));
        let number: usize = number.parse()?;
        let response = match command {
            "connect" => connections.connect(number).map(|()| number)?,
            "run" | "calls" => {
                let until = match command {
                    "run" => Until::Time(Instant::now() + Duration::from_millis(number as u64)),
                    _ => Until::Calls(number.div_ceil(connections.count() * load.in_flight * batch)),
                };
                latencies = connections.run(until)?;
                latencies.iter().map(Vec::len).sum::<usize>() * batch
            }
            "percentile" => {
                let mut all = latencies.concat();
                let rank = all.len() * number / 100;
                all.select_nth_unstable(rank).1.as_nanos() as usize
            }
            "mark" => mark(),
            _ => connections.transfer(command, number).map(|()| number)?,
        };
        println!("{response}");
    }
    Ok(())
}

fn run_all(runtime: &Runtime, calls: Vec<BoxFuture<'static, Result<()>>>) -> Result<()> {
    runtime.block_on(async { JoinSet::from_iter(calls).join_all().await.into_iter().collect() })
}

/// Under callgrind, a call of this function ends one profile and begins the next.
#[inline(never)]
pub fn mark() -> usize {
    std::hint::black_box(module_path!().len())
}

#[derive(Clone, Copy)]
pub enum Until {
    Time(Instant),
    /// Calls of each caller.
    Calls(usize),
}

impl Until {
    fn is_reached(self, calls: usize, now: Instant) -> bool {
        match self {
            Self::Time(end) => now >= end,
            Self::Calls(limit) => calls >= limit,
        }
    }

    /// Records the latency of a call that has just completed, and starts the clock for the next. Returns true if the caller is done.
    #[inline]
    pub fn count_call(self, latencies: &mut Vec<Duration>, began: &mut Instant) -> bool {
        let now = Instant::now();
        latencies.push(now - *began);
        *began = now;
        self.is_reached(latencies.len(), now)
    }
}

async fn connect<C: EchoClient>(clients: &mut Vec<C>, load: Load, count: usize, payload: &Bytes) -> Result<()> {
    for _ in 0..count {
        let mut client = C::connect(load).await?;
        match load.message {
            Message::Shop(job) => job.check(&client.place(job.request()).await?)?,
            Message::Value(kind) => {
                ensure!(client.echo_value(kind.sample()).await? == kind.sample(), "the value differs")
            }
            Message::Other(exchange) if exchange.call != Call::NewConnection => {
                ensure!(
                    client.echo_record(exchange.record().into()).await? == exchange.record().into(),
                    "the record differs"
                )
            }
            _ => ensure!(client.echo(payload.clone()).await? == payload, "the reply differs from the request"),
        }
        if load.message == Message::Record {
            ensure!(
                client.echo_record(Record::sample().into()).await? == Record::sample().into(),
                "the record differs"
            );
        }
        clients.push(client);
    }
    Ok(())
}

async fn run<C: EchoClient>(clients: &[C], load: Load, until: Until, payload: &Bytes) -> Result<Latencies> {
    if !matches!(load.message, Message::Shop(job) if job.is_burst()) {
        return run_callers(clients, load, until, payload).await;
    }
    let mut latencies = Vec::new();
    for bursts in 1.. {
        latencies.extend(run_callers(clients, load, Until::Calls(1), payload).await?);
        if until.is_reached(bursts, Instant::now()) {
            break;
        }
    }
    Ok(latencies)
}

async fn run_callers<C: EchoClient>(clients: &[C], load: Load, until: Until, payload: &Bytes) -> Result<Latencies> {
    let mut callers = JoinSet::new();
    for client in clients {
        for _ in 0..load.in_flight {
            if load.message == Message::Shop(Job::Beside) {
                callers.spawn(order_beside_computing(client.clone()));
            } else {
                callers.spawn(call_until(client.clone(), load, payload.clone(), until));
            }
        }
    }
    callers.join_all().await.into_iter().collect()
}

/// Makes one call whose handler computes, and returns the latencies of the orders that begin on the same connection meanwhile.
async fn order_beside_computing<C: EchoClient>(mut client: C) -> Result<Vec<Duration>> {
    let mut other = client.clone();
    let computing = tokio::spawn(async move { other.place(Job::Beside.request()).await });
    let mut latencies = Vec::new();
    while latencies.is_empty() || !computing.is_finished() {
        tokio::time::sleep(ORDER_PAUSE).await;
        let began = Instant::now();
        Job::Order.check(&client.place(Job::Order.request()).await?)?;
        latencies.push(began.elapsed());
    }
    Job::Beside.check(&computing.await??)?;
    Ok(latencies)
}

async fn call_until<C: EchoClient>(mut client: C, load: Load, payload: Bytes, until: Until) -> Result<Vec<Duration>> {
    let message = load.message;
    let mut latencies = Vec::new();
    // A reply is the next request, so that no copy of a record is measured.
    let (mut record, mut value, mut item) = (None, None, None);
    let mut began = Instant::now();
    loop {
        if message == Message::Shop(Job::Quiet) {
            tokio::time::sleep(QUIET_PAUSE).await;
            began = Instant::now();
        }
        match message {
            Message::Bytes(_) => {
                ensure!(client.echo(payload.clone()).await?.len() == payload.len(), "the reply has another length");
            }
            Message::Record => {
                record = Some(client.echo_record(record.unwrap_or_else(|| Record::sample().into())).await?);
            }
            Message::Value(kind) => value = Some(client.echo_value(value.unwrap_or_else(|| kind.sample())).await?),
            Message::Stream => {
                ensure!(client.repeat(payload.clone()).await? == payload.len() * STREAM_ITEMS, "items are missing");
            }
            Message::Shop(job) => job.check(&client.place(job.request()).await?)?,
            Message::Other(Exchange { call: Call::NewConnection, .. }) => {
                drop(Box::pin(C::connect(load)).await?.echo(payload.clone()).await?)
            }
            Message::Other(exchange @ Exchange { call: Call::Unary | Call::NewClient, .. }) => {
                if exchange.call == Call::NewClient {
                    client = Box::pin(C::connect(load)).await?;
                }
                record = Some(client.echo_record(record.unwrap_or_else(|| exchange.record().into())).await?);
            }
            Message::Other(exchange) => {
                let item = item.get_or_insert_with(|| exchange.record()).clone();
                ensure!(Box::pin(client.stream_records(exchange.call, item)).await? == ITEMS, "items are missing");
            }
        }
        if until.count_call(&mut latencies, &mut began) {
            return Ok(latencies);
        }
    }
}
