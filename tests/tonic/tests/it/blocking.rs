//! A handler that blocks after any operation of `proconsul-rpc` leaves no connection waiting, while a worker is free.
//!
//! Each handler makes one operation, and then blocks its thread until another call has crossed the connection of that operation.
mod handshake; // a TLS handshake beside a handler that blocks

use std::{
    pin::pin,
    sync::{Arc, Mutex, mpsc},
    time::Duration,
};

use futures_util::{
    FutureExt, Stream, StreamExt, TryStreamExt,
    stream::{self, BoxStream},
};
use proconsul_rpc::{Client, Method, Result, Server, ServerBuilder};
use tokio::{
    runtime::{Builder, Runtime},
    sync::Notify,
    time::timeout,
};
use tonic::{Request, Response, Status};

use crate::fixture::{ANY_PORT, Echo, EchoClient, EchoServer, Text};

/// Ends a test that would hang. It is shorter than the keepalive, after which a call would get a new connection.
const PATIENCE: Duration = Duration::from_secs(25);
/// Time for a handler's operation. An upload or a download is paced by round trips, which are slow on a loaded machine.
const OPERATION_PATIENCE: Duration = Duration::from_secs(300);
/// Whether an operation wakes its connection depends on timing.
const ROUNDS: usize = 3;

/// What a handler does with its own call.
#[derive(Clone, Copy, Debug, PartialEq)]
enum OwnCall {
    Nothing,
    ReadOne,
    ReadAll,
    DropRequests,
    SendHead,
    SendItems,
}

/// What a handler does with a call to a backend.
#[derive(Clone, Copy, Debug, PartialEq)]
enum BackendCall {
    Succeed,
    Fail,
    ReceiveLarge,
    /// Polls the call once, which makes the connection in the first round.
    Start,
    Cancel,
    ReadOne,
    ReadAll,
    DropReplies,
    Upload,
}

#[derive(Clone, Copy, Debug)]
enum System {
    NetRpc,
    Grpc,
    /// gRPC through `Channel::into_tonic`.
    Bridge,
}

/// Blocks a handler until the test releases it.
struct Gate {
    entered: Notify,
    release: mpsc::Sender<()>,
    released: Mutex<mpsc::Receiver<()>>,
}

impl Gate {
    fn new() -> Arc<Self> {
        let (release, released) = mpsc::channel();
        Arc::new(Self { entered: Notify::new(), release, released: Mutex::new(released) })
    }

    fn block(&self) {
        self.entered.notify_one();
        let _test_has_failed = self.released.lock().unwrap().recv_timeout(PATIENCE * 2);
    }

    /// Returns true if `probe` finishes while the handler of `call` blocks.
    async fn lets_through(&self, what: &str, call: impl Future<Output = ()>, probe: impl Future<Output = ()>) -> bool {
        let beside = async {
            assert!(
                timeout(OPERATION_PATIENCE, self.entered.notified()).await.is_ok(),
                "{what}: the handler does not reach its gate"
            );
            let has_finished = timeout(PATIENCE, probe).await.is_ok();
            self.release.send(()).unwrap();
            has_finished
        };
        tokio::join!(call, beside).1
    }
}

/// A runtime with one worker to block and one to spare. The test's callers are elsewhere, so that they wake none of them. Its blocking
/// pool is full.
struct Machine {
    runtime: Option<Runtime>,
    _frees_the_pool: mpsc::Sender<()>,
}

impl Machine {
    fn new() -> Self {
        let runtime =
            Builder::new_multi_thread().worker_threads(2).max_blocking_threads(1).enable_all().build().unwrap();
        let (frees_the_pool, freed) = mpsc::channel();
        runtime.spawn_blocking(move || freed.recv());
        Self { runtime: Some(runtime), _frees_the_pool: frees_the_pool }
    }

    async fn run<T: Send + 'static>(&self, future: impl Future<Output = T> + Send + 'static) -> T {
        self.runtime.as_ref().unwrap().spawn(future).await.unwrap()
    }

    async fn serve(&self, builder: ServerBuilder) -> Server {
        let listener = std::net::TcpListener::bind(ANY_PORT).unwrap();
        listener.set_nonblocking(true).unwrap();
        self.run(async { builder.listen(tokio::net::TcpListener::from_std(listener).unwrap()).await.unwrap() }).await
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        self.runtime.take().unwrap().shutdown_background();
    }
}

/// Parts of a file. Together they exceed a stream's window on net/rpc.
const PARTS: usize = 8;

fn part() -> String {
    "x".repeat(65_536)
}

fn file() -> impl Stream<Item = String> + Send + use<> {
    stream::repeat(part()).take(PARTS)
}

