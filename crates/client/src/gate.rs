//! Limits the number of calls that a client has in flight to each datacenter. Further calls wait in a bounded queue, and are rejected when
//! that is full.
use std::{
    collections::HashMap,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
};

use parking_lot::Mutex;
use proconsul_msgpack::{GoStr, Wire, from_slice};
use tokio::sync::{Semaphore, SemaphorePermit};

use crate::{Cause, Options};

/// The maximum number of datacenters that have a separate concurrency limit at one time. Calls to further datacenters share the limit of
/// the calls that name no datacenter.
pub(crate) const DATACENTER_GATES_MAX: usize = 64;

/// A separate concurrency limiter ([`Gate`]) for each datacenter that requests name, so that calls to a slow datacenter cannot use up the
/// permits of the others.
#[derive(Debug)]
pub(crate) struct Gates {
    unnamed: Arc<Gate>,
    named: Mutex<HashMap<GoStr, Arc<Gate>>>,
    options: Options,
}

/// Decodes only the datacenter of a request, and skips all other fields.
#[derive(Wire, Clone, Debug, Default)]
struct Addressed {
    datacenter: GoStr,
}

impl Gates {
    pub(crate) fn new(options: &Options) -> Self {
        Self { unnamed: Arc::new(Gate::new(options)), named: Mutex::default(), options: options.clone() }
    }

    /// Returns the concurrency limiter for the datacenter that an encoded request names.
    pub(crate) fn of(&self, body: &[u8]) -> Arc<Gate> {
        let Addressed { datacenter } = from_slice(body).unwrap_or_default();
        if datacenter.is_empty() {
            return Arc::clone(&self.unnamed);
        }
        let mut named = self.named.lock();
        if let Some(gate) = named.get(&datacenter) {
            return Arc::clone(gate);
        }
        if named.len() >= DATACENTER_GATES_MAX {
            // Make room by dropping the limiters of datacenters that have no call in flight or waiting.
            named.retain(|_, gate| Arc::strong_count(gate) > 1);
        }
        if named.len() >= DATACENTER_GATES_MAX || self.unnamed.is_closed() {
            return Arc::clone(&self.unnamed);
        }
        Arc::clone(named.entry(datacenter).or_insert_with(|| Arc::new(Gate::new(&self.options))))
    }

    /// Refuses all calls from now on, waiting ones included.
    pub(crate) fn close(&self) {
        self.unnamed.close();
        self.named.lock().values().for_each(|gate| gate.close());
    }
}

/// Admits a limited number of calls, queues a limited number of others, and refuses the rest.
#[derive(Debug)]
pub(crate) struct Gate {
    permits: Semaphore,
    waiting: AtomicUsize,
    waiting_max: usize,
}

/// A guard that counts a call as waiting until it is dropped.
struct WaitingCall<'g>(&'g AtomicUsize);

impl Drop for WaitingCall<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Relaxed);
    }
}

impl Gate {
    pub(crate) fn new(options: &Options) -> Self {
        let calls = options.calls_max.clamp(1, Semaphore::MAX_PERMITS);
        Self { permits: Semaphore::new(calls), waiting: AtomicUsize::new(0), waiting_max: options.waiting_max }
    }

    /// Waits for a permit; the call must hold it until it ends.
    pub(crate) async fn enter(&self) -> Result<SemaphorePermit<'_>, Cause> {
        if let Ok(permit) = self.permits.try_acquire() {
            return Ok(permit);
        }
        let waits = WaitingCall(&self.waiting);
        if self.waiting.fetch_add(1, Relaxed) >= self.waiting_max {
            return Err(Cause::Busy(self.waiting_max));
        }
        let permit = self.permits.acquire().await.map_err(|_| Cause::Closed)?;
        drop(waits);
        Ok(permit)
    }

    /// Refuses all calls from now on, waiting ones included.
    pub(crate) fn close(&self) {
        self.permits.close();
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.permits.is_closed()
    }
}

#[cfg(test)]
mod tests {
    use futures_util::{FutureExt, future::join};

    use super::*;

    fn gate(calls_max: usize, waiting_max: usize) -> Gate {
        Gate::new(&Options { calls_max, waiting_max, ..Options::default() })
    }

    #[tokio::test]
    async fn a_call_beyond_the_last_place_to_wait_is_refused() {
        let gate = gate(1, 1);
        let inside = gate.enter().await.expect("a place");
        let mut waits = Box::pin(gate.enter());
        assert!((&mut waits).now_or_never().is_none());
        assert!(matches!(gate.enter().await, Err(Cause::Busy(1))));
        drop(inside);
        drop(waits.await.expect("its turn"));
    }

    #[tokio::test]
    async fn a_call_that_stops_waiting_leaves_its_place_to_another() {
        let gate = gate(1, 1);
        let inside = gate.enter().await.expect("a place");
        assert!(gate.enter().now_or_never().is_none());
        let waits = gate.enter();
        let (entered, ()) = join(waits, async { drop(inside) }).await;
        drop(entered.expect("its turn"));
    }

    #[tokio::test]
    async fn calls_for_one_datacenter_do_not_keep_out_calls_for_another() {
        let gates = Gates::new(&Options { calls_max: 1, waiting_max: 0, ..Options::default() });
        let of = |name: &str| gates.of(&proconsul_msgpack::to_vec(&Addressed { datacenter: name.into() }).unwrap());
        let slow = of("slow");
        let _inside = slow.enter().await.expect("a place");
        for name in (0..200).map(|number| format!("dc{number}")).chain([String::new()]) {
            assert!(of(&name).enter().await.is_ok(), "{name}");
        }
        assert!(matches!(of("slow").enter().await, Err(Cause::Busy(0))));
        assert!(gates.named.lock().len() <= DATACENTER_GATES_MAX);
        gates.close();
        assert!(of("slow").is_closed() && of("new").is_closed());
    }

    #[tokio::test]
    async fn a_closed_gate_refuses_calls_that_wait() {
        let gate = gate(1, 1);
        let _inside = gate.enter().await.expect("a place");
        let (entered, ()) = join(gate.enter(), async { gate.close() }).await;
        assert!(matches!(entered, Err(Cause::Closed)));
    }
}
