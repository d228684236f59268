//! One end of a replication stream, after its `Open`. Both ends subscribe, send resources, and answer each resource with an ACK or a NACK.
#[cfg(test)]
mod tests;

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    mem,
    sync::Arc,
    time::{Duration, Instant},
};

use proconsul_proto::{
    pbpeering::Peering,
    pbpeerstream::{
        ExportedServiceList, ReplicationMessage,
        replication_message::{Heartbeat, Payload, Request, Response},
    },
    pbstatus,
};
use proconsul_state::PeeringFacts;
use proconsul_types::internal::GoQuoted;
use prost::Message;

use crate::{Key, Kind, Moment, Progress, Refusal, Resource, resource::shortened};

/// Time between two heartbeats: Consul's.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(15);
/// Silence of a peer that ends its stream: Consul's.
const SILENCE_MAX: Duration = Duration::from_secs(120);
/// Time between two attempts to deliver a rejected resource.
const RETRY_INTERVAL: Duration = Duration::from_secs(60);
/// Resources that are sent and not yet answered. Later changes wait in the tables, where they replace each other.
const WINDOW: usize = 256;
/// Answers that wait for a peer to read them. Nothing more is read from it then.
const ANSWERS_MAX: usize = 16_384;

/// Protocol state of a stream.
#[derive(Debug)]
pub struct Session {
    /// Id of the peering in the accepting cluster; empty at that end.
    remote_id: String,
    /// Types that the peer has subscribed to.
    subscribed: BTreeSet<Kind>,
    /// Own subscriptions and answers, which go out before resources.
    requests: VecDeque<Request>,
    /// Rest of the last batch, with the time of its offer.
    offered: VecDeque<(Resource, Instant)>,
    /// Sent resources by nonce, with the time of their offer.
    unanswered: BTreeMap<u64, (Key, Instant)>,
    rejected: BTreeSet<Key>,
    last_nonce: u64,
    /// Time of the peer's last message; `None` while that is imported, as the next ones are not read then.
    heard: Option<Instant>,
    heartbeat_due: Instant,
    retry_due: Instant,
    progress: Progress,
}

/// Work that a message leaves to the driver.
#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "it is taken apart at once, and never stored")]
pub enum Received {
    /// None.
    Nothing,
    /// The peer wants another type of resource.
    Subscription,
    /// A resource is to be imported, and then to be [answered](Session::answer).
    Resource(Response, Receipt),
}

/// Answer that is owed for a resource.
#[derive(Debug)]
pub struct Receipt(Request);

/// Reason, on the peer's side, for which a stream ends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Ending {
    /// The peer has deleted the peering.
    Terminated,
    /// The peer has sent nothing for too long.
    Silent,
    /// The peer has broken the protocol. The text is Consul's.
    Violation(String),
}

impl Session {
    /// Begins a stream of this peering.
    pub fn new(peering: &Peering, now: Instant) -> Self {
        let remote_id = peering.peer_id.clone();
        let wanted = Kind::ALL.into_iter().filter(|kind| *kind != Kind::ServerAddresses || peering.dials());
        let subscription =
            |kind: Kind| Request { peer_id: remote_id.clone(), resource_url: kind.url().into(), ..Request::default() };
        Self {
            requests: wanted.map(subscription).collect(),
            remote_id,
            subscribed: BTreeSet::new(),
            offered: VecDeque::new(),
            unanswered: BTreeMap::new(),
            rejected: BTreeSet::new(),
            last_nonce: 0,
            heard: Some(now),
            heartbeat_due: now + HEARTBEAT_INTERVAL,
            retry_due: now + RETRY_INTERVAL,
            progress: Progress { is_connected: true, ..Progress::default() },
        }
    }

    /// True if the next message may be read.
    pub fn can_receive(&self) -> bool {
        self.heard.is_some() && self.requests.len() < ANSWERS_MAX
    }

    /// Takes a message of the peer.
    ///
    /// # Errors
    /// The stream ends with it.
    pub fn receive(&mut self, message: ReplicationMessage, now: Moment) -> Result<Received, Ending> {
        self.heard = Some(now.instant);
        match message.payload {
            Some(Payload::Request(request)) => self.on_request(&request, now).map_err(Ending::Violation),
            Some(Payload::Response(response)) => {
                self.heard = None;
                let (resource_url, response_nonce) = (shortened(&response.resource_url), shortened(&response.nonce));
                Ok(Received::Resource(
                    response,
                    Receipt(Request { resource_url, response_nonce, ..Request::default() }),
                ))
            }
            Some(Payload::Heartbeat(_)) => {
                (self.progress.last_heartbeat, self.progress.last_receive) = (Some(now.wall), Some(now.wall));
                Ok(Received::Nothing)
            }
            Some(Payload::Terminated(_)) => Err(Ending::Terminated),
            Some(Payload::Open(_)) | None => Ok(Received::Nothing),
        }
    }

