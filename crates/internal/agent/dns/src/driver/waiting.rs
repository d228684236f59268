//! Slots of the queries that wait, divided by [`Shares`].
//!
//! A port owns the slots, but only the lookups know what a query waits for, and that changes when the query follows a CNAME. The port
//! reaches the lookups through an arbitrary implementation of [`Respond`](super::Respond), so the query's [`Waiter`] travels in a
//! task-local variable.
use std::{net::IpAddr, sync::Arc};

use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::shares::{Destination, Shares, Ticket};

tokio::task_local! {
    static CURRENT: Arc<Waiter>;
}

/// Charges the current query of a port to `destination` from now on. It does nothing for a query that came by gRPC.
pub(super) fn waits_for(destination: Destination) {
    let _outside_a_port = CURRENT.try_with(|waiter| waiter.redirect(destination));
}

/// Slots under one limit; clones share them. Dropping a query's sender cancels the query.
#[derive(Clone)]
pub(super) struct WaitingSlots(Arc<Mutex<Shares<oneshot::Sender<()>>>>);

impl WaitingSlots {
    pub(super) fn new(total_max: usize, per_client_max: usize) -> Self {
        Self(Arc::new(Mutex::new(Shares::new(total_max, per_client_max))))
    }
}

/// A query that may have to wait. Dropping it frees its slot.
pub(super) struct Waiter(Mutex<WaiterState>);

struct WaiterState {
    destination: Destination,
    slot: Option<(WaitingSlots, Ticket)>,
}

impl Waiter {
    pub(super) fn new(destination: Destination) -> Arc<Self> {
        Arc::new(Self(Mutex::new(WaiterState { destination, slot: None })))
    }

    /// Makes calls of [`waits_for`] within `work` refer to this query.
    pub(super) fn scope<F: Future>(self: Arc<Self>, work: F) -> impl Future<Output = F::Output> {
        CURRENT.scope(self, work)
    }

    /// Takes a slot at once. The future runs `work`, and yields `None` as soon as the query has no slot.
    pub(super) fn wait<F: Future>(
        self: Arc<Self>,
        slots: &WaitingSlots,
        client: Option<IpAddr>,
        work: F,
    ) -> impl Future<Output = Option<F::Output>> + use<F> {
        let (cancel, cancelled) = oneshot::channel();
        {
            let mut state = self.0.lock();
            let (ticket, displaced) = slots.0.lock().admit(client, state.destination.clone(), cancel);
            state.slot = Some((slots.clone(), ticket));
            drop(displaced);
        }
        async move {
            let _holds_the_slot = self;
            tokio::select! {
                biased;
                _ = cancelled => None,
                output = work => Some(output),
            }
        }
    }

    fn redirect(&self, destination: Destination) {
        let mut state = self.0.lock();
        if let Some((slots, ticket)) = &mut state.slot {
            *ticket = slots.0.lock().redirect(*ticket, destination.clone()).unwrap_or(*ticket);
        }
        state.destination = destination;
    }
}

impl Drop for Waiter {
    fn drop(&mut self) {
        if let Some((slots, ticket)) = &self.0.get_mut().slot {
            slots.0.lock().remove(*ticket);
        }
    }
}
