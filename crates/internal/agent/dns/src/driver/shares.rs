//! Decides which query is dropped when too many are waiting. It needs no clock, because it measures age by the order of arrival.
//!
//! A fixed share for each destination would not work, because clients can invent destinations, and any number of them can be unresponsive
//! at once. So every query is admitted. When that exceeds the limit, a query is dropped from the destination whose queries have the
//! highest total waiting time. That destination loses its newest query, so its older queries still finish if it is only slow.
//!
//! For example, 1,024 queries wait for a silent datacenter. A local query displaces the newest of them. A further query for the silent
//! datacenter is itself the newest, and is rejected.
use std::{
    collections::{BTreeSet, HashMap},
    net::IpAddr,
    sync::Arc,
};

/// What a query waits for.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum Destination {
    /// The servers of this datacenter, or the pool for costly calls.
    Local,
    Datacenter(Arc<str>),
    Peer(Arc<str>),
    /// A prepared query, by its name and datacenter. Each may fail over to different places.
    PreparedQuery(Arc<str>),
    /// A name at a recursor, which in turn waits for the servers of that name.
    Recursor {
        address: Arc<str>,
        name: Arc<str>,
    },
}

impl Destination {
    const KINDS: usize = 5;

    fn kind(&self) -> usize {
        match self {
            Self::Local => 0,
            Self::Datacenter(_) => 1,
            Self::Peer(_) => 2,
            Self::PreparedQuery(_) => 3,
            Self::Recursor { .. } => 4,
        }
    }
}

/// Place of a query in the order of arrival.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(super) struct Ticket(u64);

/// The queries that wait. Each has a `T`, by which the caller cancels it.
pub(super) struct Shares<T> {
    total_max: usize,
    per_client_max: usize,
    next: Ticket,
    queries: HashMap<Ticket, (Option<IpAddr>, Destination, T)>,
    total: Backlogs,
    by_client: HashMap<IpAddr, Backlogs>,
}

impl<T> Shares<T> {
    pub(super) fn new(total_max: usize, per_client_max: usize) -> Self {
        Self {
            total_max,
            per_client_max,
            next: Ticket(0),
            queries: HashMap::new(),
            total: Backlogs::default(),
            by_client: HashMap::new(),
        }
    }

    /// Adds a query. If that exceeds a limit, also returns the query that has lost its slot, which may be the new one.
    pub(super) fn admit(&mut self, client: Option<IpAddr>, destination: Destination, query: T) -> (Ticket, Option<T>) {
        let ticket = self.next;
        self.next.0 += 1;
        self.total.insert(&destination, ticket);
        let mut exceeded = (self.total.len > self.total_max).then_some(&self.total);
        if let Some(client) = client {
            let own = self.by_client.entry(client).or_default();
            own.insert(&destination, ticket);
            if own.len > self.per_client_max {
                exceeded = Some(own);
            }
        }
        self.queries.insert(ticket, (client, destination, query));
        let displaced = exceeded.and_then(|backlogs| backlogs.newest_of_slowest(self.next));
        (ticket, displaced.and_then(|ticket| self.remove(ticket)))
    }

    /// Charges a query to its next destination, and returns its new ticket; `None`: it has lost its slot.
    pub(super) fn redirect(&mut self, ticket: Ticket, destination: Destination) -> Option<Ticket> {
        let client = self.queries.get(&ticket)?.0;
        let query = self.remove(ticket)?;
        Some(self.admit(client, destination, query).0)
    }

    /// Frees the slot of a query; `None`: it has lost its slot already.
    pub(super) fn remove(&mut self, ticket: Ticket) -> Option<T> {
        let (client, destination, query) = self.queries.remove(&ticket)?;
        self.total.remove(&destination, ticket);
        if let Some(client) = client
            && let Some(own) = self.by_client.get_mut(&client)
        {
            own.remove(&destination, ticket);
            if own.len == 0 {
                self.by_client.remove(&client);
            }
        }
        Some(query)
    }
}

/// The queries under one limit, by destination.
#[derive(Default)]
struct Backlogs {
    len: usize,
    by_destination: HashMap<Destination, Backlog>,
}

#[derive(Default)]
struct Backlog {
    tickets: BTreeSet<Ticket>,
    ticket_sum: u128,
}

impl Backlog {
    /// Returns the sum of the queries' ages, counted in arrivals.
    fn waited(&self, now: Ticket) -> u128 {
        self.tickets.len() as u128 * u128::from(now.0) - self.ticket_sum
    }
}

impl Backlogs {
    fn insert(&mut self, destination: &Destination, ticket: Ticket) {
        let backlog = self.by_destination.entry(destination.clone()).or_default();
        backlog.tickets.insert(ticket);
        backlog.ticket_sum += u128::from(ticket.0);
        self.len += 1;
    }

    fn remove(&mut self, destination: &Destination, ticket: Ticket) {
        let Some(backlog) = self.by_destination.get_mut(destination) else { return };
        backlog.tickets.remove(&ticket);
        backlog.ticket_sum -= u128::from(ticket.0);
        self.len -= 1;
        if backlog.tickets.is_empty() {
            self.by_destination.remove(destination);
        }
    }

    /// Picks the kind of destination first, so that a thousand invented names with one query each outweigh a busy local datacenter.
    fn newest_of_slowest(&self, now: Ticket) -> Option<Ticket> {
        let mut waited = [0; Destination::KINDS];
        for (destination, backlog) in &self.by_destination {
            waited[destination.kind()] += backlog.waited(now);
        }
        let backlogs = self.by_destination.iter();
        let (_, slowest) =
            backlogs.max_by_key(|(destination, backlog)| (waited[destination.kind()], backlog.waited(now)))?;
        slowest.tickets.last().copied()
    }
}

#[cfg(test)]
mod tests;