    /// Answers a resource after its import. The outcome of a list of services has their names.
    pub fn answer(&mut self, receipt: Receipt, outcome: Result<Option<Arc<[String]>>, Refusal>, now: Moment) {
        let Receipt(mut answer) = receipt;
        (self.heard, self.progress.last_receive) = (Some(now.instant), Some(now.wall));
        self.progress.has_refused = outcome.is_err();
        match outcome {
            Ok(None) => {}
            Ok(Some(names)) => self.progress.imported = names,
            Err(Refusal { code, text }) => {
                self.progress.note_error(&text);
                answer.error = Some(pbstatus::Status { code, message: text, details: Vec::new() });
            }
        }
        self.requests.push_back(answer);
    }

    /// Types of resources to export; `None` until the last batch is sent.
    pub fn wanted(&self) -> Option<&BTreeSet<Kind>> {
        self.offered.is_empty().then_some(&self.subscribed)
    }

    /// Queues a resource of a batch, or notes why it cannot be sent.
    pub fn offer(&mut self, key: Key, content: Result<Vec<u8>, String>, now: Instant) {
        match content {
            Ok(content) => {
                if key.0 == Kind::ServiceList {
                    self.progress.exported = ExportedServiceList::decode(&*content).unwrap_or_default().services.into();
                }
                self.offered.push_back((Resource { key, content }, now));
            }
            Err(cause) => {
                self.progress.note_error(&format!("{} cannot be exported: {cause}", GoQuoted(&key.1)));
                self.rejected.insert(key);
            }
        }
    }

    /// Takes the next message for the peer.
    pub fn poll_transmit(&mut self, now: Moment) -> Option<ReplicationMessage> {
        let payload = if now.instant >= self.heartbeat_due {
            self.heartbeat_due = now.instant + HEARTBEAT_INTERVAL;
            Payload::Heartbeat(Heartbeat {})
        } else if let Some(request) = self.requests.pop_front() {
            Payload::Request(request)
        } else {
            Payload::Response(self.next_response(now)?)
        };
        Some(ReplicationMessage { payload: Some(payload) })
    }

    /// Lets time pass; to be called about once a second. Returns the resources that are due for another attempt.
    ///
    /// # Errors
    /// The peer is silent.
    pub fn handle_timeout(&mut self, now: Instant) -> Result<BTreeSet<Key>, Ending> {
        if self.heard.is_some_and(|heard| now >= heard + SILENCE_MAX) {
            return Err(Ending::Silent);
        }
        if now < self.retry_due {
            return Ok(BTreeSet::new());
        }
        self.retry_due = now + RETRY_INTERVAL;
        Ok(mem::take(&mut self.rejected))
    }

    /// Present state, for operators.
    pub fn progress(&self) -> Progress {
        let mut progress = self.progress.clone();
        let oldest_sent = self.unanswered.values().next().map(|(_, since)| *since);
        progress.waiting_since = oldest_sent.or(self.offered.front().map(|(_, since)| *since));
        progress.report.unacknowledged = self.unanswered.len() + self.offered.len();
        progress.report.rejected = self.rejected.len();
        progress
    }

    fn next_response(&mut self, now: Moment) -> Option<Response> {
        if self.unanswered.len() >= WINDOW {
            return None;
        }
        let (resource, since) = self.offered.pop_front()?;
        self.last_nonce += 1;
        self.unanswered.insert(self.last_nonce, (resource.key.clone(), since));
        self.progress.last_send = Some(now.wall);
        Some(resource.into_response(self.last_nonce))
    }

    fn on_request(&mut self, request: &Request, now: Moment) -> Result<Received, String> {
        let unknown = || format!("subscription request to unknown resource URL: {}", shortened(&request.resource_url));
        if self.subscribed.insert(Kind::of_url(&request.resource_url).ok_or_else(unknown)?) {
            return self.check_subscription(request).map(|()| Received::Subscription);
        }
        // An answer to nothing is no progress.
        let nonce = u64::from_str_radix(&request.response_nonce, 16).ok();
        let Some((key, _)) = nonce.and_then(|nonce| self.unanswered.remove(&nonce)) else {
            return Ok(Received::Nothing);
        };
        if let Some(error) = &request.error {
            self.progress.note_error(&format!("the peer refused {}: {}", GoQuoted(&key.1), shortened(&error.message)));
            self.rejected.insert(key);
        } else {
            self.progress.report.last_ack = Some(now.wall);
            self.rejected.remove(&key);
        }
        Ok(Received::Nothing)
    }

    fn check_subscription(&self, request: &Request) -> Result<(), String> {
        if !self.remote_id.is_empty() && !request.peer_id.is_empty() && request.peer_id != self.remote_id {
            Err(format!(
                "initial subscription requests for a resource type must have consistent PeerID values: got={} expected={}",
                GoQuoted(&shortened(&request.peer_id)),
                GoQuoted(&self.remote_id)
            ))
        } else if !request.response_nonce.is_empty() {
            Err("initial subscription requests for a resource type must not contain a nonce".into())
        } else if request.error.is_some() {
            Err("initial subscription request for a resource type must not contain an error".into())
        } else {
            Ok(())
        }
    }
}
