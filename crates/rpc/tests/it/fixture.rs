//! One service of each RPC system, with a method for each way in which a call can go.
use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::SeqCst},
    },
    time::Duration,
};

use proconsul_proto_public::pbdns::{
    QueryRequest, QueryResponse,
    dns_service_client::DnsServiceClient,
    dns_service_server::{DnsService, DnsServiceServer},
};
use proconsul_rpc::{CallError, Channel, Context, Result, Server, ServerBuilder, Watched};
use serde::{Deserialize, Serialize};
use tokio::{sync::watch, time::Instant};
use tonic::{Request, Response, Status};

pub(crate) const ANY_PORT: &str = "127.0.0.1:0";
pub(crate) const MINUTE: Duration = Duration::from_secs(60);

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Shape {
    Point,
    Circle { radius: f64 },
    Labelled(BTreeMap<i32, Option<String>>),
}

/// What a handler knows about its caller.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Seen {
    pub(crate) method: String,
    pub(crate) address: std::net::SocketAddr,
    pub(crate) names: Vec<String>,
    pub(crate) seconds_left: Option<u64>,
    pub(crate) token: Option<String>,
    pub(crate) user: Option<String>,
    pub(crate) trace: Option<String>,
}

/// The value that an authentication layer inserts.
pub(crate) struct User(pub(crate) String);

impl Seen {
    fn of(context: &Context) -> Self {
        Self {
            method: context.method().to_owned(),
            address: context.address(),
            names: context.certificate().map(|certificate| certificate.names.clone()).unwrap_or_default(),
            seconds_left: context.deadline().map(|deadline| (deadline - Instant::now()).as_secs_f64().ceil() as u64),
            token: context.token().map(String::from),
            user: context.get::<User>().map(|user| user.0.clone()),
            trace: proconsul_rpc::trace::Context::current().map(|trace| format!("{:032x}", trace.parent().trace_id)),
        }
    }
}

#[proconsul_rpc::service(name = "Lab")]
pub(crate) trait Laboratory {
    #[rpc(repeatable)]
    async fn name(&self) -> Result<String>;
    async fn pair(&self, shape: Shape, count: u32) -> Result<(u32, Shape)>;
    async fn seen(&self, context: &Context) -> Result<Seen>;
    async fn fail(&self, text: String) -> Result<(), std::io::Error>;
    async fn panic(&self) -> Result<()>;
    /// Returns the server's name after this time.
    async fn sleep(&self, time: Duration) -> Result<String>;
    #[rpc(repeatable, name = "Nap")]
    async fn repeatable_sleep(&self, time: Duration) -> Result<String> {
        self.sleep(time).await
    }
    #[rpc(watch)]
    async fn value(&self, key: String) -> Result<Watched<u64>>;
}

#[derive(Default)]
pub(crate) struct Node {
    name: &'static str,
    pub(crate) value: Watched<u64>,
    /// Number of sleeping handlers.
    sleeping: watch::Sender<usize>,
    /// Number of handlers of `sleep`, `value` and gRPC that have begun.
    begun: AtomicUsize,
}

impl Node {
    pub(crate) fn new(name: &'static str) -> Arc<Self> {
        proconsul_testkit::ensure_seeded();
        Arc::new(Self { name, ..Self::default() })
    }

    pub(crate) fn builder(self: &Arc<Self>) -> ServerBuilder {
        Server::builder()
            .service(LaboratoryServer::from_arc(Arc::clone(self)))
            .grpc(DnsServiceServer::from_arc(Arc::clone(self)))
    }

    pub(crate) fn begun(&self) -> usize {
        self.begun.load(SeqCst)
    }

    pub(crate) async fn until_sleeping(&self, count: usize) {
        let mut sleeping = self.sleeping.subscribe();
        tokio::time::timeout(MINUTE, sleeping.wait_for(|now| *now == count))
            .await
            .expect("so many handlers sleep")
            .unwrap();
    }
}

struct Sleeping<'n>(&'n Node);

impl Drop for Sleeping<'_> {
    fn drop(&mut self) {
        self.0.sleeping.send_modify(|count| *count -= 1);
    }
}

impl Laboratory for Node {
    async fn name(&self) -> Result<String> {
        Ok(self.name.to_owned())
    }

    async fn pair(&self, shape: Shape, count: u32) -> Result<(u32, Shape)> {
        Ok((count, shape))
    }

    async fn seen(&self, context: &Context) -> Result<Seen> {
        Ok(Seen::of(context))
    }

    async fn fail(&self, text: String) -> Result<(), std::io::Error> {
        Err(std::io::Error::other(text))
    }

    async fn panic(&self) -> Result<()> {
        panic!("on purpose")
    }

    async fn sleep(&self, time: Duration) -> Result<String> {
        self.begun.fetch_add(1, SeqCst);
        self.sleeping.send_modify(|count| *count += 1);
        let _sleeping = Sleeping(self);
        tokio::time::sleep(time).await;
        Ok(self.name.to_owned())
    }

    async fn value(&self, key: String) -> Result<Watched<u64>> {
        self.begun.fetch_add(1, SeqCst);
        if key == "a" { Ok(self.value.clone()) } else { Err(format!("there is no key {key}").into()) }
    }
}

/// The message of a query is a command, and that of its response is msgpack.
#[tonic::async_trait]
impl DnsService for Node {
    async fn query(&self, request: Request<QueryRequest>) -> Result<Response<QueryResponse>, Status> {
        let reply = match &request.get_ref().msg[..] {
            b"seen" => proconsul_msgpack::to_vec(&Seen::of(request.extensions().get().unwrap())),
            b"name" => proconsul_msgpack::to_vec(&self.sleep(Duration::ZERO).await.unwrap()),
            b"sleep" => proconsul_msgpack::to_vec(&self.sleep(MINUTE).await.unwrap()),
            b"panic" => panic!("on purpose"),
            _ => {
                // As if the handler passed on the refusal of a call that it has made itself.
                let mut status = Status::not_found("no such command");
                status.metadata_mut().insert("proconsul-not-run", 1.into());
                return Err(status);
            }
        };
        Ok(Response::new(QueryResponse { msg: reply.unwrap().into() }))
    }
}

pub(crate) async fn query<T: serde::de::DeserializeOwned>(
    channel: Channel,
    command: &'static str,
) -> Result<T, Status> {
    let request = QueryRequest { msg: command.as_bytes().to_vec().into(), ..QueryRequest::default() };
    let response = DnsServiceClient::new(channel).query(request).await?;
    Ok(proconsul_msgpack::from_slice(&response.get_ref().msg).unwrap())
}

/// Asserts that a call has not run, and that its error contains `text`.
#[track_caller]
pub(crate) fn assert_not_run<T: std::fmt::Debug>(result: Result<T, impl Into<CallError>>, text: &str) {
    let error = result.map_err(Into::into).unwrap_err();
    assert!(!error.may_have_run() && error.to_string().contains(text), "{error:?}");
}

/// Asserts that the outcome of a call is unknown, and that its error contains `text`.
#[track_caller]
pub(crate) fn assert_unknown<T: std::fmt::Debug>(result: Result<T, impl Into<CallError>>, text: &str) {
    let error = result.map_err(Into::into).unwrap_err();
    assert!(matches!(error, CallError::MayHaveRun(_)) && error.to_string().contains(text), "{error:?}");
}
