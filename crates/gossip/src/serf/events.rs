//! User events. They are gossiped to every member, and deduplicated by their Lamport time and content.
use std::time::Instant;

use bytes::Bytes;

use super::{
    Event, Serf, Status,
    messages::{EventBody, EventsAtTime, SerfKind, UserEvent},
    state::{EVENTS_PER_TIME_MAX, SerfState, TIMES_KEPT, encode},
};

/// The maximum total size in bytes of the user events that are accepted with the same Lamport time. The limit keeps all recent events
/// small enough for a push/pull exchange.
pub const EVENT_BYTES_PER_TIME_MAX: usize = 32 * 1024;

/// Longest user event that any configuration allows, in bytes.
const EVENT_BYTES_LIMIT: usize = 9 * 1024;

impl SerfState {
    /// Handles a user event that another member has gossiped. Returns true if it should be gossiped further.
    pub(super) fn gossiped_event(&mut self, event: &UserEvent<'_>) -> bool {
        // Events that are too old count as dropped only here. A push/pull exchange repeats the peer's whole ring buffer, in which an old
        // event can stay indefinitely, so each exchange would count it again.
        if event.l_time >= self.event_time_min && is_too_old(event.l_time, self.event_clock.time()) {
            self.events_dropped += 1;
        }
        self.user_event(event)
    }

    /// Delivers a user event unless it is a duplicate, too old, or over a limit. Returns true if it should be gossiped
    /// further.
    pub(super) fn user_event(&mut self, event: &UserEvent<'_>) -> bool {
        self.event_clock.witness(event.l_time);
        if event.l_time < self.event_time_min || is_too_old(event.l_time, self.event_clock.time()) {
            return false;
        }
        let events = self.recent_events.entry(slot(event.l_time)).or_default();
        if events.l_time != event.l_time {
            *events = EventsAtTime { l_time: event.l_time, events: Vec::new() };
        }
        let body = EventBody { name: event.name.clone().into_owned(), payload: event.payload.to_vec() };
        let bytes =
            events.events.iter().chain([&body]).map(|event| event.name.len() + event.payload.len()).sum::<usize>();
        if events.events.contains(&body) {
            return false;
        }
        if events.events.len() >= EVENTS_PER_TIME_MAX || bytes > EVENT_BYTES_PER_TIME_MAX {
            self.events_dropped += 1;
            return false;
        }
        let told =
            Event::User { time: event.l_time, name: body.name.clone(), payload: Bytes::from(body.payload.clone()) };
        events.events.push(body);
        self.events_taken += 1;
        self.events.push_back(told);
        true
    }

    /// Returns true if a new event with this Lamport time would make an earlier event of this member [too old](is_too_old) while that event
    /// is still being gossiped. The queue sends its newest messages first, so the other members would drop the earlier event.
    fn would_expire_queued_event(&self, time: u64) -> bool {
        let expiring = time.checked_sub(TIMES_KEPT as u64);
        // The queue of a member that is alone never drains, and there is nobody who could miss an event.
        expiring.is_some_and(|expiring| self.event_queue.has_subject(&expiring.to_string()))
            && self.with_status(Status::Alive).nth(1).is_some()
    }
}

/// Returns the slot of a Lamport time in the ring buffer of recent messages.
pub(super) fn slot(time: u64) -> u16 {
    (time % TIMES_KEPT as u64) as u16
}

/// Returns true if a message's Lamport time has left the ring buffer. The message must be dropped then, because it may
/// be a duplicate.
pub(super) fn is_too_old(time: u64, now: u64) -> bool {
    now.checked_sub(TIMES_KEPT as u64).is_some_and(|oldest| time < oldest)
}

/// Reason why a user event is not sent. The texts are Serf's where it has the same case.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum EventError {
    /// The event's name and payload together exceed the configured limit of this many bytes.
    #[error("user event exceeds configured limit of {0} bytes before encoding")]
    Configured(usize),
    /// The encoded event exceeds the configured limit of this many bytes.
    #[error("encoded user event exceeds configured limit of {0} bytes after encoding")]
    Encoded(usize),
    /// The event exceeds the hard size limit, which no configuration can raise.
    #[error("user event exceeds sane limit of {EVENT_BYTES_LIMIT} bytes before encoding")]
    Limit,
    /// The message does not fit a gossip packet, which has room for this many bytes.
    #[error("encoded user event exceeds the {0} bytes that fit a gossip packet; shorten it, or raise packet_bytes_max")]
    Packet(usize),
    /// This member fires events faster than it can gossip them. Fire the event again later.
    #[error("user events are fired faster than they can be gossiped; try again later")]
    Backlog,
    /// This member is shut down.
    #[error("this member is shut down")]
    ShutDown,
}

impl Serf {
    /// Sends an event to all members, this one included. With `coalesce`, Go members may deliver only the latest of
    /// several events with the same name.
    ///
    /// # Errors
    /// The event is too long, or [too many earlier events](EventError::Backlog) are still being gossiped.
    pub fn fire_event(&mut self, name: &str, payload: &[u8], coalesce: bool, now: Instant) -> Result<(), EventError> {
        let state = &mut self.list.delegate;
        let (length, bytes_max) = (name.len() + payload.len(), state.config.event_bytes_max);
        if length > bytes_max {
            return Err(EventError::Configured(bytes_max));
        }
        if length > EVENT_BYTES_LIMIT {
            return Err(EventError::Limit);
        }
        let time = state.event_clock.time();
        let event = UserEvent { l_time: time, name: name.into(), payload: payload.into(), coalesce };
        let message = encode(SerfKind::UserEvent, &event);
        if message.len() > bytes_max {
            return Err(EventError::Encoded(bytes_max));
        }
        if message.len() > state.broadcast_bytes_max {
            return Err(EventError::Packet(state.broadcast_bytes_max));
        }
        if state.would_expire_queued_event(time) {
            return Err(EventError::Backlog);
        }
        state.event_clock.tick();
        state.user_event(&event);
        // The Lamport time is the message's subject, by which `would_expire_queued_event` finds it.
        state.event_queue.push(Some(time.to_string().into()), message.into(), None);
        self.settle(now);
        Ok(())
    }
}
