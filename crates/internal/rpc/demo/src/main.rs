//! Demonstrates failover: a client calls three servers, while one of them is frozen, killed and restarted.
//! `cargo run -p proconsul-demo` shows which servers get the calls, and counts the calls that fail. The client uses the
//! default settings, and has no code to handle any of these faults.
mod processes; // each server is a process, so that it can be frozen and killed
mod tally; // the calls that each server has served

use std::{env, io::stdin, process::ExitCode, sync::Arc, time::Duration};

use proconsul_rpc::{CallOptions, Client, Result, Server};
use tokio::{
    sync::{mpsc, oneshot},
    task::{JoinSet, spawn_blocking},
    time::{MissedTickBehavior, interval, sleep},
};

use self::{processes::ServerProcess, tally::Tally};

const NAMES: [&str; 3] = ["A", "B", "C"];
/// Index of the server that is frozen, killed and restarted.
const VICTIM: usize = 1;
const CALL_INTERVAL: Duration = Duration::from_millis(4);
const CALL_TIMEOUT: Duration = Duration::from_secs(5);
/// Time that one line of the output covers.
const LINE: Duration = Duration::from_secs(1);
/// Maximum number of output lines for which the demonstration waits until the restarted server gets calls.
const RETURN_LINES_MAX: usize = 20;

#[proconsul_rpc::service]
trait Greeter {
    /// Returns the name of the server. The call is marked `repeatable` (idempotent), so it may go to another server if the first one does
    /// not respond.
    #[rpc(repeatable)]
    async fn hello(&self) -> Result<String>;
}

impl Greeter for String {
    async fn hello(&self) -> Result<String> {
        sleep(Duration::from_millis(10)).await; // so that a fault finds calls in flight
        Ok(self.clone())
    }
}

fn main() -> Result<ExitCode> {
    match &env::args().skip(1).collect::<Vec<_>>()[..] {
        [] => demonstrate(),
        [role, name] if role == processes::ROLE => serve(name),
        _ => Err("the demonstration takes no arguments".into()),
    }
}

/// Prints the server's address, and serves until its standard input is closed. A line on that input freezes the server.
#[tokio::main(flavor = "current_thread")]
async fn serve(name: &str) -> Result<ExitCode> {
    let server = Server::builder().service(GreeterServer::new(name.to_owned())).bind("127.0.0.1:0").await?;
    println!("{}", server.address());
    if spawn_blocking(|| stdin().lines().next().is_some()).await? {
        // This blocks the runtime's only thread, while the connections stay open.
        stdin().read_line(&mut String::new())?;
    }
    Ok(ExitCode::SUCCESS)
}

#[tokio::main]
async fn demonstrate() -> Result<ExitCode> {
    let mut servers = NAMES.into_iter().map(ServerProcess::start).collect::<Result<Vec<_>>>()?;
    let addresses = |servers: &[ServerProcess]| Vec::from_iter(servers.iter().map(|server| server.address));
    let (lists, mut changed) = mpsc::channel(1);
    lists.send(addresses(&servers)).await?;
    let client =
        Client::builder().discover(futures_util::stream::poll_fn(move |cx| changed.poll_recv(cx))).build().await?;
    let greeter = GreeterClient::new(&client).with_options(CallOptions::new().timeout(CALL_TIMEOUT));

    let tally = Arc::new(Tally::default());
    let (stop, stopped) = oneshot::channel();
    let load = tokio::spawn(call_until(stopped, greeter, Arc::clone(&tally)));
    let show = async |event: &str| {
        sleep(LINE).await;
        tally.print_line(event)
    };
    tally::print_heading();
    show("all is well").await;
    servers[VICTIM].freeze()?;
    show("B is frozen").await;
    show("").await;
    servers[VICTIM].kill()?;
    show("B is killed").await;
    // The dead server has stayed on the client's list until now.
    servers[VICTIM] = ServerProcess::start(NAMES[VICTIM])?;
    lists.send(addresses(&servers)).await?;
    let mut served = show("B is restarted").await;
    for _ in 0..RETURN_LINES_MAX {
        if served[VICTIM] > 0 {
            break;
        }
        served = show("").await;
    }
    drop::<oneshot::Sender<()>>(stop);
    load.await?;
    Ok(if tally.print_total() == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Starts calls at a fixed rate until `stopped`, without waiting for earlier calls (an open-loop load). Then waits for
/// all of them.
async fn call_until(mut stopped: oneshot::Receiver<()>, greeter: GreeterClient, tally: Arc<Tally>) {
    let mut ticks = interval(CALL_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
    let mut calls = JoinSet::new();
    loop {
        tokio::select! {
            _ = ticks.tick() => {}
            _ = &mut stopped => break,
        }
        let (greeter, tally) = (greeter.clone(), Arc::clone(&tally));
        calls.spawn(async move { tally.count(greeter.hello().await) });
    }
    calls.join_all().await;
}
