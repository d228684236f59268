//! ntex-grpc on ntex's own runtime, with a thread for each core in the server and in the client. Its clients are not `Send`, so a
//! connection and its callers stay on one thread, and it cannot implement [`EchoClient`](crate::load::EchoClient).
mod proto; // the service and its messages

use std::{
    convert::Infallible,
    future::pending,
    net::{SocketAddr, TcpListener},
    sync::mpsc,
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, anyhow, ensure};
use futures_util::future::try_join_all;
use ntex_grpc::{
    Bytes, MethodDef, ServiceFactory,
    client::Request,
    google_types::BytesValue,
    server::{GrpcServer, ServerError, ServerRequest, ServerResponse},
};
use ntex_h2::{ServiceConfig, client::SimpleClient};
use ntex_net::DefaultRuntime;
use ntex_rt::System;
use ntex_service::cfg::SharedCfg;
use tokio::sync::mpsc::{Receiver, Sender, channel};

use self::proto::{Echo, EchoBytes, EchoMethods, EchoRecord, Record};
use crate::{
    load::{self, Connections, Latencies, Load, Until},
    message::Message,
    net::ANY_PORT,
    with_tonic::{FRAME_BYTES, WINDOW_BYTES},
};

struct Mirror;

#[ntex_grpc::server(Echo)]
impl Mirror {
    #[method(Echo)]
    async fn echo(&self, payload: BytesValue) -> BytesValue {
        payload
    }

    #[method(Record)]
    async fn record(&self, record: Record) -> Record {
        record
    }
}

impl ServiceFactory<(), ServerRequest> for Mirror {
    type Res = ServerResponse;
    type Error = ServerError;
    type Service = Self;
    type InitError = Infallible;

    async fn create(&self, (): &()) -> Result<Self, Infallible> {
        Ok(Self)
    }
}

/// Returns the windows and the frame size of tuned tonic.
fn config() -> SharedCfg {
    let http2 = ServiceConfig::new()
        .set_initial_window_size(WINDOW_BYTES.cast_signed())
        .set_initial_connection_window_size(WINDOW_BYTES.cast_signed())
        .set_max_frame_size(FRAME_BYTES);
    SharedCfg::new("echo").add(http2).build()
}

/// Runs the future on a new thread with a runtime. The runtime's watchdog is off, because it would wake idle threads.
fn spawn_runtime<F: Future<Output = ()> + 'static>(future: impl FnOnce() -> F + Send + 'static) {
    thread::spawn(|| System::build().ping_interval(0).latency_interval(0).build(DefaultRuntime).block_on(future()));
}

pub fn serve() -> Result<SocketAddr> {
    let listener = TcpListener::bind(ANY_PORT)?;
    let address = listener.local_addr()?;
    let workers = thread::available_parallelism()?.get();
    spawn_runtime(async move || {
        // The builder needs a running runtime.
        let server = ntex_server::net::build().workers(workers).disable_signals();
        let server = server.listen("echo", listener, config(), async |_| GrpcServer::new(Mirror));
        let _running = server.expect("the listener is already bound").run();
        pending().await
    });
    Ok(address)
}

pub fn load(load: Load) -> Result<()> {
    let (reply, replies) = mpsc::channel();
    let start = |_| {
        let (sender, commands) = channel(1);
        let reply = reply.clone();
        spawn_runtime(move || work(load, commands, reply));
        sender
    };
    let threads = (0..thread::available_parallelism()?.get()).map(start).collect();
    load::drive(Workers { threads, replies, connections: 0 }, load, 1)
}

enum Command {
    Connect,
    Run(Until),
}

/// The threads of the client, which get new connections in turn.
struct Workers {
    threads: Vec<Sender<Command>>,
    replies: mpsc::Receiver<Result<Latencies>>,
    connections: usize,
}

impl Workers {
    fn send(&self, thread: usize, command: Command) -> Result<()> {
        self.threads[thread].blocking_send(command).ok().context("a thread of the client has stopped")
    }
}

impl Connections for Workers {
    fn count(&self) -> usize {
        self.connections
    }

    fn connect(&mut self, count: usize) -> Result<()> {
        for _ in 0..count {
            self.send(self.connections % self.threads.len(), Command::Connect)?;
            self.replies.recv()??;
            self.connections += 1;
        }
        Ok(())
    }

    fn run(&mut self, until: Until) -> Result<Latencies> {
        let busy = self.threads.len().min(self.connections);
        (0..busy).try_for_each(|thread| self.send(thread, Command::Run(until)))?;
        let mut latencies = Vec::new();
        for _ in 0..busy {
            latencies.extend(self.replies.recv()??);
        }
        Ok(latencies)
    }
}

/// Follows the commands for one thread of the client.
async fn work(load: Load, mut commands: Receiver<Command>, replies: mpsc::Sender<Result<Latencies>>) {
    let payload = load::payload(if let Message::Bytes(bytes) = load.message { bytes } else { 100 });
    let mut callers = Vec::new();
    while let Some(command) = commands.recv().await {
        let reply = match command {
            Command::Connect => Caller::connect(load, payload).await.map(|caller| {
                callers.extend(vec![caller; load.in_flight]);
                Vec::new()
            }),
            Command::Run(until) => {
                let tasks = callers.iter().map(|caller| ntex_rt::spawn(caller.clone().call_until(load, until)));
                let results = try_join_all(tasks).await.map_err(|error| anyhow!("{error}"));
                results.and_then(|results| results.into_iter().collect())
            }
        };
        // This fails only while the process exits.
        let _ = replies.send(reply);
    }
}

#[derive(Clone)]
struct Caller {
    connection: SimpleClient,
    payload: BytesValue,
}

impl Caller {
    /// Connects, and checks the content of one reply of each method.
    async fn connect(load: Load, payload: &'static [u8]) -> Result<Self> {
        let socket = ntex_net::tcp_connect(load.address, config()).await?;
        let connection = SimpleClient::new(socket, false, load.address.to_string().into());
        let caller = Self { connection, payload: BytesValue { value: Bytes::from_static(payload) } };
        let reply = caller.call::<EchoBytes>(&caller.payload).await?;
        ensure!(reply == caller.payload, "the reply differs from the request");
        if load.message == Message::Record {
            ensure!(caller.call::<EchoRecord>(&Record::sample()).await? == Record::sample(), "the record differs");
        }
        Ok(caller)
    }

    async fn call<M: MethodDef>(&self, request: &M::Input) -> Result<M::Output> {
        let response = Request::<_, M>::new(&self.connection, request).send().await;
        Ok(response.map_err(|error| anyhow!("{error}"))?.output)
    }

    async fn call_until(self, load: Load, until: Until) -> Result<Vec<Duration>> {
        let mut latencies = Vec::new();
        // As on the other systems, a reply is the next request.
        let mut record = (load.message == Message::Record).then(Record::sample);
        let mut began = Instant::now();
        loop {
            if let Some(record) = &mut record {
                *record = self.call::<EchoRecord>(record).await?;
            } else {
                let reply = self.call::<EchoBytes>(&self.payload).await?;
                ensure!(reply.value.len() == self.payload.value.len(), "the reply has another length");
            }
            if until.count_call(&mut latencies, &mut began) {
                return Ok(latencies);
            }
        }
    }
}
