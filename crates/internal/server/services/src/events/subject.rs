//! Subject of a subscription.
use proconsul_msgpack::GoStr;
use proconsul_netrpc::Fault;
use proconsul_proto::pbsubscribe::{self, SubscribeRequest, subscribe_request};
use proconsul_state::{Peer, PeeredName};
use proconsul_types::WireText;

use super::{
    Topic,
    topic::{Names, Subjects},
};

/// Part of a topic that subscribers share events of. Requests for the same part make equal subjects.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Subject {
    topic: Topic,
    selection: Selection,
}

/// Selection within a topic.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Selection {
    /// Everything in this cluster.
    All,
    /// One name, as the topic compares it.
    Named(PeeredName),
}

/// Refusal of a subscription. Texts are Consul's.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Refused {
    /// The request names no subject of its topic. gRPC: `InvalidArgument`.
    Subject(WireText),
    /// The topic does not exist, or not as a whole. gRPC: `Unknown`.
    Topic(WireText),
    /// The token is unknown. gRPC: `Unknown`, or as for other calls with such a token.
    Token(Fault),
    /// The server has as many subscriptions as it may have. gRPC: `ResourceExhausted`.
    TooMany,
}

impl Subject {
    /// Creates the subject of a whole topic. `None` if the topic has only named subjects.
    pub fn all(topic: Topic) -> Option<Self> {
        (topic.row().subjects != Subjects::Named).then_some(Self { topic, selection: Selection::All })
    }

    /// Creates the subject with a name. `None` if the topic has none, or if the name is empty.
    pub fn named(topic: Topic, peer: &[u8], name: &[u8]) -> Option<Self> {
        let row = topic.row();
        if row.subjects == Subjects::All || name.is_empty() {
            return None;
        }
        let name = match row.names {
            Names::OfPeers => PeeredName::new(Peer::named(peer), name),
            Names::Folded => PeeredName::new(Peer::LOCAL, name),
            Names::Exact => PeeredName { peer: GoStr::EMPTY, name: name.into() },
        };
        Some(Self { topic, selection: Selection::Named(name) })
    }

    /// Finds the subject of a request. Makes Consul's checks, in its order.
    ///
    /// # Errors
    /// The request has no subject that exists.
    pub fn of(request: &SubscribeRequest) -> Result<Self, Refused> {
        let topic = Topic::by_number(request.topic);
        let said = said(request.topic);
        if let Some(subscribe_request::Subject::WildcardSubject(true)) = request.subject {
            let topic = topic.ok_or_else(|| Refused::Topic(WireText::unknown_topic(&said)))?;
            return Self::all(topic).ok_or_else(|| Refused::Topic(WireText::topic_without_wildcard(&said)));
        }
        // Older clients send the name outside the subject.
        let (name, peer) = match &request.subject {
            Some(subscribe_request::Subject::NamedSubject(subject)) => (&subject.key, &subject.peer_name),
            _ => (&request.key, &request.peer_name),
        };
        if name.is_empty() {
            return Err(Refused::Subject(WireText::NO_SUBJECT));
        }
        let found = topic.and_then(|topic| Self::named(topic, peer.as_bytes(), name.as_bytes()));
        found.ok_or_else(|| {
            Refused::Subject(match topic {
                Some(Topic::ServiceList) => WireText::topic_only_as_a_whole(&said),
                _ => WireText::topic_without_subjects(&said),
            })
        })
    }

    /// The topic.
    pub fn topic(&self) -> Topic {
        self.topic
    }

    /// Selection within the topic.
    pub fn selection(&self) -> &Selection {
        &self.selection
    }
}

impl Selection {
    /// Peer and name to look for; this cluster without a name for everything.
    pub(super) fn peer_and_name(&self) -> (Peer<'_>, Option<&[u8]>) {
        match self {
            Self::All => (Peer::LOCAL, None),
            Self::Named(name) => (Peer::named(&name.peer), Some(&name.name)),
        }
    }
}

/// Formats a topic as Go does: its name, or its number if it has none.
fn said(number: i32) -> String {
    let own = Topic::by_number(number).map(Topic::name);
    let consul = || pbsubscribe::Topic::try_from(number).ok().map(|topic| topic.as_str_name());
    own.or_else(consul).map_or_else(|| number.to_string(), str::to_owned)
}