#[proconsul_rpc::service]
trait Files {
    async fn say(&self, command: String) -> Result<String>;
    async fn split(&self) -> Result<proconsul_rpc::Streaming<String>>;
    async fn join(&self, parts: proconsul_rpc::Streaming<String>) -> Result<()>;
}

/// The same service on both RPC systems. Without an operation it never blocks.
#[derive(Clone)]
struct Worker(Option<(OwnCall, Arc<Gate>)>);

impl Worker {
    fn builder(self) -> ServerBuilder {
        Server::builder().service(FilesServer::new(self.clone())).grpc(EchoServer::new(self))
    }

    fn block_after(&self, operation: OwnCall) {
        self.0.iter().filter(|(own, _)| *own == operation).for_each(|(_, gate)| gate.block());
    }

    async fn obey(&self, command: &str) -> Option<String> {
        match command {
            "fail" => return None,
            "large" => return Some("x".repeat(1 << 20)),
            "hang" => std::future::pending().await,
            "work" => self.block_after(OwnCall::Nothing),
            _ => {}
        }
        Some(String::new())
    }

    fn download(&self) -> impl Stream<Item = String> + Send + use<> {
        let this = self.clone();
        file().enumerate().map(move |(position, part)| {
            match position {
                0 => this.block_after(OwnCall::SendHead),
                2 => this.block_after(OwnCall::SendItems),
                _ => {}
            }
            part
        })
    }

    async fn receive<T, E>(&self, mut parts: impl Stream<Item = Result<T, E>> + Unpin) {
        parts.next().await;
        self.block_after(OwnCall::ReadOne);
        if matches!(self.0, Some((OwnCall::DropRequests, _))) {
            drop(parts);
            return self.block_after(OwnCall::DropRequests);
        }
        while let Some(Ok(_)) = parts.next().await {}
        self.block_after(OwnCall::ReadAll);
    }
}

impl Files for Worker {
    async fn say(&self, command: String) -> Result<String> {
        Ok(self.obey(&command).await.ok_or("on purpose")?)
    }

    async fn split(&self) -> Result<proconsul_rpc::Streaming<String>> {
        Ok(proconsul_rpc::Streaming::new(self.download().map(Ok)))
    }

    async fn join(&self, parts: proconsul_rpc::Streaming<String>) -> Result<()> {
        self.receive(parts).await;
        Ok(())
    }
}

#[tonic::async_trait]
impl Echo for Worker {
    type SplitStream = BoxStream<'static, Result<Text, Status>>;
    type ChatStream = Self::SplitStream;

    async fn say(&self, request: Request<Text>) -> Result<Response<Text>, Status> {
        let text = self.obey(&request.get_ref().text).await.ok_or_else(|| Status::not_found("on purpose"))?;
        Ok(Response::new(Text { text }))
    }

    async fn split(&self, _: Request<Text>) -> Result<Response<Self::SplitStream>, Status> {
        Ok(Response::new(self.download().map(|text| Ok(Text { text })).boxed()))
    }

    async fn join(&self, request: Request<tonic::Streaming<Text>>) -> Result<Response<Text>, Status> {
        self.receive(request.into_inner()).await;
        Ok(Response::new(Text::default()))
    }

    async fn chat(&self, request: Request<tonic::Streaming<Text>>) -> Result<Response<Self::ChatStream>, Status> {
        Ok(Response::new(request.into_inner().boxed()))
    }
}

/// A client of a [`Worker`]. Clones share one connection.
#[derive(Clone)]
enum Caller {
    NetRpc(FilesClient),
    Grpc(EchoClient<proconsul_rpc::Channel>),
    Bridge(EchoClient<tonic::transport::Channel>),
}

impl Caller {
    async fn connect(system: System, address: std::net::SocketAddr) -> Self {
        let client = Client::connect(address).await.unwrap();
        match system {
            System::NetRpc => Self::NetRpc(FilesClient::new(&client)),
            System::Grpc => Self::Grpc(EchoClient::new(client.channel())),
            System::Bridge => Self::Bridge(EchoClient::new(client.channel().into_tonic())),
        }
    }

    /// Returns true if the call succeeds.
    async fn say(&self, command: &str) -> bool {
        let text = command.to_owned();
        match self.clone() {
            Self::NetRpc(files) => files.say(text).await.is_ok(),
            Self::Grpc(mut echo) => echo.say(Text { text }).await.is_ok(),
            Self::Bridge(mut echo) => echo.say(Text { text }).await.is_ok(),
        }
    }

    async fn ping(&self) {
        assert!(self.say("ping").await);
    }

