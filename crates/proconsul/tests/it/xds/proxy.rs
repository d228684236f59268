//! A proxy that behaves as Envoy does. It requests all clusters and their endpoints by name, then all listeners and their routes and
//! secrets by name. It reacts only while the test lets it, so a test can delay its ACKs.
use std::{
    collections::{BTreeMap, BTreeSet},
    convert::Infallible,
    net::SocketAddr,
    sync::{LazyLock, mpsc::Receiver},
    time::{Duration, Instant},
};

use bytes::{Bytes, BytesMut};
use http_body_util::{BodyExt, StreamBody};
use hyper::{
    Request,
    body::Frame,
    client::conn::http2::{self, SendRequest},
};
use hyper_util::rt::{TokioExecutor, TokioIo};
use proconsul_envoy::{
    discovery::{DeltaDiscoveryRequest, DeltaDiscoveryResponse},
    google::rpc,
    json::{parse_to_bytes, to_value},
};
use proconsul_xds::ResourceType::{self, Cluster, Endpoints, Listener, Route, Secret};
use prost_reflect::prost::Message;
use serde_json::{Value, json};
use tokio::{net::TcpStream, runtime::Runtime, sync::mpsc, task::AbortHandle};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

use super::server::{NODE, Server};

/// Time limit for reaching a state, on a busy machine.
const SETTLED: Duration = Duration::from_secs(60);

/// Runs the connections of all tests.
pub(super) static RUNTIME: LazyLock<Runtime> =
    LazyLock::new(|| tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap());

type RequestFrame = Result<Frame<Bytes>, Infallible>;

/// An HTTP/2 connection, which is cut when this is dropped.
pub(super) struct Connection {
    sender: SendRequest<StreamBody<ReceiverStream<RequestFrame>>>,
    task: AbortHandle,
}

impl Connection {
    pub(super) fn open(address: SocketAddr) -> Self {
        RUNTIME.block_on(async {
            let io = TcpStream::connect(address).await.unwrap();
            io.set_nodelay(true).unwrap();
            let (sender, connection) = http2::handshake(TokioExecutor::new(), TokioIo::new(io)).await.unwrap();
            Self { sender, task: tokio::spawn(connection).abort_handle() }
        })
    }

