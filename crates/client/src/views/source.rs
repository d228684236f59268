//! Subscriptions over gRPC.
use std::{
    fmt,
    sync::{Arc, Weak},
    time::Duration,
};

use futures_util::{StreamExt, future::BoxFuture, stream::BoxStream};
use parking_lot::Mutex;
use proconsul_proto::pbsubscribe::{SubscribeRequest, state_change_subscription_client::StateChangeSubscriptionClient};
use proconsul_router::RpcSession;
use proconsul_stream::Message;
use proconsul_types::{Advice, WireText};
use tokio::sync::SetOnce;
use tonic::{Code, Status};

use super::update::{Updates, decode};
use crate::{
    Backoff, Dialler, cut_off,
    grpc::{GrpcChannel, GrpcOptions, MESSAGE_BYTES_MAX, is_answer},
    task::Task,
};

/// Pauses between attempts to connect to a server port for subscriptions. All views share them.
pub const SUBSCRIBE_REDIAL: Backoff = Backoff { first: Duration::from_millis(200), most: Duration::from_secs(10) };

/// Messages of a subscription, until it ends.
pub type Subscribed = BoxStream<'static, Result<Message<Updates>, Status>>;

/// Opens subscriptions: on servers, or on a publisher in the same process.
pub trait Source: Send + Sync + 'static {
    /// Opens a subscription.
    fn subscribe(&self, request: SubscribeRequest) -> BoxFuture<'static, Result<Subscribed, Status>>;
}

/// Subscribes on one server.
impl Source for GrpcChannel {
    fn subscribe(&self, request: SubscribeRequest) -> BoxFuture<'static, Result<Subscribed, Status>> {
        let channel = self.clone();
        Box::pin(async move {
            let mut client = StateChangeSubscriptionClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX);
            let events = client.subscribe(request).await?.into_inner();
            Ok(events.map(|event| event.map(decode)).boxed())
        })
    }
}

/// Subscribes on the server ports of a cluster: all views on one server, and on the next one when it fails.
///
/// A server has failed when it cannot be reached, when its connection is lost, and when it ends a subscription with `UNAVAILABLE`,
/// `RESOURCE_EXHAUSTED` or `UNIMPLEMENTED`, without an error, or because it stops. Subscriptions also leave a server that is cut off
/// from its leader while another server has one; a second connection, for net/rpc, checks that.
#[derive(Clone, Debug)]
pub struct ServerPorts(Arc<Ports>);

struct Ports {
    channels: Vec<GrpcChannel>,
    dialler: Box<dyn Dialler>,
    dial_timeout: Duration,
    turn: Mutex<Turn>,
}

/// The server in use.
struct Turn {
    /// It grows whenever a server is left, and selects the server.
    number: usize,
    checks: Weak<LeaderChecks>,
}

/// Leader checks of one server. They run for as long as a subscription there holds them.
struct LeaderChecks {
    cut_off: Arc<SetOnce<()>>,
    _task: Task,
}

impl ServerPorts {
    /// Server ports (`host:port`) and the way to dial them. Nothing is connected yet. The first server is chosen at random.
    pub fn new<S: Into<String>>(
        servers: impl IntoIterator<Item = S>,
        dialler: impl Dialler + Clone,
        options: GrpcOptions,
    ) -> Self {
        let number = usize::try_from((options.random)() >> 32).unwrap_or_default();
        let turn = Mutex::new(Turn { number, checks: Weak::new() });
        // A view subscribes again by itself, and on another server.
        let options = GrpcOptions { retries: false, ..options };
        let channel = |server: S| GrpcChannel::new(server.into(), dialler.clone(), options.clone());
        let channels = servers.into_iter().map(channel).collect();
        Self(Arc::new(Ports { channels, dialler: Box::new(dialler), dial_timeout: options.dial_timeout, turn }))
    }

    /// The settings of [`GrpcOptions`] with [`SUBSCRIBE_REDIAL`].
    pub fn options() -> GrpcOptions {
        GrpcOptions { redial: SUBSCRIBE_REDIAL, ..GrpcOptions::default() }
    }
}

impl Ports {
    /// Uses the next server from now on, unless another subscription has caused that already.
    fn leave(&self, turn: usize) {
        self.advance(turn, 1);
    }

    fn advance(&self, from: usize, steps: usize) {
        let mut turn = self.turn.lock();
        if turn.number == from {
            *turn = Turn { number: from.wrapping_add(steps), checks: Weak::new() };
        }
    }

    /// Returns the current turn, and the leader checks of its server.
    fn enter(self: &Arc<Self>) -> (usize, Arc<LeaderChecks>) {
        let mut turn = self.turn.lock();
        let checks = turn.checks.upgrade().unwrap_or_else(|| {
            let cut_off = Arc::new(SetOnce::new());
            let task = tokio::spawn(Arc::clone(self).check_leader(turn.number, Arc::clone(&cut_off)));
            Arc::new(LeaderChecks { cut_off, _task: Task(task) })
        });
        turn.checks = Arc::downgrade(&checks);
        (turn.number, checks)
    }

    /// Waits until the server of a turn is cut off, and then moves to a server that has a leader.
    async fn check_leader(self: Arc<Self>, turn: usize, signal: Arc<SetOnce<()>>) {
        let count = self.channels.len();
        if count < 2 {
            return;
        }
        let current = turn % count;
        let kept = Mutex::new(None::<Arc<RpcSession>>);
        let check = async |at: usize| {
            let open = kept.lock().clone().filter(|session| at == current && !session.is_over());
            let session = match open {
                Some(session) => session,
                None => cut_off::connect(&*self.dialler, self.channels[at].server(), self.dial_timeout).await?,
            };
            if at == current {
                *kept.lock() = Some(Arc::clone(&session));
            }
            cut_off::check_on(&session).await
        };
        let successor = cut_off::until_cut_off(count, current, || true, check).await;
        self.advance(turn, (successor + count - current) % count);
        let _only_set_here = signal.set(());
    }
}

impl fmt::Debug for Ports {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Ports").field("channels", &self.channels).finish_non_exhaustive()
    }
}

impl Source for ServerPorts {
    fn subscribe(&self, request: SubscribeRequest) -> BoxFuture<'static, Result<Subscribed, Status>> {
        let ports = Arc::clone(&self.0);
        Box::pin(async move {
            let (turn, checks) = ports.enter();
            let at = turn.checked_rem(ports.channels.len());
            let Some(channel) = at.and_then(|at| ports.channels.get(at)) else {
                return Err(Status::unavailable("there is no server to subscribe on"));
            };
            let opened = channel.subscribe(request).await;
            let subscribed = opened.inspect_err(|status| {
                if has_failed(status) {
                    ports.leave(turn);
                }
            })?;
            let cut_off = async move { *checks.cut_off.wait().await };
            Ok(until_failure(subscribed.take_until(cut_off).boxed(), ports, turn))
        })
    }
}

/// Passes a subscription on, and leaves its server when it ends by the server's failure.
fn until_failure(subscribed: Subscribed, ports: Arc<Ports>, turn: usize) -> Subscribed {
    let end = futures_util::stream::once(async { Err(Status::unavailable("the server ended the subscription")) });
    let watched = subscribed.chain(end).inspect(move |message| {
        if let Err(status) = message
            && has_failed(status)
        {
            ports.leave(turn);
        }
    });
    watched.boxed()
}

/// Returns whether another server may do better.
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