    async fn download(&self) -> BoxStream<'static, String> {
        let replies = match self.clone() {
            Self::NetRpc(files) => return files.split().await.unwrap().map(Result::unwrap).boxed(),
            Self::Grpc(mut echo) => echo.split(Text::default()).await,
            Self::Bridge(mut echo) => echo.split(Text::default()).await,
        };
        replies.unwrap().into_inner().map_ok(|reply| reply.text).map(Result::unwrap).boxed()
    }

    async fn upload(&self) {
        let parts = stream::iter(vec![Text { text: part() }; PARTS]);
        match self.clone() {
            Self::NetRpc(files) => files.join(proconsul_rpc::Streaming::of(vec![part(); PARTS])).await.unwrap(),
            Self::Grpc(mut echo) => drop(echo.join(parts).await.unwrap()),
            Self::Bridge(mut echo) => drop(echo.join(parts).await.unwrap()),
        }
    }

    async fn block_after(&self, operation: BackendCall, gate: &Gate) {
        let mut hanging = Box::pin(self.say("hang"));
        let mut _held = None;
        match operation {
            BackendCall::Succeed => self.ping().await,
            BackendCall::Fail => assert!(!self.say("fail").await),
            BackendCall::ReceiveLarge => assert!(self.say("large").await),
            BackendCall::Start => assert!((&mut hanging).now_or_never().is_none()),
            BackendCall::Cancel => {
                futures_util::future::select(hanging, pin!(self.ping())).await;
            }
            BackendCall::ReadOne => assert!(_held.insert(self.download().await).next().await.is_some()),
            BackendCall::ReadAll => assert_eq!(self.download().await.count().await, PARTS),
            BackendCall::DropReplies => drop(self.download().await),
            BackendCall::Upload => self.upload().await,
        }
        gate.block();
    }
}

/// Returns the operations after which a blocking handler holds up its own connection.
async fn stalls_of_the_server(system: System) -> Vec<OwnCall> {
    use OwnCall::*;
    let mut stalled = Vec::new();
    for operation in [Nothing, ReadOne, ReadAll, DropRequests, SendHead, SendItems] {
        let (machine, gate) = (Machine::new(), Gate::new());
        let server = machine.serve(Worker(Some((operation, Arc::clone(&gate)))).builder()).await;
        let caller = Caller::connect(system, server.address()).await;
        for round in 0..ROUNDS {
            let call = async {
                match operation {
                    Nothing => assert!(caller.say("work").await),
                    ReadOne | ReadAll | DropRequests => caller.upload().await,
                    SendHead | SendItems => assert_eq!(caller.download().await.count().await, PARTS),
                }
            };
            if !gate.lets_through(&format!("{operation:?}, round {round}"), call, caller.ping()).await {
                stalled.push(operation);
                break;
            }
        }
    }
    stalled
}

/// Returns the operations after which a blocking handler holds up the other users of its client.
async fn stalls_of_the_client(system: System) -> Vec<BackendCall> {
    use BackendCall::*;
    let backend = Worker(None).builder().bind(ANY_PORT).await.unwrap();
    let mut stalled = Vec::new();
    for operation in [Succeed, Fail, ReceiveLarge, Start, Cancel, ReadOne, ReadAll, DropReplies, Upload] {
        let (machine, gate) = (Machine::new(), Gate::new());
        let shared = machine.run(Caller::connect(system, backend.address())).await;
        let (of_handler, its_gate) = (shared.clone(), Arc::clone(&gate));
        let method = Method::once("Front.Work", move |_, (): ()| {
            let (caller, gate) = (of_handler.clone(), Arc::clone(&its_gate));
            async move {
                caller.block_after(operation, &gate).await;
                Ok(())
            }
        });
        let front = machine.serve(Server::builder().service(method)).await;
        let client = Client::connect(front.address()).await.unwrap();
        for round in 0..ROUNDS {
            let call = client.call::<()>("Front.Work", &()).map(Result::unwrap);
            if !gate.lets_through(&format!("{operation:?}, round {round}"), call, shared.ping()).await {
                stalled.push(operation);
                break;
            }
        }
    }
    stalled
}

#[tokio::test]
async fn no_read_send_or_drop_of_a_net_rpc_handler_stalls_its_connection() {
    assert_eq!(stalls_of_the_server(System::NetRpc).await, []);
}

#[tokio::test]
async fn no_read_send_or_drop_of_a_grpc_handler_stalls_its_connection() {
    assert_eq!(stalls_of_the_server(System::Grpc).await, []);
}

#[tokio::test]
async fn no_net_rpc_call_of_a_handler_stalls_the_client() {
    assert_eq!(stalls_of_the_client(System::NetRpc).await, []);
}

#[tokio::test]
async fn no_grpc_call_of_a_handler_stalls_the_client() {
    assert_eq!(stalls_of_the_client(System::Grpc).await, []);
}

#[tokio::test]
async fn no_call_of_a_handler_stalls_a_channel_of_tonics_type() {
    assert_eq!(stalls_of_the_client(System::Bridge).await, []);
}
