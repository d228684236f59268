//! Decodes the protobuf events of Consul's event stream into the updates that materialized views apply to their local state.
use proconsul_bexpr::EvalError;
use proconsul_convert::{ConvertError, Mirror};
use proconsul_msgpack::GoStr;
use proconsul_proto::{
    pbservice,
    pbsubscribe::{
        CatalogOp, ConfigEntryUpdate, Event, ServiceHealthUpdate, ServiceListUpdate, config_entry_update::UpdateOp,
        event::Payload,
    },
};
use proconsul_stream::{Batch, Events, Message};
use proconsul_structs::{config_entry::ConfigEntry, health::CheckServiceNode};
use prost::Message as _;

/// A change to one service instance, config entry or service name, decoded from a streamed event.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub enum Update {
    /// A service instance was registered, has changed, or was deregistered.
    Instance {
        /// The name of the node on which the instance is registered.
        node: GoStr,
        /// The instance's service ID, which is unique on its node.
        id: GoStr,
        /// The instance, with its node and checks; `None` when it is gone.
        now: Option<CheckServiceNode>,
    },
    /// A config entry was created, changed or deleted.
    Entry {
        /// The name of the config entry.
        name: GoStr,
        /// The entry; `None` when it is gone.
        now: Option<ConfigEntry>,
    },
    /// A service was added to or removed from the catalog's list of services.
    Service {
        /// The name of the service.
        name: GoStr,
        /// The peered cluster from which the service was imported. It is empty for a local service.
        peer: GoStr,
        /// True if the service was added to the catalog, and false if its last instance was removed.
        exists: bool,
    },
    /// An event that could not be decoded. Applying it to a view fails with this error.
    Unusable(UpdateError),
}

/// The reason why a streamed event cannot be applied to a materialized view.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum UpdateError {
    /// The event has no payload, or one that this client does not know.
    #[error("the event has no content that is known here")]
    NoContent,
    /// The event belongs to a different topic than the view.
    #[error("the event is of another topic")]
    OtherTopic,
    /// The event's protobuf payload cannot be converted to the corresponding Rust type.
    #[error(transparent)]
    Content(#[from] ConvertError),
    /// Applying the event makes the local copy exceed this limit on its number of instances, services or config entries.
    #[error("there are more than {0} of them")]
    TooMany(usize),
    /// The view's filter cannot be evaluated.
    #[error(transparent)]
    Filter(#[from] EvalError),
}

/// A batch of the streamed updates that one Raft log entry has caused.
#[derive(Clone, Debug, PartialEq)]
pub struct Updates {
    /// The index of the Raft log entry that has caused these updates.
    pub index: u64,
    /// The encoded size in bytes of the protobuf message that carried the batch.
    pub bytes: usize,
    /// The updates, each with the Raft index of its own event. These indexes should all be equal.
    pub updates: Vec<(u64, Update)>,
}

impl Batch for Updates {
    fn index(&self) -> u64 {
        self.index
    }

    fn weight(&self) -> usize {
        self.bytes
    }
}

impl Events for Updates {
    type Event = Update;

    fn events(&self) -> impl Iterator<Item = (u64, &Update)> {
        self.updates.iter().map(|(index, update)| (*index, update))
    }
}

/// Decodes a message of a subscription, for a [`Source`](super::Source) of your own. Content that cannot be used becomes
/// [`Update::Unusable`].
pub fn decode(event: Event) -> Message<Updates> {
    let bytes = event.encoded_len();
    let Event { index, payload } = event;
    let updates = match payload {
        Some(Payload::EndOfSnapshot(true)) => return Message::EndOfSnapshot { index },
        Some(Payload::NewSnapshotToFollow(true)) => return Message::NewSnapshotToFollow,
        Some(Payload::EventBatch(batch)) => {
            batch.events.into_iter().map(|event| (event.index, update(event.payload))).collect()
        }
        payload => vec![(index, update(payload))],
    };
    Message::Batch(Updates { index, bytes, updates }.into())
}

fn update(payload: Option<Payload>) -> Update {
    let update = match payload {
        Some(Payload::ServiceHealth(health)) => instance(health),
        Some(Payload::ConfigEntry(entry)) => config_entry(entry),
        Some(Payload::Service(service)) => Ok(named(service)),
        _ => Err(UpdateError::NoContent),
    };
    update.unwrap_or_else(Update::Unusable)
}

fn instance(health: ServiceHealthUpdate) -> Result<Update, UpdateError> {
    let gone = health.op() == CatalogOp::Deregister;
    let Some(pbservice::CheckServiceNode { node: Some(node), service: Some(service), checks }) =
        health.check_service_node
    else {
        return Err(UpdateError::NoContent);
    };
    let (name, id) = (GoStr::from(node.node.as_str()), GoStr::from(service.id.as_str()));
    // The event for a deregistered instance has only the name of its node, so it is not converted.
    let message = pbservice::CheckServiceNode { node: Some(node), service: Some(service), checks };
    let now = if gone { None } else { Some(Mirror::from_proto(message)?) };
    Ok(Update::Instance { node: name, id, now })
}

fn config_entry(update: ConfigEntryUpdate) -> Result<Update, UpdateError> {
    let gone = update.op() == UpdateOp::Delete;
    let entry = update.config_entry.ok_or(UpdateError::NoContent)?;
    let name = GoStr::from(entry.name.as_str());
    let now = if gone { None } else { Some(Mirror::from_proto(entry)?) };
    Ok(Update::Entry { name, now })
}

fn named(service: ServiceListUpdate) -> Update {
    let exists = service.op() == CatalogOp::Register;
    Update::Service { name: service.name.into(), peer: service.peer_name.into(), exists }
}
