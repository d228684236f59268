//! An event, its encoding in gossip, and its filters.
use std::sync::Arc;

use bytes::Bytes;
use proconsul_bexpr::GoRegex;
use proconsul_msgpack::{GoStr, Wire};
use proconsul_structs::service::NodeService;

use crate::host::GossipEvent;

/// Version of the encoding.
const VERSION: u8 = 1;

/// Size of a filter. A whole event must fit into 512 bytes, so this only avoids compiling a filter that cannot be sent.
const FILTER_BYTES_MAX: usize = 9 << 10;

/// A user event, with the fields of the HTTP API.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct UserEvent {
    /// A UUID, chosen by the agent that fires the event.
    #[wire("ID")]
    pub id: GoStr,
    /// Name, to which ACL rules apply.
    pub name: GoStr,
    /// Any bytes.
    pub payload: Option<Bytes>,
    /// Regular expression that the name of a receiving node must match.
    pub node_filter: GoStr,
    /// Regular expression that the ID of one of a receiving node's services must match.
    pub service_filter: GoStr,
    /// Regular expression that a tag of that service must match.
    pub tag_filter: GoStr,
    /// Version of the encoding.
    pub version: i64,
    /// Lamport time of gossip. It is zero until the event is received.
    #[wire("LTime")]
    pub lamport_time: u64,
}

/// An event in gossip. Its keys are short, as they count against the size limit.
#[derive(Wire, Default)]
struct GossipForm {
    #[wire("ID")]
    id: GoStr,
    #[wire("n")]
    name: GoStr,
    #[wire("p")]
    payload: Option<Bytes>,
    #[wire("nf")]
    node_filter: GoStr,
    #[wire("sf")]
    service_filter: GoStr,
    #[wire("tf")]
    tag_filter: GoStr,
    #[wire("v")]
    version: i64,
}

/// Reason why an event cannot be fired. `Display` gives Consul's error text.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum InvalidEvent {
    /// The name is empty.
    #[error("User event missing name")]
    NoName,
    /// There is a tag filter, but no service filter.
    #[error("Cannot provide tag filter without service filter")]
    TagWithoutService,
    /// The `node`, `service` or `tag` filter is no regular expression, for this reason.
    #[error("Invalid {0} filter: {1}")]
    Filter(&'static str, String),
}

impl UserEvent {
    pub(super) fn validate(&self) -> Result<(), InvalidEvent> {
        if self.name.is_empty() {
            return Err(InvalidEvent::NoName);
        }
        if !self.tag_filter.is_empty() && self.service_filter.is_empty() {
            return Err(InvalidEvent::TagWithoutService);
        }
        self.filters().map(drop)
    }

    pub(super) fn with_new_id(self) -> Self {
        Self { id: uuid::Uuid::new_v4().to_string().into(), version: VERSION.into(), ..self }
    }

    /// Returns true if a node with these services is meant to receive the event.
    pub(super) fn is_for(&self, node_name: &GoStr, services: &[Arc<NodeService>]) -> Result<bool, InvalidEvent> {
        let [node, service, tag] = self.filters()?;
        let matches = |filter: &Option<GoRegex>, text: &GoStr| {
            filter.as_ref().is_none_or(|filter| filter.is_match(&text.to_str_lossy()))
        };
        let has_tag =
            |local: &NodeService| tag.is_none() || local.tags.iter().flatten().any(|text| matches(&tag, text));
        let has_service =
            service.is_none() || services.iter().any(|local| matches(&service, &local.id) && has_tag(local));
        Ok(matches(&node, node_name) && has_service)
    }

    fn filters(&self) -> Result<[Option<GoRegex>; 3], InvalidEvent> {
        let compile = |which, pattern: &GoStr| match pattern.len() {
            0 => Ok(None),
            1..=FILTER_BYTES_MAX => {
                GoRegex::new(pattern).map(Some).map_err(|error| InvalidEvent::Filter(which, error.to_string()))
            }
            _ => Err(InvalidEvent::Filter(which, format!("it is longer than {FILTER_BYTES_MAX} bytes"))),
        };
        Ok([
            compile("node", &self.node_filter)?,
            compile("service", &self.service_filter)?,
            compile("tag", &self.tag_filter)?,
        ])
    }

