//! The load of a client, which is the same for every system.
use std::{
    io,
    net::SocketAddr,
    time::{Duration, Instant},
};

use anyhow::{Result, bail, ensure};
use bytes::Bytes;
use tokio::{runtime::Runtime, task::JoinSet};

/// A client with one connection, which its clones share.
pub trait EchoClient: Clone + Send + 'static {
    fn connect(address: SocketAddr) -> impl Future<Output = Result<Self>>;
    fn echo(&mut self, payload: Bytes) -> impl Future<Output = Result<Bytes>> + Send;
}

/// Follows the commands on standard input, with `tasks` callers on each connection. One echo counts as `batch` calls of `bytes` each.
pub fn follow_commands<C: EchoClient>(address: SocketAddr, tasks: usize, batch: usize, bytes: usize) -> Result<()> {
    let runtime = Runtime::new()?;
    // Static, so that all callers share it without a reference count, as they do in Go.
    let payload = Bytes::from_static(Vec::from_iter((0..bytes * batch).map(|position| (position % 251) as u8)).leak());
    let mut clients: Vec<C> = Vec::new();
    for line in io::stdin().lines() {
        let echoes = match line?.split_once(' ') {
            Some(("connect", count)) => runtime.block_on(connect(&mut clients, address, count.parse()?, &payload))?,
            Some(("run", millis)) => {
                runtime.block_on(run(&clients, tasks, Duration::from_millis(millis.parse()?), &payload))?
            }
            _ => bail!("unknown command"),
        };
        println!("{}", echoes * batch);
    }
    Ok(())
}

/// Adds connections, and checks the content of one reply on each.
async fn connect<C: EchoClient>(
    clients: &mut Vec<C>,
    address: SocketAddr,
    count: usize,
    payload: &Bytes,
) -> Result<usize> {
    for _ in 0..count {
        let mut client = C::connect(address).await?;
        ensure!(client.echo(payload.clone()).await? == payload, "the reply differs from the request");
        clients.push(client);
    }
    Ok(count)
}

async fn run<C: EchoClient>(clients: &[C], tasks: usize, length: Duration, payload: &Bytes) -> Result<usize> {
    let end = Instant::now() + length;
    let mut callers = JoinSet::new();
    for client in clients {
        for _ in 0..tasks {
            callers.spawn(call_until(client.clone(), payload.clone(), end));
        }
    }
    callers.join_all().await.into_iter().sum()
}

async fn call_until(mut client: impl EchoClient, payload: Bytes, end: Instant) -> Result<usize> {
    let mut echoes = 0;
    while Instant::now() < end {
        ensure!(client.echo(payload.clone()).await?.len() == payload.len(), "the reply has another length");
        echoes += 1;
    }
    Ok(echoes)
}
