//! The source of each topic's events. It reads a subject's state, compares two states, and lists the data to watch. Sources of events:
//! how the state of a subject is read, what changes it, and what it depends on.
mod catalog; // instances, endpoints, names of services, nodes, checks
mod records; // config entries, roots, keys, sessions

use proconsul_state::{Comparison, Difference, Tables, WatchSet};

pub(super) use catalog::{Checks, Endpoints, Health, Nodes, ReadyServers, ServiceNames};
pub(super) use records::{CaRoots, ConfigEntries, Keys, Sessions};

use super::{Op, Selection, event::Event};

/// State of a subject.
pub(super) struct Found {
    /// At least the index of the state's last change; zero if there was none.
    pub(super) index: u64,
    /// One event for each record, in the order in which the store lists them.
    pub(super) events: Vec<Event>,
}

/// Source of a topic's events. Applied to the earlier state that `read` returns, the events of `changes` lead to the later one.
pub(super) trait Source: Sync {
    /// Reads the state.
    fn read(&self, tables: &Tables, of: &Selection) -> Found;

    /// Finds the events between two states.
    fn changes(&self, compared: &Comparison<'_>, of: &Selection) -> Vec<Event>;

    /// Adds everything that the state depends on.
    fn watch(&self, tables: &Tables, of: &Selection, watches: &mut WatchSet);

    /// True if each event of a snapshot is a separate message, as in Consul.
    fn sends_one_by_one(&self) -> bool {
        false
    }
}

/// Events for records that came, changed or went. A record whose identity changed is removed first.
fn updates<T: Clone, E: Into<Event>>(
    changes: impl IntoIterator<Item = Difference<T>>,
    is_same: impl Fn(&T, &T) -> bool,
    event: impl Fn(Op, T) -> E,
) -> Vec<Event> {
    let mut events = Vec::new();
    for Difference { before, after } in changes {
        let stays = before.as_ref().zip(after.as_ref()).is_some_and(|(old, new)| is_same(old, new));
        events.extend(before.filter(|_| !stays).map(|old| event(Op::Removed, old).into()));
        events.extend(after.map(|new| event(Op::Set, new).into()));
    }
    events
}
