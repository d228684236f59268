//! The driver of one stream: it waits for requests and for changes, and feeds them to the state machine.
use std::{
    future::pending,
    net::SocketAddr,
    sync::Arc,
    time::{Duration, Instant},
};

use bytes::Bytes;
use proconsul_grpc_server::go_status::UNREADABLE;
use proconsul_structs::Token;
use proconsul_types::internal::metric;
use proconsul_xds_stream::internal::ListenerAcks;
use tokio::{
    task::coop::consume_budget,
    time::{sleep_until, timeout},
};
use tonic::Status;

use super::{
    DeltaRequest, DeltaStream, ProxyNode, Received, ResourceType, Resources,
    framing::{Requests, encode},
    record::{Exchange, Identity, Record, printable_reason, version_text},
    service::Shared,
    substitutes::Substitutes,
};
use crate::needs::{ProxyRequest, ProxyWatch};

/// The oldest Envoy that is served: Consul 1.21's. There is no newest.
const ENVOY_VERSION_MIN: [u32; 3] = [1, 31, 0];

/// Longest service ID or node name of a proxy, in bytes.
pub(crate) const PROXY_NAME_BYTES_MAX: usize = 4096;

/// Size from which a request is processed on the pool for costly work.
const COSTLY_REQUEST_BYTES: usize = 256 << 10;

/// Longest wait for the request in which a proxy that has reconnected lists its listeners. Envoy sends it with its first request.
const LISTENER_REQUEST_WAIT: Duration = Duration::from_secs(2);

/// The status by which `consul-dataplane` knows that it should move to another server.
fn too_many_streams() -> Status {
    Status::resource_exhausted("this server has too many xDS streams open, please try another")
}

/// One open stream. Dropping it releases all that the stream holds.
pub(super) struct Session {
    shared: Arc<Shared>,
    record: Arc<Record>,
    token: Token,
    requests: Requests,
    delta: DeltaStream,
    /// `None` until a request has a node.
    watch: Option<ProxyWatch>,
    /// `None` unless the proxy has rejected a listener of the current configuration.
    substitutes: Option<Box<Substitutes>>,
    /// The status with which the stream closes, once its last response is sent.
    refusal: Option<Status>,
}

enum Event {
    Request(Bytes),
    Update(Resources),
    Refusal(Status),
}

/// What a request says besides its effect on the state machine.
struct Processed {
    received: Received,
    /// Envoy's reason for a NACK.
    reason: String,
    identity: Option<Identity>,
}

impl Session {
    pub(super) fn new(shared: Arc<Shared>, token: Token, peer: SocketAddr, requests: Requests) -> Self {
        let record = shared.streams.open(peer, token.is_anonymous());
        Self {
            shared,
            record,
            token,
            requests,
            delta: DeltaStream::default(),
            watch: None,
            substitutes: None,
            refusal: None,
        }
    }

    /// Checks that the token exists.
    pub(super) fn authenticate(&self) -> impl Future<Output = Result<(), Status>> + Send {
        self.shared.watcher.authenticate(&self.token)
    }

    /// Records why this node closes the stream.
    pub(super) fn close(&self, status: &Status) {
        self.shared.streams.report_closed(&self.record, status);
    }

    /// Waits until there are responses, and returns them with their prefixes; `None`: the proxy has closed the stream.
    ///
    /// # Errors
    /// The stream must be closed with this status.
    pub(super) async fn next(&mut self) -> Result<Option<Bytes>, Status> {
        if let Some(status) = self.refusal.take() {
            return Err(status);
        }
        loop {
            // A proxy that sends requests without a pause must not keep its thread.
            consume_budget().await;
            let watch = &mut self.watch;
            let update = async {
                match watch {
                    Some(watch) => watch.next().await,
                    None => pending().await,
                }
            };
            let event = tokio::select! {
                biased;
                () = self.record.drained.notified() => return Err(too_many_streams()),
                resources = update => resources.map_or_else(Event::Refusal, Event::Update),
                request = self.requests.next() => match request? {
                    Some(message) => Event::Request(message),
                    None => return Ok(None),
                },
            };
            let mut acked_at = None;
            match event {
                Event::Update(resources) => self.update(resources).await?,
                Event::Refusal(status) => return Box::pin(self.refuse(status)).await.map(Some),
                Event::Request(message) => acked_at = self.receive(message).await?,
            }
            let responses: Vec<_> = std::iter::from_fn(|| self.delta.poll_response()).collect();
            {
                let mut facts = self.record.facts.lock();
                facts.exchange = match Exchange::of(&self.delta) {
                    Exchange::Accepted if self.is_substituting() => Exchange::Rejected,
                    exchange => exchange,
                };
                facts.last_ack = acked_at.or(facts.last_ack);
            }
            if let Some(watch) = self.watch.as_ref().filter(|_| !responses.is_empty()) {
                // The resources contain private keys, and the token may have lost its permission since they were gathered.
                watch.authorize().await?;
                for response in &responses {
                    self.shared.responses[response.kind as usize].increment(1);
                    tracing::trace!(
                        stream = self.record.number,
                        resource_type = response.kind.as_str(),
                        nonce = response.nonce,
                        resources = response.resources.len(),
                        removed = response.removed.len(),
                        "xDS response"
                    );
                }
                return encode(&responses).map(Some);
            }
        }
    }

