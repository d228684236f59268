//! Delays the errors with which `limits.token_limits` rejects calls.
//!
//! A rejection costs as much as a small read, so a client that retries at once would load the server as much as without its limit. A
//! delayed call, however, occupies a connection or a stream, and all tokens share the limits on those. So only a fraction of them is used
//! for delayed calls, and further errors are sent at once.
use std::{
    collections::HashMap,
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use parking_lot::Mutex;

/// Mean time for which a refusal is held back.
const REFUSAL_DELAY: Duration = Duration::from_millis(200);

/// Connections of one address on which refusals are held.
const HOLDING_CONNECTIONS_MAX: usize = 32;

/// Refusals that are held on one connection.
const HELD_PER_CONNECTION_MAX: usize = 512;

/// Numbers of held refusals, by the address and the port of their connection.
#[derive(Default)]
pub(super) struct HeldRefusals(Mutex<HashMap<IpAddr, HashMap<u16, usize>>>);

/// Counts a refusal as held until it is dropped.
struct HeldRefusal {
    all: Arc<HeldRefusals>,
    peer: SocketAddr,
}

impl HeldRefusals {
    /// Waits for between a half and one and a half [`REFUSAL_DELAY`], if there is room. With equal delays, the calls of a flood would
    /// return together, and use up what their rate has saved in one burst.
    pub(super) fn hold(self: &Arc<Self>, peer: SocketAddr) -> impl Future<Output = ()> + Send + use<> {
        let held = self.reserve(peer);
        async move {
            if let Some(_held) = held {
                tokio::time::sleep(REFUSAL_DELAY.mul_f64(0.5 + fastrand::f64())).await;
            }
        }
    }

    fn reserve(self: &Arc<Self>, peer: SocketAddr) -> Option<HeldRefusal> {
        let mut addresses = self.0.lock();
        let ports = addresses.entry(peer.ip()).or_default();
        let has_room = match ports.get(&peer.port()) {
            Some(held) => *held < HELD_PER_CONNECTION_MAX,
            None => ports.len() < HOLDING_CONNECTIONS_MAX,
        };
        has_room.then(|| {
            *ports.entry(peer.port()).or_default() += 1;
            HeldRefusal { all: Arc::clone(self), peer }
        })
    }
}

impl Drop for HeldRefusal {
    fn drop(&mut self) {
        let mut addresses = self.all.0.lock();
        let Some(ports) = addresses.get_mut(&self.peer.ip()) else { return };
        match ports.get_mut(&self.peer.port()) {
            Some(held) if *held > 1 => *held -= 1,
            _ => drop(ports.remove(&self.peer.port())),
        }
        if ports.is_empty() {
            addresses.remove(&self.peer.ip());
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::future::join_all;
    use tokio::time::Instant;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn refusals_are_held_for_different_times_and_only_on_a_share_of_the_connections_and_streams() {
        let refusals = Arc::new(HeldRefusals::default());
        for (connections, expected) in [(1, HELD_PER_CONNECTION_MAX), (1000, HOLDING_CONNECTIONS_MAX)] {
            let began = Instant::now();
            let delay_of = async |call: u16| {
                refusals.hold(([192, 0, 2, 1], call % connections).into()).await;
                began.elapsed()
            };
            let mut delays = join_all((0..1000).map(delay_of)).await;
            delays.retain(|delay| !delay.is_zero());
            assert_eq!(delays.len(), expected);
            assert!(delays.iter().all(|delay| (REFUSAL_DELAY / 2..REFUSAL_DELAY * 2).contains(delay)));
            assert!(delays.iter().any(|delay| *delay != delays[0]));
            assert!(refusals.0.lock().is_empty());
        }
    }
}
