//! Event stream: one snapshot a second, made once for all subscribers, and only while there are any. A subscriber with an ACL
//! token has a separate feed, since its snapshots are filtered.
use std::{
    convert::Infallible,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use bytes::{BufMut, Bytes, BytesMut};
use hyper::body::{Body, Frame};
use serde::Serialize;
use tokio::{
    sync::{Notify, OwnedSemaphorePermit, Semaphore, watch},
    time::{sleep, timeout},
};

use crate::{
    Permission, Source,
    access::Caller,
    members::{Members, members},
    serve::ANSWER_TIME_MAX,
    view::{RaftView, Snapshot},
};

/// Interval between two snapshots.
pub const SNAPSHOT_INTERVAL: Duration = Duration::from_secs(1);

/// Largest number of subscribers. One more is refused.
pub const SUBSCRIBERS_MAX: usize = 16;

/// Number of connections that a snapshot shows: the newest. It also has the number of all.
pub const CONNS_SHOWN_MAX: usize = 200;

/// Number of ordinary ends of connections, of other ends, and of slow calls that a snapshot shows.
pub const LATEST_SHOWN_MAX: usize = 50;

/// Number of names of a certificate that a snapshot shows.
pub const NAMES_SHOWN_MAX: usize = 8;

/// Longest name in a snapshot, in characters; the rest is cut off.
pub(crate) const NAME_CHARS_MAX: usize = 128;

/// First field of the stream: the time after which a browser connects again, in milliseconds.
const RETRY: &[u8] = b"retry: 2000\n\n";

/// Latest state of the feed.
#[derive(Clone, Debug)]
enum Latest {
    Nothing,
    Event(Bytes),
    Stopped,
}

/// Sends snapshots to all subscribers.
#[derive(Debug)]
pub(crate) struct Feed {
    latest: watch::Sender<Latest>,
    permits: Arc<Semaphore>,
    wanted: Notify,
}

impl Feed {
    pub(crate) fn new() -> Self {
        let permits = Arc::new(Semaphore::new(SUBSCRIBERS_MAX));
        Self { latest: watch::Sender::new(Latest::Nothing), permits, wanted: Notify::new() }
    }

    /// Adds a subscriber, whose body goes on until the listener stops; `None`: there are too many already.
    pub(crate) fn subscribe(&self) -> Option<Subscription> {
        let permit = Arc::clone(&self.permits).try_acquire_owned().ok()?;
        let mut latest = self.latest.subscribe();
        latest.mark_changed(); // a new subscriber gets the current event at once
        self.wanted.notify_one();
        Some(Subscription { next: None, latest: Some(latest), _permit: permit, has_started: false })
    }

    /// Adds a subscriber that gets its snapshots from the returned feed instead of the shared feed; `None`: there are too many
    /// already.
    pub(crate) fn subscribe_filtered(&self) -> Option<(Subscription, FilteredFeed)> {
        let permit = Arc::clone(&self.permits).try_acquire_owned().ok()?;
        let (sender, latest) = watch::channel(Latest::Nothing);
        Some((
            Subscription { next: None, latest: Some(latest), _permit: permit, has_started: false },
            FilteredFeed(sender),
        ))
    }

    /// Makes the snapshots. Never ends; may be dropped at any moment.
    pub(crate) async fn run<S: Source>(&self, source: &S) {
        loop {
            while self.latest.receiver_count() == 0 {
                self.latest.send_replace(Latest::Nothing); // the next subscriber gets no old snapshot
                self.wanted.notified().await;
            }
            // Without an answer subscribers keep the last snapshot, and see that it grows old.
            if let Ok(snapshot) = timeout(ANSWER_TIME_MAX, snapshot_with_members(source, &Caller::default())).await
                && let Ok(event) = event(&snapshot)
            {
                self.latest.send_replace(Latest::Event(event));
            }
            sleep(SNAPSHOT_INTERVAL).await;
        }
    }

    /// Ends every subscription.
    pub(crate) fn stop(&self) {
        self.latest.send_replace(Latest::Stopped);
    }
}

/// Snapshots for one subscriber with an ACL token. Dropping the feed ends the subscription.
pub(crate) struct FilteredFeed(watch::Sender<Latest>);

impl FilteredFeed {
    /// Makes snapshots until the subscriber is gone, or its token loses the permission. The token is resolved for each snapshot.
    pub(crate) async fn run<S: Source>(self, source: &S, token: &str) {
        let permitted_snapshot = || async {
            let caller = Caller(source.authorizer(token).await.ok()?);
            caller.require([Permission::AgentRead]).ok()?;
            event(&snapshot_with_members(source, &caller).await).ok()
        };
        loop {
            match timeout(ANSWER_TIME_MAX, permitted_snapshot()).await {
                Ok(Some(event)) => drop(self.0.send_replace(Latest::Event(event))),
                Ok(None) => return,
                Err(_late) => {}
            }
            if timeout(SNAPSHOT_INTERVAL, self.0.closed()).await.is_ok() {
                return;
            }
        }
    }
}

/// A snapshot as it is sent. [`Snapshot`] has neither members nor Raft: programs construct that struct, so a new field would break them.
#[derive(Debug, Serialize)]
pub(crate) struct WithMembers {
    #[serde(flatten)]
    snapshot: Snapshot,
    #[serde(flatten)]
    members: Option<Members>,
    #[serde(skip_serializing_if = "Option::is_none")]
    raft: Option<RaftView>,
}

/// Makes a snapshot with the members of the gossip pools, within its bounds. It has only the members and the Raft state that `caller`
/// may read.
pub(crate) async fn snapshot_with_members<S: Source>(source: &S, caller: &Caller) -> WithMembers {
    let raft = source.raft().filter(|_| caller.allows(Permission::OperatorRead));
    WithMembers { snapshot: snapshot(source).await, members: members(source, caller).await, raft }
}

/// Makes a snapshot of the port, within its bounds. It is for callers with `agent:read`.
pub async fn snapshot<S: Source>(source: &S) -> Snapshot {
    let since_1970 = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let mut conns = source.conns(CONNS_SHOWN_MAX).await;
    conns.truncate(CONNS_SHOWN_MAX);
    for conn in &mut conns {
        conn.certificate_names.truncate(NAMES_SHOWN_MAX);
        conn.certificate_names.iter_mut().for_each(|name| truncate(name, NAME_CHARS_MAX));
    }
    let (mut closed, mut slow) = (source.closed().await, source.slow().await);
    // Each kind has a separate limit, so that many normal closes do not displace the other kinds.
    let mut shown = [0, 0];
    closed.retain(|closed| {
        let shown = &mut shown[usize::from(closed.ordinary)];
        *shown += 1;
        *shown <= LATEST_SHOWN_MAX
    });
    slow.truncate(LATEST_SHOWN_MAX);
    Snapshot {
        at_unix_ms: u64::try_from(since_1970.as_millis()).unwrap_or(u64::MAX),
        server: source.server(),
        health: source.healthy(),
        conns_total: source.conns_total().max(conns.len() as u64),
        conns,
        routes: source.routes().await,
        methods: source.methods().await,
        closed,
        slow,
    }
}

/// Cuts a text to `chars_max` characters.
pub(crate) fn truncate(text: &mut String, chars_max: usize) {
    if let Some((end, _)) = text.char_indices().nth(chars_max) {
        text.truncate(end);
    }
}

/// A snapshot as a server-sent event. JSON has no bare line ends, so that it is one line.
fn event(snapshot: &impl Serialize) -> serde_json::Result<Bytes> {
    let mut event = BytesMut::from(&b"event: snapshot\ndata: "[..]).writer();
    serde_json::to_writer(&mut event, snapshot)?;
    let mut event = event.into_inner();
    event.extend_from_slice(b"\n\n");
    Ok(event.freeze())
}

/// Body of one subscriber. A slow reader misses snapshots; a subscriber that does not read is dropped by the connection.
pub(crate) struct Subscription {
    latest: Option<watch::Receiver<Latest>>,
    next: Option<Pin<Box<dyn Future<Output = Next> + Send>>>,
    _permit: OwnedSemaphorePermit,
    has_started: bool,
}

type Next = (watch::Receiver<Latest>, Option<Bytes>);

/// Waits for the next event; `None`: the feed has stopped.
async fn next(mut latest: watch::Receiver<Latest>) -> Next {
    loop {
        if latest.changed().await.is_err() {
            return (latest, None);
        }
        let now = latest.borrow_and_update().clone();
        match now {
            Latest::Nothing => {}
            Latest::Event(event) => return (latest, Some(event)),
            Latest::Stopped => return (latest, None),
        }
    }
}

impl Body for Subscription {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        if !self.has_started {
            self.has_started = true;
            return Poll::Ready(Some(Ok(Frame::data(Bytes::from_static(RETRY)))));
        }
        if self.next.is_none() {
            let Some(latest) = self.latest.take() else { return Poll::Ready(None) };
            self.next = Some(Box::pin(next(latest)));
        }
        let Some(waiting) = &mut self.next else { return Poll::Ready(None) };
        let (latest, event) = ready!(waiting.as_mut().poll(cx));
        self.next = None;
        Poll::Ready(event.map(|event| {
            self.latest = Some(latest);
            Ok(Frame::data(event))
        }))
    }
}

#[cfg(test)]
mod tests;
