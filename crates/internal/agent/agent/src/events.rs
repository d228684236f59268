//! User events: small messages that gossip carries to every node of a datacenter, without a guarantee of delivery.
//!
//! [`Agent::fire_event`] sends one. Each agent applies the filters of a received event to itself, and keeps the most recent events
//! in memory for [`Agent::list_events`].
mod event; // an event, its encoding in gossip, and its filters

use std::{collections::VecDeque, sync::Arc, time::Duration};

pub use event::{InvalidEvent, UserEvent};
use proconsul_backend::{Backend, CallError, Origin};
use proconsul_msgpack::GoStr;
use proconsul_structs::{Token, internal::EventFireRequest, methods::internal::EventFire, query::QueryOptions};
use tokio::{
    sync::{broadcast, watch},
    time::{Instant, timeout_at},
};

use crate::{
    Agent,
    host::{Access, GossipEvent, Rights},
};

/// Number of received events that an agent keeps. A new event replaces the oldest.
pub(crate) const EVENTS_MAX: usize = 256;

/// Name of the event by which `consul exec` asks nodes to run a command. It is never acted on, and never listed.
const REMOTE_EXEC_NAME: &str = "_rexec";

/// Duration of a blocking query without a wait time, and the longest one.
const WAIT_MAX: Duration = Duration::from_secs(10 * 60);

/// The received events, the oldest first.
#[derive(Debug, Default)]
pub(crate) struct ReceivedEvents(watch::Sender<VecDeque<Arc<UserEvent>>>);

/// The received events that a caller may read.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct EventList {
    /// The events, the oldest first.
    pub events: Vec<Arc<UserEvent>>,
    /// A hash of the last event's ID, or 1 without events. It does not grow, so it can only be compared for equality.
    pub index: u64,
    /// True if ACLs have hidden an event.
    pub is_filtered: bool,
}

/// Reason why an event was not fired. `Display` gives Consul's error text.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum FireError {
    /// The name or a filter is invalid.
    #[error(transparent)]
    Invalid(#[from] InvalidEvent),
    /// The token lacks `event:write`, the event is too large for gossip, or no server was reached.
    #[error(transparent)]
    Call(#[from] CallError),
}

impl ReceivedEvents {
    fn push(&self, event: UserEvent) {
        self.0.send_modify(|events| {
            if events.len() == EVENTS_MAX {
                events.pop_front();
            }
            events.push_back(Arc::new(event));
        });
    }

    fn list(&self, name: &[u8], rights: &Rights) -> EventList {
        let is_named = |event: &&Arc<UserEvent>| name.is_empty() || event.name.as_bytes() == name;
        let mut events: Vec<_> = self.0.borrow().iter().filter(is_named).cloned().collect();
        let is_filtered = rights.filter(&mut events, |rights, event| rights.allows(Access::EventRead(&event.name)));
        let index = events.last().and_then(|event| index_of_id(&event.id)).unwrap_or(1).max(1);
        EventList { events, index, is_filtered }
    }
}

impl Agent {
    /// Gives an event a new ID, and has a server of `datacenter` broadcast it. Returns the event as it was sent.
    ///
    /// # Errors
    /// See [`FireError`].
    pub async fn fire_event(
        &self,
        origin: Origin,
        datacenter: GoStr,
        token: Token,
        event: UserEvent,
    ) -> Result<UserEvent, FireError> {
        event.validate()?;
        let event = event.with_new_id();
        let query_options = QueryOptions { token, allow_stale: true, ..Default::default() };
        let request = EventFireRequest {
            datacenter,
            name: event.name.clone(),
            payload: Some(event.encode().into()),
            query_options,
        };
        self.backend().call::<EventFire>(origin, request).await?;
        Ok(event)
    }

    /// Lists the received events of one name, or of all names if `name` is empty. While the list's index equals the
    /// `min_query_index` of the options, it waits for up to their `max_query_time`.
    ///
    /// # Errors
    /// The token of the options cannot be resolved. It is resolved again after a wait.
    pub async fn list_events(&self, name: &[u8], options: &QueryOptions) -> Result<EventList, CallError> {
        let deadline = Instant::now() + options.max_query_time.positive().map_or(WAIT_MAX, |wait| wait.min(WAIT_MAX));
        let mut changes = self.received_events().0.subscribe();
        loop {
            let rights = self.host().rights(&options.token).await?;
            changes.mark_unchanged();
            let list = self.received_events().list(name, &rights);
            if list.index != options.min_query_index || Instant::now() >= deadline {
                return Ok(list);
            }
            drop((list, rights));
            let _ = timeout_at(deadline, changes.changed()).await;
        }
    }

    /// Keeps the events of the gossip pool that are meant for this node.
    pub(crate) async fn receive_events(self, mut gossip: broadcast::Receiver<GossipEvent>) {
        loop {
            match gossip.recv().await {
                Ok(received) => self.receive_event(&received),
                Err(broadcast::error::RecvError::Lagged(events)) => {
                    tracing::warn!(events, "dropped user events that arrived faster than they were processed");
                }
                Err(broadcast::error::RecvError::Closed) => return,
            }
        }
    }

    fn receive_event(&self, received: &GossipEvent) {
        let Some(event) = UserEvent::decode(received) else {
            return tracing::warn!(name = ?received.name, "ignored a malformed user event");
        };
        let services = if event.service_filter.is_empty() { Vec::new() } else { self.services() };
        match event.is_for(&self.host().node().name, &services) {
            Err(error) => tracing::warn!(name = ?event.name, ?error, "ignored a user event with an invalid filter"),
            Ok(false) => {}
            Ok(true) if event.name == REMOTE_EXEC_NAME => {
                tracing::info!(id = %event.id, "ignored a remote exec event, as remote exec is disabled");
            }
            Ok(true) => {
                tracing::debug!(name = ?event.name, id = %event.id, "received a user event");
                self.received_events().push(event);
            }
        }
    }
}

/// Returns the index of a list that ends with the event of this ID: the two halves of the UUID, combined by exclusive or.
pub(crate) fn index_of_id(id: &[u8]) -> Option<u64> {
    let (high, low) = uuid::Uuid::try_parse_ascii(id).ok()?.as_u64_pair();
    Some(high ^ low)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_events_are_kept_and_the_last_of_a_name_gives_the_index() {
        let received = ReceivedEvents::default();
        assert_eq!(received.list(b"", &Rights::default()).index, 1);
        for number in 0..=EVENTS_MAX {
            let id = format!("00000000-0000-1000-0000-{number:012x}").into();
            let name = if number % 2 == 0 { "even" } else { "odd" };
            received.push(UserEvent { id, name: name.into(), ..Default::default() });
        }
        let all = received.list(b"", &Rights::default());
        assert_eq!((all.events.len(), all.index), (EVENTS_MAX, 0x1100));
        assert_eq!(all.events[0].id, "00000000-0000-1000-0000-000000000001");
        let odd = received.list(b"odd", &Rights::default());
        assert_eq!((odd.events.len(), odd.index), (EVENTS_MAX / 2, 0x10ff));
    }
}
