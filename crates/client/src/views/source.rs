//! Opens the event subscriptions that feed materialized views. It defines the `Source` trait, and implements it with gRPC streams from
//! Consul's servers, including failover between servers.
use std::{
    fmt,
    sync::{Arc, OnceLock},
    time::Duration,
};

use futures_util::{StreamExt, TryStreamExt, future::BoxFuture, stream::BoxStream};
use proconsul_proto::pbsubscribe::{SubscribeRequest, state_change_subscription_client::StateChangeSubscriptionClient};
use proconsul_router::internal::named_grpc;
use proconsul_stream::Message;
use proconsul_types::{Advice, WireText};
use tonic::{Code, Status};

use super::update::{Updates, decode};
use crate::{
    Backoff, Dialler, Options,
    cluster::HERE,
    grpc::{GrpcChannel, GrpcOptions, MESSAGE_BYTES_MAX, is_answer},
    servers::Servers,
};

/// The backoff between attempts to connect to a server port for event subscriptions. All subscriptions of one source share it.
pub const SUBSCRIBE_REDIAL: Backoff = Backoff { first: Duration::from_millis(200), most: Duration::from_secs(10) };

/// The stream of decoded messages that an open event subscription delivers.
pub type Subscribed = BoxStream<'static, Result<Message<Updates>, Status>>;

/// Something that opens subscriptions, either on remote servers or on a publisher in the same process.
pub trait Source: Send + Sync + 'static {
    /// Opens a subscription.
    fn subscribe(&self, request: SubscribeRequest) -> BoxFuture<'static, Result<Subscribed, Status>>;

    /// Opens an event subscription for a client whose local copy of the data has reached the Raft index `seen`, and whose last `failures`
    /// subscriptions have failed.
    ///
    /// A source with several servers can use this to skip servers that lag behind.
    fn resubscribe(
        &self,
        request: SubscribeRequest,
        seen: u64,
        failures: u32,
    ) -> BoxFuture<'static, Result<Subscribed, Status>> {
        let _ = (seen, failures);
        self.subscribe(request)
    }
}

/// Subscribes through the channel, with the channel's token unless the request has one.
impl Source for GrpcChannel {
    fn subscribe(&self, mut request: SubscribeRequest) -> BoxFuture<'static, Result<Subscribed, Status>> {
        // A subscription carries its token in the request message. The channel's token is moved there, so that the
        // metadata cannot name a second, different caller.
        if let Some(token) = self.token().filter(|_| request.token.is_empty()) {
            request.token = token.reveal().to_owned();
        }
        let channel = self.clone().with_token(|| crate::Secret::new(""));
        Box::pin(async move {
            let mut client = StateChangeSubscriptionClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX);
            let events = client.subscribe(request).await?.into_inner();
            Ok(events.map(|event| event.map(decode)).boxed())
        })
    }
}

/// A [`Source`] that opens event subscriptions on the RPC ports of a cluster's servers. New subscriptions all go to one server, and to the
/// next when that server fails.
///
/// A server counts as failed if it cannot be reached or its connection is lost. It also counts as failed if it ends a
/// subscription without an error, because it is stopping, or with `UNAVAILABLE`, `RESOURCE_EXHAUSTED` or
/// `UNIMPLEMENTED`. Subscriptions also leave a server that is cut off from its leader while another server has one. A
/// second connection, for net/rpc, checks for that.
///
/// If a server's initial snapshot is older than the data that the subscriber already has, the subscription fails over too. Once every
/// server has been tried, as after the restore of a backup, the older data is accepted.
#[derive(Clone, Debug)]
pub struct ServerPorts(Arc<Ports>);

struct Ports {
    servers: Servers,
    options: GrpcOptions,
    channel: OnceLock<GrpcChannel>,
}

impl ServerPorts {
    /// Creates a source for these server ports (`host:port`), without connecting yet. The first server is chosen at
    /// random.
    pub fn new<S: Into<String>>(
        servers: impl IntoIterator<Item = S>,
        dialler: impl Dialler + Clone,
        options: GrpcOptions,
    ) -> Self {
        let mut names: Vec<String> = servers.into_iter().map(Into::into).collect();
        let first = usize::try_from((options.random)() >> 32).unwrap_or_default().checked_rem(names.len());
        names.rotate_left(first.unwrap_or_default());
        let settings = Options { dial_timeout: options.dial_timeout, random: options.random, ..Options::default() };
        Self(Arc::new(Ports { servers: Servers::new(&names, dialler, &settings), options, channel: OnceLock::new() }))
    }

    /// Returns the default [`GrpcOptions`], with [`SUBSCRIBE_REDIAL`] as the backoff.
    pub fn options() -> GrpcOptions {
        GrpcOptions { redial: SUBSCRIBE_REDIAL, ..GrpcOptions::default() }
    }
}

impl Ports {
    /// Moves new subscriptions to another server if `status` shows that `server` has failed, unless they have already
    /// moved.
    fn ended(&self, server: &str, status: &Status) {
        if has_failed(status) {
            self.servers.go_elsewhere(server);
        }
    }
}

impl fmt::Debug for Ports {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Ports").field("server", &self.servers.preferred()).finish_non_exhaustive()
    }
}

impl Source for ServerPorts {
    fn subscribe(&self, request: SubscribeRequest) -> BoxFuture<'static, Result<Subscribed, Status>> {
        self.resubscribe(request, 0, 0)
    }

    fn resubscribe(
        &self,
        request: SubscribeRequest,
        seen: u64,
        failures: u32,
    ) -> BoxFuture<'static, Result<Subscribed, Status>> {
        let ports = Arc::clone(&self.0);
        let has_untried = usize::try_from(failures).is_ok_and(|tried| tried < ports.servers.given.len());
        let unless_lagging = move |message| match message {
            Ok(Message::EndOfSnapshot { index }) if has_untried && index.max(1) < seen => Err(Status::unavailable(
                format!("the server lags: it is at index {index}, and the view has seen {seen}"),
            )),
            other => other,
        };
        Box::pin(async move {
            let channel = ports.channel.get_or_init(|| named_grpc(ports.servers.router(), HERE, ports.options.clone()));
            let first_tried = ports.servers.preferred();
            let subscribed =
                channel.subscribe(request).await.inspect_err(|status| ports.ended(&first_tried, status))?;
            // Look up the server again, because the router may have failed over while it opened the subscription.
            let server = ports.servers.preferred();
            // A subscription should never end by itself, so a regular end is treated as a failure of the server.
            let end =
                futures_util::stream::once(async { Err(Status::unavailable("the server ended the subscription")) });
            Ok(subscribed
                .map(unless_lagging)
                .chain(end)
                .inspect_err(move |status| ports.ended(&server, status))
                .boxed())
        })
    }
}

/// Returns true if the error is specific to this server, so that another server may succeed.
fn has_failed(status: &Status) -> bool {
    !is_answer(status)
        || match status.code() {
            Code::Unavailable | Code::ResourceExhausted | Code::Unimplemented => true,
            // A server that stops ends subscriptions with this code.
            Code::Unknown => {
                WireText::from_peer(status.message()).is_some_and(|text| text.advice() == Advice::AskAnother)
            }
            _ => false,
        }
}