    /// Opens a stream of the method `method` of the aggregated discovery service.
    pub(super) fn stream(&self, method: &str, token: &str) -> Stream {
        let ((requests, frames), (inbox, responses)) = (mpsc::channel(64), std::sync::mpsc::channel());
        let request =
            Request::post(format!("http://xds/envoy.service.discovery.v3.AggregatedDiscoveryService/{method}"))
                .header("content-type", "application/grpc")
                .header("x-consul-token", token)
                .body(StreamBody::new(ReceiverStream::new(frames)))
                .unwrap();
        let mut sender = self.sender.clone();
        let task = RUNTIME.spawn(async move {
            let read = async {
                let (head, mut body) = sender.send_request(request).await?.into_parts();
                let (mut status, mut buffer) = (Status::from_header_map(&head.headers), BytesMut::new());
                while status.is_none() {
                    let Some(frame) = body.frame().await.transpose()? else { break };
                    status = frame.trailers_ref().and_then(Status::from_header_map);
                    buffer.extend_from_slice(frame.data_ref().map_or(&[][..], |data| &data[..]));
                    while let Some(&[_, a, b, c, d]) = buffer.first_chunk::<5>()
                        && let end = 5 + u32::from_be_bytes([a, b, c, d]) as usize
                        && buffer.len() >= end
                    {
                        let _test_is_over =
                            inbox.send(Ok(DeltaDiscoveryResponse::decode(&buffer.split_to(end)[5..]).unwrap()));
                    }
                }
                Ok::<_, hyper::Error>(status.unwrap_or_else(|| Status::data_loss("the stream has no status")))
            };
            let status = read.await.unwrap_or_else(|error| Status::data_loss(error.to_string()));
            let _test_is_over = inbox.send(Err(status));
        });
        Stream { requests, responses, task: task.abort_handle() }
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// One call, which is cancelled when this is dropped.
pub(super) struct Stream {
    requests: mpsc::Sender<RequestFrame>,
    responses: Receiver<Result<DeltaDiscoveryResponse, Status>>,
    task: AbortHandle,
}

impl Stream {
    /// Sends a message, unless the stream has ended.
    pub(super) fn send(&self, message: &[u8]) {
        let frame = [&[0][..], &u32::try_from(message.len()).unwrap().to_be_bytes(), message].concat();
        let _has_ended = self.requests.blocking_send(Ok(Frame::data(frame.into())));
    }

    /// Waits for the next response, or for the status that ends the stream.
    pub(super) fn receive(&self) -> Result<DeltaDiscoveryResponse, Status> {
        self.responses.recv_timeout(SETTLED).expect("a response or a status")
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Encodes a request that has only a `node`. Appended to another request, it sets the node there.
pub(super) fn node(id: &str, node_name: &str, envoy: &str) -> Vec<u8> {
    let version: Vec<u32> = envoy.split('.').map(|number| number.parse().unwrap()).collect();
    let node = json!({
        "id": id,
        "cluster": id,
        "userAgentName": "envoy",
        "userAgentBuildVersion": {"version": {"majorNumber": version[0], "minorNumber": version[1], "patch": version[2]}},
        "metadata": {"node_name": node_name, "namespace": "default", "partition": "default"},
    });
    let url = "type.googleapis.com/envoy.service.discovery.v3.DeltaDiscoveryRequest";
    parse_to_bytes(url, &json!({"node": node}).to_string()).unwrap()
}

pub(super) fn request(kind: ResourceType) -> DeltaDiscoveryRequest {
    DeltaDiscoveryRequest { type_url: kind.url().into(), ..Default::default() }
}

#[derive(Default)]
pub(super) struct Proxy {
    /// The `proxy` of a recording: `id`, `node`, `token`, `envoy`, `first_type` and `method`.
    identity: Value,
    link: Option<(Stream, Connection)>,
    /// Version and JSON of each resource.
    held: BTreeMap<(ResourceType, String), (String, Value)>,
    /// Subscribed names of the types that were requested on this stream; `None`: all.
    wanted: BTreeMap<ResourceType, Option<BTreeSet<String>>>,
    /// Types of which a response has come on this stream.
    answered: BTreeSet<ResourceType>,
    /// Types that it answers with a NACK.
    pub(super) rejects: BTreeSet<ResourceType>,
    /// Types of which a resource was sent or removed.
    pub(super) touched: BTreeSet<ResourceType>,
    pub(super) end: Option<Status>,
}

impl Proxy {
    pub(super) fn new(identity: Value) -> Self {
        Self { identity, ..Self::default() }
    }

    /// Connects the proxy `id` of [`NODE`].
    pub(super) fn connected(server: &Server, id: &str, token: &str) -> Self {
        let mut proxy = Self::new(json!({"id": id, "node": NODE, "token": token}));
        proxy.connect(server);
        proxy
    }

    /// Connects a sidecar without a token, and waits until it has its configuration.
    pub(super) fn configured(server: &Server, id: &str) -> Self {
        let mut proxy = Self::connected(server, id, "");
        proxy.run_until_held(Listener, "public_listener");
        proxy.run_until("it has its secrets", |it| !it.wanted.contains_key(&Secret) || it.answered.contains(&Secret));
        proxy
    }

    /// Opens a new stream, on which it states the versions that it has.
    pub(super) fn connect(&mut self, server: &Server) {
        let text = |key: &str, default: &'static str| self.identity[key].as_str().unwrap_or(default).to_owned();
        let connection = Connection::open(server.address("grpc"));
        let stream = connection.stream(&text("method", "DeltaAggregatedResources"), &text("token", ""));
        let first = DeltaDiscoveryRequest {
            type_url: text("first_type", Cluster.url()),
            initial_resource_versions: self.versions(Cluster),
            ..Default::default()
        };
        stream.send(
            &[first.encode_to_vec(), node(&text("id", ""), &text("node", ""), &text("envoy", "1.34.1"))].concat(),
        );
        (self.link, self.end) = (Some((stream, connection)), None);
        (self.wanted, self.answered) = ([(Cluster, None)].into(), BTreeSet::new());
    }

    pub(super) fn stream(&self) -> &Stream {
        &self.link.as_ref().expect("it is connected").0
    }

    /// The resources of a type, by name.
    pub(super) fn held(&self, kind: ResourceType) -> Value {
        self.of(kind).map(|(name, (_, json))| (name.clone(), json.clone())).collect()
    }

    /// Returns whether every type that it has requested on this stream was answered.
    pub(super) fn is_initialized(&self) -> bool {
        self.wanted.keys().all(|kind| self.answered.contains(kind))
    }

    /// Processes responses until `missing` finds nothing. Returns what it found last if the time runs out or the stream ends.
    pub(super) fn try_run(&mut self, mut missing: impl FnMut(&Self) -> Vec<String>) -> Result<(), Vec<String>> {
        let start = Instant::now();
        loop {
            match self.stream().responses.recv_timeout(Duration::from_millis(20)) {
                Ok(Ok(response)) if start.elapsed() < SETTLED => self.take(&response),
                Ok(Err(status)) => self.end = Some(status),
                _ => match missing(self) {
                    faults if faults.is_empty() => return Ok(()),
                    faults if self.end.is_some() || start.elapsed() >= SETTLED => return Err(faults),
                    _ => {}
                },
            }
        }
    }

    #[track_caller]
    pub(super) fn run_until(&mut self, what: &str, mut is_reached: impl FnMut(&Self) -> bool) {
        let outcome = self.try_run(|proxy| if is_reached(proxy) { Vec::new() } else { vec![String::new()] });
        assert!(outcome.is_ok(), "never: {what}; status {:?}, resources {:?}", self.end, self.held.keys());
    }

    /// Processes responses until the JSON of a resource of this type contains `text`.
    #[track_caller]
    pub(super) fn run_until_held(&mut self, kind: ResourceType, text: &str) {
        self.run_until(text, |proxy| proxy.held(kind).to_string().contains(text));
    }

    /// Processes responses until the stream ends.
    #[track_caller]
    pub(super) fn run_to_end(&mut self) -> Status {
        self.run_until("the stream ends", |proxy| proxy.end.is_some());
        self.end.clone().unwrap()
    }

    /// Applies a response, changes its subscriptions, and answers.
    pub(super) fn take(&mut self, response: &DeltaDiscoveryResponse) {
        let kind = ResourceType::from_url(&response.type_url).expect("a known type");
        assert!(
            self.wanted.contains_key(&kind) && !response.nonce.is_empty(),
            "{kind:?} is unrequested or has no nonce"
        );
        self.answered.insert(kind);
        if !response.resources.is_empty() || !response.removed_resources.is_empty() {
            self.touched.insert(kind);
        }
        let mut answer = DeltaDiscoveryRequest { response_nonce: response.nonce.clone(), ..request(kind) };
        if self.rejects.contains(&kind) {
            answer.error_detail =
                Some(rpc::Status { code: 13, message: "refused by the test".into(), ..Default::default() });
            return self.send(kind, answer);
        }
        for resource in &response.resources {
            let any = resource.resource.as_ref().expect("a message");
            assert!(any.type_url == response.type_url && !resource.version.is_empty(), "{}", resource.name);
            if self.wanted[&kind].as_ref().is_some_and(|names| !names.contains(&resource.name)) {
                continue;
            }
            let json = to_value(&any.type_url, &any.value).unwrap();
            let old = self.held.insert((kind, resource.name.clone()), (resource.version.clone(), json.clone()));
            // A changed cluster is a new cluster, which waits for its endpoints without requesting them again.
            if kind == Cluster && old.is_some_and(|(_, old)| old != json) {
                for name in references(Endpoints, &json) {
                    self.held.remove(&(Endpoints, name));
                }
            }
        }
        self.held.retain(|(of, name), _| *of != kind || !response.removed_resources.contains(name));
        for (child, parents) in [(Endpoints, &[Cluster][..]), (Route, &[Listener]), (Secret, &[Cluster, Listener])] {
            if parents.contains(&kind) {
                self.subscribe(
                    child,
                    parents.iter().flat_map(|parent| references(child, &self.held(*parent))).collect(),
                );
            }
        }
        self.send(kind, answer);
        if !self.wanted.contains_key(&Listener) {
            self.send(Listener, request(Listener));
            self.wanted.insert(Listener, None);
        }
    }

    fn subscribe(&mut self, kind: ResourceType, names: BTreeSet<String>) {
        let before = self.wanted.get(&kind).cloned().flatten().unwrap_or_default();
        if names != before {
            let change = DeltaDiscoveryRequest {
                resource_names_subscribe: names.difference(&before).cloned().collect(),
                resource_names_unsubscribe: before.difference(&names).cloned().collect(),
                ..request(kind)
            };
            self.send(kind, change);
            self.wanted.insert(kind, Some(names.clone()));
        }
        self.held.retain(|(of, name), _| *of != kind || names.contains(name));
    }

    fn send(&self, kind: ResourceType, mut request: DeltaDiscoveryRequest) {
        if !self.wanted.contains_key(&kind) {
            request.initial_resource_versions = self.versions(kind);
        }
        self.stream().send(&request.encode_to_vec());
    }

    fn of(&self, kind: ResourceType) -> impl Iterator<Item = (&String, &(String, Value))> {
        self.held.iter().filter(move |((of, _), _)| *of == kind).map(|((_, name), resource)| (name, resource))
    }

    fn versions(&self, kind: ResourceType) -> BTreeMap<String, String> {
        self.of(kind).map(|(name, (version, _))| (name.clone(), version.clone())).collect()
    }
}

/// Finds the names of the resources of type `kind` that a JSON value refers to, at any depth.
fn references(kind: ResourceType, json: &Value) -> Vec<String> {
    let own = match kind {
        Endpoints if json["type"] == "EDS" => {
            json["edsClusterConfig"]["serviceName"].as_str().or(json["name"].as_str())
        }
        Route if json["configSource"].get("ads").is_some() => json["routeConfigName"].as_str(),
        Secret if json["sdsConfig"].get("ads").is_some() => json["name"].as_str(),
        _ => None,
    };
    let inner =
        json.as_object().into_iter().flat_map(|object| object.values()).chain(json.as_array().into_iter().flatten());
    own.map(str::to_owned).into_iter().chain(inner.flat_map(|value| references(kind, value))).collect()
}
