//! Streams that this cluster opens.
use std::{sync::Arc, time::Duration};

use futures_util::{StreamExt, stream::iter};
use proconsul_peering::{Progress, addresses, redial_pause};
use proconsul_proto::{
    pbpeering::Peering,
    pbpeerstream::{
        ReplicationMessage,
        replication_message::{Open, Payload},
    },
};
use proconsul_state::{PeeringFacts, WatchSet};
use tokio::{
    sync::mpsc,
    time::{Instant, sleep, timeout},
};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Status, Streaming};

use super::{
    End, Link, Peers, current, in_words,
    network::Client,
    stream::{Replication, drain},
};

/// Time that a connected peer has to answer the first message.
const OPEN_TIMEOUT: Duration = Duration::from_secs(10);
/// Age from which a stream counts as a success, however it ends.
const STABLE_AFTER: Duration = Duration::from_secs(10);

/// Attempts of one peering.
pub(super) struct Dialer<'a> {
    peers: &'a Peers,
    link: &'a Link,
    /// Failures since the last success.
    failures: usize,
    /// Place among the addresses, which moves on with each failure.
    position: usize,
}

impl<'a> Dialer<'a> {
    pub(super) fn new(peers: &'a Peers, link: &'a Link) -> Self {
        Self { peers, link, failures: 0, position: 0 }
    }

    /// Pauses as the failures so far demand, dials the next address, and runs that stream to its end.
    pub(super) async fn attempt(&mut self, peering: &Arc<Peering>) {
        let mut interrupted = Box::pin(self.link.take_over());
        let (outgoing, messages) = mpsc::channel(1);
        let opened = tokio::select! {
            opened = self.open(peering, messages) => opened,
            () = self.outdated(peering) => return,
            _ = &mut interrupted => return self.count(true),
        };
        let Some((_connection, mut incoming)) = opened else { return self.count(false) };
        let (began, stream) =
            (Instant::now(), Replication { peers: self.peers, link: self.link, peering, outgoing: &outgoing });
        let end = stream.run(&mut incoming, interrupted).await;
        self.count(!matches!(end, End::Broken(_)) || began.elapsed() >= STABLE_AFTER);
        drop(outgoing);
        if !matches!(end, End::Broken(_)) {
            drain(&mut incoming).await;
        }
    }

    async fn open(
        &self,
        peering: &Peering,
        messages: mpsc::Receiver<ReplicationMessage>,
    ) -> Option<(Client, Streaming<ReplicationMessage>)> {
        let addresses = addresses::to_dial(&self.peers.services.context.store.snapshot(), peering);
        sleep(redial_pause(self.failures, addresses.len())).await;
        let address = addresses.get(self.position.checked_rem(addresses.len())?)?;
        let failed = |status: Status, note| self.note_failure(peering, address, &status, note);
        let mut client =
            self.peers.connect(peering, address).await.map_err(|it| failed(it, Progress::note_error)).ok()?;
        let open = Open {
            peer_id: peering.peer_id.clone(),
            stream_secret_id: self.peers.secrets(&peering.id)?.stream.as_ref()?.active_secret_id.clone(),
            remote: Some(self.peers.place(&peering.partition)),
        };
        let messages =
            iter([ReplicationMessage { payload: Some(Payload::Open(open)) }]).chain(ReceiverStream::new(messages));
        let opened = timeout(OPEN_TIMEOUT, client.stream_resources(messages)).await;
        let opened = opened.unwrap_or_else(|_| Err(Status::deadline_exceeded("the peer does not answer")));
        Some((client, opened.map_err(|it| failed(it, Progress::fail)).ok()?.into_inner()))
    }

    fn count(&mut self, has_succeeded: bool) {
        self.failures = if has_succeeded { 0 } else { self.failures.saturating_add(1) };
        self.position = self.position.wrapping_add(usize::from(!has_succeeded));
    }

    /// Notes a failed attempt, and logs ever fewer of a long series. A follower's refusal is to be expected.
    fn note_failure(&self, peering: &Peering, address: &str, status: &Status, note: fn(&mut Progress, &str)) {
        let (error, failures) = (format!("{address}: {}", in_words(status)), self.failures.saturating_add(1));
        self.link.note(|progress| note(progress, &error));
        if status.code() != Code::FailedPrecondition && failures.is_power_of_two() {
            tracing::warn!(peer = peering.name, error, failures, "no stream to a peer could be opened");
        }
    }

    /// Ends once the peering's record has changed.
    async fn outdated(&self, peering: &Arc<Peering>) {
        loop {
            let (snapshot, mut watches) = (self.peers.services.context.store.snapshot(), WatchSet::new());
            if current(&snapshot, peering, &mut watches).as_ref() != Some(peering) {
                return;
            }
            self.peers.services.changed(snapshot, watches).await;
        }
    }
}

/// True if this cluster dials the peering, and has the secret for it.
pub(super) fn is_established(peers: &Peers, peering: &Peering) -> bool {
    peering.dials() && !peering.peer_id.is_empty() && peers.secrets(&peering.id).is_some_and(|it| it.stream.is_some())
}
