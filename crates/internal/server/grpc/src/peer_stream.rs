//! `hashicorp.consul.internal.peerstream.PeerStreamService`: the accepting end of a peering.
//!
//! The dialling peer exchanges the secret in its peering token for a pending stream secret, which works only once. The first stream with
//! the pending secret makes it the active secret, and revokes the previous secret.
#[cfg(test)]
mod tests;

use std::{sync::Arc, time::Duration};

use futures_util::{
    FutureExt, StreamExt,
    stream::{BoxStream, iter},
};
use proconsul_grpc_server::go_status::in_gos_words;
use proconsul_peering::entry;
use proconsul_proto::{
    pbpeering::{
        Peering, PeeringState,
        secrets_write_request::{self, PromotePendingRequest, Request as Change},
    },
    pbpeerstream::{
        ExchangeSecretRequest, ExchangeSecretResponse, LeaderAddress, ReplicationMessage,
        peer_stream_service_server::PeerStreamService,
        replication_message::{Open, Payload},
    },
};
use proconsul_state::{PeeringFacts, WatchSet, ids::check_id};
use prost::Message;
use subtle::ConstantTimeEq;
use tokio::{sync::mpsc, time::timeout};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};
use uuid::Uuid;

use crate::{
    details::with_details,
    implement::implement,
    peers::{
        Peers,
        stream::{End, Incoming, Replication, TERMINATED, drain},
    },
};

/// Time that a caller has for its first message.
const OPEN_TIMEOUT: Duration = Duration::from_secs(30);
/// Longest first message. Parts of that message are stored or repeated.
const OPEN_BYTES_MAX: usize = 4096;

/// Full name of the message with the leader's address.
const LEADER_ADDRESS: &str = "hashicorp.consul.internal.peerstream.LeaderAddress";

type Outgoing = BoxStream<'static, Result<ReplicationMessage, Status>>;

#[derive(Clone)]
pub(crate) struct PeerStreams(pub(crate) Arc<Peers>);

impl PeerStreams {
    async fn accept(&self, mut incoming: Box<Incoming>) -> Result<Outgoing, Status> {
        if !self.0.services.context.leadership.leads() {
            return Err(self.to_leader("cannot establish a peering stream on a follower node"));
        }
        let open = first_message(&mut incoming).await?;
        let peering = self.find(&open.peer_id)?;
        if !peering.is_active() {
            let deleted = Status::aborted(format!("peering is marked as deleted: {}", open.peer_id));
            return match peering.state() {
                PeeringState::Terminated => Err(deleted),
                _ => Ok(iter([Ok(TERMINATED), Err(deleted)]).boxed()),
            };
        }
        self.authenticate(&peering, open).await?;
        if !peering.peer_id.is_empty() {
            return Err(Status::invalid_argument(
                "expected PeerID to be empty; the wrong end of peering is being dialed",
            ));
        }
        self.0.check_enabled()?;
        self.clone().replicate(peering, incoming)
    }

    fn find(&self, id: &str) -> Result<Arc<Peering>, Status> {
        if id.is_empty() {
            return Err(Status::invalid_argument("initial subscription request must specify a PeerID"));
        }
        check_id(id.as_bytes()).map_err(|_| Status::internal(format!("failed to find PeerID: {id}")))?;
        let (_, all) = self.0.services.context.store.snapshot().records::<Peering>(&mut WatchSet::off());
        let unknown = || Status::invalid_argument(format!("initial subscription for unknown PeerID: {id}"));
        all.into_iter().find(|peering| peering.id.eq_ignore_ascii_case(id)).ok_or_else(unknown)
    }

    async fn authenticate(&self, peering: &Peering, open: Open) -> Result<(), Status> {
        let lost = || Status::internal("unable to authorize connection, peering must be re-established");
        let secrets = self.0.secrets(&peering.id).ok_or_else(lost)?.stream.clone().unwrap_or_default();
        if is_secret(&secrets.active_secret_id, &open.stream_secret_id) {
            return Ok(());
        }
        if !is_secret(&secrets.pending_secret_id, &open.stream_secret_id) {
            return Err(Status::permission_denied("invalid peering stream secret"));
        }
        let promotion = Change::PromotePending(PromotePendingRequest { active_stream_secret: open.stream_secret_id });
        let written =
            self.0.services.apply(entry::write(Peering { remote: open.remote, ..peering.clone() }, Some(promotion)));
        written.await.map(drop).map_err(|fault| Status::internal(format!("failed to persist peering: {fault}")))
    }