    /// Closes the stream with `status`, or returns a last response that must go before it.
    ///
    /// A sidecar keeps its listeners when its stream closes. If it has reconnected and its settings cannot be translated, its inbound
    /// listeners would go on admitting callers by the intentions of the earlier stream, so they are removed.
    async fn refuse(&mut self, status: Status) -> Result<Bytes, Status> {
        let has_reconnected =
            self.delta.resources().is_none() && ResourceType::ALL.into_iter().any(|kind| self.delta.may_hold(kind));
        let Some(watch) = self.watch.as_ref().filter(|_| has_reconnected) else { return Err(status) };
        let Some(harmless) = watch.listeners_without_intentions().await else { return Err(status) };
        let listed = async {
            while !self.delta.may_hold(ResourceType::Listener)
                && let Ok(Some(message)) = self.requests.next().await
                && self.receive(message).await.is_ok()
            {}
        };
        let _has_no_listeners = timeout(LISTENER_REQUEST_WAIT, listed).await;
        let Some(removal) = self.delta.withdraw(ResourceType::Listener, |name| !harmless.contains(name)) else {
            return Err(status);
        };
        tracing::warn!(
            stream = self.record.number,
            listeners = ?removal.removed,
            "a sidecar takes no connections until its settings are corrected, because they cannot be translated"
        );
        self.refusal = Some(status);
        encode(&[removal])
    }

    async fn update(&mut self, resources: Resources) -> Result<(), Status> {
        if self.delta.resources().is_none() {
            self.admit()?;
            let waited_ms = self.record.opened.elapsed().as_secs_f64() * 1000.0;
            metrics::histogram!(metric::XDS_SERVER_STREAM_START.name).record(waited_ms);
        } else {
            let turn = self.shared.pace.lock().reserve(Instant::now());
            if let Some(turn) = turn {
                sleep_until(turn.into()).await;
            }
        }
        let mut facts = self.record.facts.lock();
        (facts.resources, facts.exchange) = (Some(resources.clone()), Exchange::Unanswered);
        self.delta.set_resources(resources);
        drop(facts);
        if let Some(watch) = self.substitutes.take().and(self.watch.as_ref()) {
            watch.report_denials(Vec::new());
        }
        Ok(())
    }

    /// Counts the stream against the server's limit. That happens only with its first configuration, so that streams without a
    /// registration or without the permission cannot take the places of proxies.
    fn admit(&self) -> Result<(), Status> {
        let Some(Identity { id, node, .. }) = self.record.identity.get() else { return Ok(()) };
        let is_local = self.shared.watcher.is_local(&node.as_str().into(), &id.as_str().into());
        if is_local || self.shared.streams.admit(self.record.number, node, id) {
            Ok(())
        } else {
            Err(too_many_streams())
        }
    }

