//! Messages of serf: a type byte, then a structure in MessagePack.
//!
//! Source: serf 0.10.1.
use std::{borrow::Cow, collections::BTreeMap, net::SocketAddr};

use bytes::Bytes;
use proconsul_msgpack::Wire;

use crate::message::address_bytes;

/// Type byte of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum SerfKind {
    Leave = 0,
    Join = 1,
    PushPull = 2,
    UserEvent = 3,
    Query = 4,
    QueryResponse = 5,
    ConflictResponse = 6,
    KeyRequest = 7,
    KeyResponse = 8,
    Relay = 9,
}

impl SerfKind {
    pub(crate) const fn of(byte: u8) -> Option<Self> {
        Some(match byte {
            0 => Self::Leave,
            1 => Self::Join,
            2 => Self::PushPull,
            3 => Self::UserEvent,
            4 => Self::Query,
            5 => Self::QueryResponse,
            6 => Self::ConflictResponse,
            7 => Self::KeyRequest,
            8 => Self::KeyResponse,
            9 => Self::Relay,
            _ => return None,
        })
    }
}

/// A join intent: a member has joined at this Lamport time.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub(crate) struct Join<'a> {
    pub(crate) l_time: u64,
    pub(crate) node: Cow<'a, str>,
}

/// A member leaves, or is declared to have left.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub(crate) struct Leave<'a> {
    pub(crate) l_time: u64,
    pub(crate) node: Cow<'a, str>,
    /// If true, receivers remove the member from their lists at once, instead of listing it as left.
    pub(crate) prune: bool,
}

/// Serf's part of a push/pull exchange.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub(crate) struct PushPull {
    pub(crate) l_time: u64,
    /// Lamport time of each member's last join or leave.
    pub(crate) status_l_times: BTreeMap<String, u64>,
    pub(crate) left_members: Vec<String>,
    pub(crate) event_l_time: u64,
    /// Recent user events, grouped by their Lamport time.
    pub(crate) events: Vec<Option<EventsAtTime>>,
    pub(crate) query_l_time: u64,
}

/// The user events that have the same Lamport time.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub(crate) struct EventsAtTime {
    pub(crate) l_time: u64,
    pub(crate) events: Vec<EventBody>,
}

/// Name and payload of a user event.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub(crate) struct EventBody {
    pub(crate) name: String,
    #[wire(nil_when_empty)]
    pub(crate) payload: Vec<u8>,
}

/// A user event.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub(crate) struct UserEvent<'a> {
    pub(crate) l_time: u64,
    pub(crate) name: Cow<'a, str>,
    #[wire(nil_when_empty)]
    pub(crate) payload: Cow<'a, [u8]>,
    /// If true, a receiver may deliver only the latest of several events with the same name.
    #[wire("CC")]
    pub(crate) coalesce: bool,
}

/// A request to all members, or to those that its filters select.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub(crate) struct QueryMessage<'a> {
    pub(crate) l_time: u64,
    #[wire("ID")]
    pub(crate) id: u32,
    pub(crate) addr: Cow<'a, [u8]>,
    pub(crate) port: u16,
    pub(crate) source_node: Cow<'a, str>,
    /// Encoded filters, each a type byte followed by a MessagePack value.
    #[wire(nil_when_empty)]
    pub(crate) filters: Vec<Bytes>,
    pub(crate) flags: u32,
    /// Number of other members through which each response is also relayed.
    pub(crate) relay_factor: u8,
    /// The time for which the sender accepts responses, in nanoseconds.
    pub(crate) timeout: i64,
    pub(crate) name: Cow<'a, str>,
    #[wire(nil_when_empty)]
    pub(crate) payload: Cow<'a, [u8]>,
}

/// In a query, this flag asks for an acknowledgement. In a response, it marks that acknowledgement.
pub(crate) const FLAG_ACK: u32 = 1;
/// Flag of a query that receivers do not gossip further.
pub(crate) const FLAG_NO_BROADCAST: u32 = 2;

/// The type byte of a query filter that selects members by name.
pub(crate) const FILTER_NODES: u8 = 0;
/// The type byte of a query filter that selects members by a tag.
pub(crate) const FILTER_TAG: u8 = 1;

/// Filter that selects members whose tag matches an expression.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub(crate) struct TagFilter {
    pub(crate) tag: String,
    pub(crate) expr: String,
}

/// Answer to a query, or its acknowledgement.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub(crate) struct QueryResponse<'a> {
    pub(crate) l_time: u64,
    #[wire("ID")]
    pub(crate) id: u32,
    pub(crate) from: Cow<'a, str>,
    pub(crate) flags: u32,
    #[wire(nil_when_empty)]
    pub(crate) payload: Cow<'a, [u8]>,
}

/// Header of a message that is to be relayed. The message follows.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub(crate) struct RelayHeader {
    pub(crate) dest_addr: UdpAddress,
    pub(crate) dest_name: String,
}

/// Go's `net.UDPAddr`.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub(crate) struct UdpAddress {
    #[wire("IP")]
    pub(crate) ip: Vec<u8>,
    pub(crate) port: i64,
    pub(crate) zone: String,
}

impl From<SocketAddr> for UdpAddress {
    fn from(address: SocketAddr) -> Self {
        Self { ip: address_bytes(address.ip()), port: address.port().into(), zone: String::new() }
    }
}

/// A member, as it appears in the response to a name conflict query.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub(crate) struct WireMember {
    pub(crate) name: String,
    pub(crate) addr: Vec<u8>,
    pub(crate) port: u16,
    pub(crate) tags: BTreeMap<String, String>,
    pub(crate) status: i64,
    pub(crate) protocol_min: u8,
    pub(crate) protocol_max: u8,
    pub(crate) protocol_cur: u8,
    pub(crate) delegate_min: u8,
    pub(crate) delegate_max: u8,
    pub(crate) delegate_cur: u8,
}

/// Request to change or list keys.
#[derive(Wire, Clone, Default, PartialEq)]
pub(crate) struct KeyRequest {
    #[wire(nil_when_empty)]
    pub(crate) key: Vec<u8>,
}

/// A member's answer to a [`KeyRequest`].
#[derive(Wire, Clone, Default, PartialEq)]
pub(crate) struct KeyResponse {
    pub(crate) result: bool,
    pub(crate) message: String,
    /// Installed keys, base64.
    #[wire(nil_when_empty)]
    pub(crate) keys: Vec<String>,
    pub(crate) primary_key: String,
}