    /// Runs the stream in a separate task, which goes on while the peer does not read.
    fn replicate(self, peering: Arc<Peering>, mut incoming: Box<Incoming>) -> Result<Outgoing, Status> {
        let link = self.0.link(&peering);
        let permit = Arc::clone(&link.accepted).try_acquire_owned();
        let permit = permit.map_err(|_| Status::resource_exhausted("the peering has too many open streams"))?;
        let (interrupted, (outgoing, messages)) = (link.take_over(), mpsc::channel(1));
        let task = tokio::spawn(async move {
            let stream = Replication { peers: &self.0, link: &link, peering: &peering, outgoing: &outgoing };
            let end = stream.run(&mut incoming, interrupted).await;
            if matches!(end, End::Deleted) {
                drain(&mut incoming).await;
            }
            // The permit lasts until the task has ended and the peer has read all.
            (self.last_status(end), permit)
        });
        let last = task.map(|ended| iter(ended.ok().and_then(|(status, _)| status).map(Err))).flatten_stream();
        Ok(ReceiverStream::new(messages).map(Ok).chain(last).boxed())
    }

    /// Error with which a stream ends. Consul dials again at once after `FAILED_PRECONDITION`.
    fn last_status(&self, end: End) -> Option<Status> {
        match end {
            End::Deleted | End::Terminated => None,
            End::NotLeader => Some(self.to_leader("node is not a leader anymore; cannot continue streaming")),
            End::Restart(reason) => Some(Status::failed_precondition(reason)),
            End::Broken(status) => Some(status),
        }
    }

    /// Refusal with the leader's address in its details.
    fn to_leader(&self, text: &str) -> Status {
        let address = self.0.services.context.leadership.facts().leader.to_string();
        with_details(&Status::failed_precondition(text), LEADER_ADDRESS, &LeaderAddress { address })
    }
}

async fn first_message(incoming: &mut Incoming) -> Result<Open, Status> {
    let row = proconsul_proto::methods::find("/hashicorp.consul.internal.peerstream.PeerStreamService/StreamResources");
    let first =
        timeout(OPEN_TIMEOUT, incoming.next()).await.map_err(|_| Status::deadline_exceeded("no Open has come"))?;
    let first = first.ok_or_else(|| Status::unknown("EOF"))?;
    match first.map_err(|status| row.and_then(|row| in_gos_words(&status, row)).unwrap_or(status))?.payload {
        Some(Payload::Open(open)) if open.encoded_len() <= OPEN_BYTES_MAX => Ok(open),
        Some(Payload::Open(_)) => Err(Status::invalid_argument(format!("Open is longer than {OPEN_BYTES_MAX} bytes"))),
        _ => Err(Status::invalid_argument("first message when initiating a peering must be: Open")),
    }
}

/// Compares in constant time. An empty secret matches nothing.
fn is_secret(stored: &str, shown: &str) -> bool {
    !stored.is_empty() && stored.as_bytes().ct_eq(shown.as_bytes()).into()
}

implement! {
    impl PeerStreamService for PeerStreams {
        type StreamResourcesStream = Outgoing;
        fn stream_resources(Streaming<ReplicationMessage>) -> Outgoing;
        fn exchange_secret(ExchangeSecretRequest) -> ExchangeSecretResponse;
    }
}

impl PeerStreams {
    async fn stream_resources(
        &self,
        request: Request<Streaming<ReplicationMessage>>,
    ) -> Result<Response<Outgoing>, Status> {
        self.accept(Box::new(request.into_inner())).await.map(Response::new)
    }

    async fn exchange_secret(
        &self,
        request: Request<ExchangeSecretRequest>,
    ) -> Result<Response<ExchangeSecretResponse>, Status> {
        let ExchangeSecretRequest { peer_id, establishment_secret } = request.into_inner();
        check_id(peer_id.as_bytes()).map_err(|cause| {
            Status::internal(format!("failed to read peering secret: failed peering secret lookup: {cause}"))
        })?;
        let stored = self.0.secrets(&peer_id).and_then(|secrets| secrets.establishment.clone()).unwrap_or_default();
        if !is_secret(&stored.secret_id, &establishment_secret) {
            return Err(Status::permission_denied("invalid peering establishment secret"));
        }
        proconsul_backend::audit::CallRecord::note_target("exchange-peering-secret", peer_id.as_bytes());
        let stream_secret = Uuid::new_v4().to_string();
        let exchange = secrets_write_request::ExchangeSecretRequest {
            establishment_secret,
            pending_stream_secret: stream_secret.clone(),
        };
        let written = self.0.services.apply(entry::write_secrets(peer_id, Change::ExchangeSecret(exchange))).await;
        written.map_err(|fault| Status::internal(format!("failed to persist peering secret: {fault}")))?;
        Ok(Response::new(ExchangeSecretResponse { stream_secret }))
    }
}