    /// Processes a request, and returns the time if it is an ACK.
    async fn receive(&mut self, message: Bytes) -> Result<Option<Instant>, Status> {
        let needs_node = self.watch.is_none();
        let processed = if message.len() < COSTLY_REQUEST_BYTES {
            process(&mut self.delta, &message, needs_node)
        } else {
            let mut delta = std::mem::take(&mut self.delta);
            let step = move || (process(&mut delta, &message, needs_node), delta);
            let (processed, delta) = Box::pin(proconsul_budget::run_on_pool(step)).await;
            self.delta = delta;
            processed
        };
        let Processed { received, reason, identity } = processed?;
        if let Some(identity) = identity {
            self.identify(identity)?;
        }
        if let Received::Nack(kind) = received {
            self.shared.streams.report_nack(&self.record, kind, reason.clone());
        }
        self.substitute(received, &reason).await;
        Ok(matches!(received, Received::Ack(_)).then(Instant::now))
    }

    /// Offers other forms of the listeners that the proxy has rejected.
    async fn substitute(&mut self, received: Received, reason: &str) {
        let is_substituting = self.is_substituting();
        let (Some(watch), Some(current)) = (&mut self.watch, self.delta.resources()) else { return };
        let offer = match received {
            Received::Nack(ResourceType::Listener) if self.delta.rejected_listeners().next().is_some() => {
                let is_first = self.substitutes.is_none();
                let substitutes = self.substitutes.get_or_insert_with(|| Box::new(Substitutes::new(current.clone())));
                if substitutes.blame(watch.blamed_providers(reason)) || is_first {
                    substitutes.alternatives = Box::pin(watch.alternatives(substitutes.blamed.clone())).await;
                }
                let offer = substitutes.after(self.delta.rejected_listeners());
                watch.report_denials(offer.denials);
                Some(offer.resources)
            }
            // A listener may have been rejected only because its cluster was missing.
            Received::Ack(ResourceType::Cluster) => self.substitutes.take().map(|substitutes| {
                watch.report_denials(Vec::new());
                substitutes.wanted
            }),
            Received::Ack(ResourceType::Listener | ResourceType::Route)
                if !is_substituting && self.delta.holds_listeners() =>
            {
                watch.listeners_accepted();
                None
            }
            _ => None,
        };
        if let Some(offer) = offer.filter(|offer| offer != current) {
            self.delta.set_resources(offer);
        }
    }

    fn is_substituting(&self) -> bool {
        self.substitutes.as_ref().is_some_and(|substitutes| self.delta.resources() != Some(&substitutes.wanted))
    }

    /// Begins to follow the proxy that the first request with a node names.
    fn identify(&mut self, mut identity: Identity) -> Result<(), Status> {
        if identity.node.is_empty() {
            identity.node.clone_from(&self.shared.node);
        }
        let Identity { id, node, envoy_version } = self.record.identity.get_or_init(|| identity);
        tracing::debug!(stream = self.record.number, peer = %self.record.peer, ?id, ?node, "a proxy has connected");
        if let Some(version) = envoy_version.filter(|version| *version < ENVOY_VERSION_MIN) {
            let text = format!("Envoy {} is too old and is not supported by Consul", version_text(version));
            return Err(Status::invalid_argument(text));
        }
        let (node, id, token) = (node.as_str().into(), id.as_str().into(), self.token.clone());
        let watch = self.shared.watcher.watch(ProxyRequest { node, id, token, envoy_version: *envoy_version });
        self.record.probe.get_or_init(|| watch.probe());
        self.watch = Some(watch);
        Ok(())
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        self.shared.streams.remove(&self.record);
    }
}

fn process(delta: &mut DeltaStream, message: &[u8], needs_node: bool) -> Result<Processed, Status> {
    let request = DeltaRequest::parse(message)
        .map_err(|_| Status::internal(format!("grpc: failed to unmarshal the received message: {UNREADABLE}")))?;
    let received = delta.receive(request).map_err(|error| Status::invalid_argument(error.to_string()))?;
    let identity = request.node().filter(|_| needs_node).map(identity).transpose()?;
    Ok(Processed { received, reason: request.error().map(printable_reason).unwrap_or_default(), identity })
}

fn identity(node: ProxyNode<'_>) -> Result<Identity, Status> {
    let (id, name) = (node.id(), node.metadata("node_name"));
    if id.len().max(name.len()) > PROXY_NAME_BYTES_MAX {
        let text = format!("node.id and the metadata node_name may have at most {PROXY_NAME_BYTES_MAX} bytes each");
        return Err(Status::invalid_argument(text));
    }
    Ok(Identity { id: id.to_owned(), node: name.to_owned(), envoy_version: node.envoy_version() })
}