    /// Returns the payload of the gossip message. Unlike the RPC protocol, it uses msgpack's `bin` and `str 8` and leaves out empty
    /// fields, so an event that fits Consul's size limit fits it here too.
    pub(super) fn encode(&self) -> Vec<u8> {
        const STR_8: u8 = 0xd9;
        const BIN_8: u8 = 0xc4;
        let fields: [(&str, &[u8], u8); 6] = [
            ("ID", &self.id, STR_8),
            ("n", &self.name, STR_8),
            ("nf", &self.node_filter, STR_8),
            ("p", self.payload.as_deref().unwrap_or_default(), BIN_8),
            ("sf", &self.service_filter, STR_8),
            ("tf", &self.tag_filter, STR_8),
        ];
        let present = || fields.iter().filter(|(_, value, _)| !value.is_empty());
        let mut encoded = vec![0x80 | (present().count() as u8 + 1)];
        let mut write = |bytes: &[u8], marker: u8| {
            // The markers for lengths of 16 and 32 bits follow the marker for 8 bits.
            match bytes.len() {
                length @ ..32 if marker == STR_8 => encoded.push(0xa0 | length as u8),
                length @ ..0x100 => encoded.extend([marker, length as u8]),
                length @ ..0x1_0000 => encoded.extend([marker + 1].into_iter().chain((length as u16).to_be_bytes())),
                length => encoded.extend([marker + 2].into_iter().chain((length as u32).to_be_bytes())),
            }
            encoded.extend_from_slice(bytes);
        };
        for (key, value, marker) in present() {
            write(key.as_bytes(), STR_8);
            write(value, *marker);
        }
        write(b"v", STR_8);
        encoded.push(VERSION);
        encoded
    }

    /// Returns `None` if the message is malformed. That includes a name other than the gossip message's: servers check `event:write`
    /// against the gossip message's name, while readers see the name inside it.
    pub(super) fn decode(received: &GossipEvent) -> Option<Self> {
        let GossipForm { id, name, payload, node_filter, service_filter, tag_filter, version } =
            proconsul_msgpack::from_slice(&received.payload).ok()?;
        let is_valid = proconsul_types::internal::is_uuid(&id) && name.to_str_lossy() == received.name;
        is_valid.then_some(Self {
            id,
            name,
            payload,
            node_filter,
            service_filter,
            tag_filter,
            version,
            lamport_time: received.time,
        })
    }
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*};

    use super::*;

    fn filtered(node: &str, service: &str, tag: &str) -> UserEvent {
        let (node_filter, service_filter, tag_filter) = (node.into(), service.into(), tag.into());
        UserEvent { name: "deploy".into(), node_filter, service_filter, tag_filter, ..Default::default() }
    }

    fn received(name: &str, payload: Vec<u8>) -> Option<UserEvent> {
        UserEvent::decode(&GossipEvent::new(0, name.into(), payload.into()))
    }

    #[test]
    fn filters_match_the_node_and_one_service_with_its_tags() {
        let service = |id: &str, tag: &str| {
            Arc::new(NodeService {
                id: id.into(),
                service: "name".into(),
                tags: Some(vec![tag.into()]),
                ..Default::default()
            })
        };
        let services = [service("web-1", "blue"), service("db", "primary")];
        let cases = [
            (("", "", ""), true),
            (("^node", "", ""), true),
            (("^other", "web", ""), false),
            (("", "web", ""), true),
            (("", "name", ""), false),
            (("", "web", "bl.e"), true),
            (("", "web", "primary"), false),
        ];
        for ((node, service, tag), expected) in cases {
            assert_eq!(
                filtered(node, service, tag).is_for(&"node-1".into(), &services),
                Ok(expected),
                "{node} {service} {tag}"
            );
        }
    }

    #[test]
    fn an_event_with_another_name_inside_or_without_a_uuid_is_dropped() {
        let event = filtered("", "", "").with_new_id();
        assert!(received("deploy", event.encode()).is_some());
        assert!(received("allowed", event.encode()).is_none());
        assert!(received("deploy", UserEvent { id: "short".into(), ..event }.encode()).is_none());
    }

    proptest! {
        #[test]
        fn an_event_survives_gossip(node in ".{0,100}", payload in vec(any::<u8>(), 1..400)) {
            let event = UserEvent { payload: Some(payload.into()), ..filtered(&node, "web", "") }.with_new_id();
            prop_assert_eq!(received("deploy", event.encode()), Some(event));
        }
    }
}
