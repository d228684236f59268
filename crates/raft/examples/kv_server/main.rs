//! A replicated key-value server: the twin of `raftserver` in `tests/interop/go/raft`, whose package `control` describes the use of both.
//!
//! ```text
//! cargo run --example kv_server -- '{"id":"a","listen":"127.0.0.1:0","directory":"a","timeout_ms":1000,"trailing_logs":10240}'
//! ```
mod control; // requests of the driver
mod machine; // keys and values

use std::{error::Error, io, path::PathBuf, process, sync::Arc, thread, time::Duration};

use futures_util::future::BoxFuture;
use proconsul_raft::{Connect, Options, Raft, Stream, storage::FileSystem};
use serde::Deserialize;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
};
use tracing_subscriber::EnvFilter;

use machine::Machine;

/// First byte of a connection between servers, as on Consul's server port.
const RAFT_BYTE: u8 = 1;
/// First byte of a connection of the driver.
const CONTROL_BYTE: u8 = b'C';

type Failure = Box<dyn Error + Send + Sync>;

#[derive(Deserialize)]
struct Settings {
    id: String,
    listen: String,
    directory: PathBuf,
    timeout_ms: u64,
    trailing_logs: u64,
    segment_bytes: Option<u64>,
}

#[derive(Clone)]
struct Node {
    raft: Raft,
    machine: Arc<Machine>,
}

struct Tcp;

impl Connect for Tcp {
    fn connect<'a>(&'a self, _id: &'a str, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Stream>>> {
        Box::pin(async move {
            let mut stream = TcpStream::connect(address).await?;
            stream.set_nodelay(true)?;
            stream.write_u8(RAFT_BYTE).await?;
            Ok(Box::new(stream) as Box<dyn Stream>)
        })
    }
}

#[tokio::main]
async fn main() -> Result<(), Failure> {
    let settings: Settings = serde_json::from_str(&std::env::args().nth(1).ok_or("usage: kv_server SETTINGS")?)?;
    let filter = EnvFilter::try_from_default_env().unwrap_or_else(|_| "proconsul_raft=info".into());
    tracing_subscriber::fmt().with_env_filter(filter).with_ansi(false).with_writer(io::stderr).init();
    exit_with_input_or_panic();

    let listener = TcpListener::bind(&settings.listen).await?;
    let address = listener.local_addr()?.to_string();
    let node = start(settings, &address).await?;
    println!("{address}");
    let mut view = node.raft.watch();
    loop {
        tokio::select! {
            accepted = listener.accept() => drop(tokio::spawn(route(accepted?.0, node.clone()))),
            stopped = view.wait_for(|view| view.failure.is_some()) => {
                return Err(stopped?.failure.as_deref().unwrap_or_default().into());
            }
        }
    }
}

/// Ends the process with its driver, and at a panic of any task, so that the driver notices it.
fn exit_with_input_or_panic() {
    thread::spawn(|| process::exit(io::copy(&mut io::stdin(), &mut io::sink()).is_err().into()));
    let print = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        print(panic);
        process::exit(1);
    }));
}

async fn start(settings: Settings, address: &str) -> Result<Node, Failure> {
    let mut options = Options::new(settings.id, address, settings.directory);
    options.heartbeat_timeout = Duration::from_millis(settings.timeout_ms);
    options.trailing_logs = settings.trailing_logs;
    options.segment_bytes = settings.segment_bytes.unwrap_or(options.segment_bytes);
    options.snapshot_threshold = u64::MAX;
    let machine = Arc::new(Machine::default());
    let raft = Raft::start(options, Arc::new(FileSystem), Arc::new(Tcp), machine.clone()).await?;
    *machine.replaced.lock() = 0;
    Ok(Node { raft, machine })
}

async fn route(mut stream: TcpStream, node: Node) -> io::Result<()> {
    stream.set_nodelay(true)?;
    match stream.read_u8().await? {
        RAFT_BYTE => node.raft.serve(stream).await,
        CONTROL_BYTE => control::serve(stream, &node).await,
        _ => Ok(()),
    }
}
