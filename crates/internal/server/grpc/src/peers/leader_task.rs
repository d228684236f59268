//! The leader's task for each peering: it dials, removes the data of a deleted peering, and keeps the gauges.
use std::{collections::HashMap, sync::Arc, time::Duration};

use metrics::Gauge;
use proconsul_netrpc::Fault;
use proconsul_peering::removal;
use proconsul_proto::pbpeering::Peering;
use proconsul_state::{PeeringFacts, WatchSet};
use proconsul_types::internal::metric;
use tokio::{task::JoinSet, time::sleep};

use super::{
    End, Link, PeerNetwork, Peers, current,
    dial::{Dialer, is_established},
    now,
};

/// Time between two updates of a peering's gauges: Consul's.
const GAUGE_INTERVAL: Duration = Duration::from_secs(9);
/// Pause between two entries of a removal, which leaves the log to clients too.
const REMOVAL_PAUSE: Duration = Duration::from_millis(10);
/// Pause after a failed removal.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Work of the leader for peerings.
#[derive(Clone)]
pub struct PeeringDuty(Arc<Peers>);

impl PeeringDuty {
    pub(crate) fn new(peers: &Arc<Peers>) -> Self {
        Self(Arc::clone(peers))
    }

    /// Sets the network, without which no token is made and no peer is dialled. Only the first one counts.
    pub fn connect(&self, network: impl PeerNetwork) {
        self.0.network.get_or_init(|| Box::new(network));
    }

    /// Works until it is dropped, which ends all streams. Returns at once with `peering.enabled = false`.
    pub async fn run(self) {
        let Term(peers) = &Term(self.0);
        let (mut tasks, mut running) = (JoinSet::new(), HashMap::new());
        while peers.check_enabled().is_ok() {
            let (snapshot, mut watches) = (peers.services.context.store.snapshot(), WatchSet::new());
            for peering in snapshot.records::<Peering>(&mut watches).1 {
                running.entry(peering.id.clone()).or_insert_with(|| tasks.spawn(tend(Arc::clone(peers), peering)));
            }
            tokio::select! {
                () = peers.services.changed(snapshot, watches) => {}
                Some(_) = tasks.join_next() => running.retain(|_, task| !task.is_finished()),
            }
        }
    }
}

impl std::fmt::Debug for PeeringDuty {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("PeeringDuty").finish_non_exhaustive()
    }
}

/// Time of leadership. When it ends, the accepted streams are closed and their status is forgotten.
struct Term(Arc<Peers>);

impl Drop for Term {
    fn drop(&mut self) {
        self.0.links.lock().drain().for_each(|(_, link)| link.interrupt(End::NotLeader));
    }
}

/// Looks after a peering until its record is gone.
async fn tend(peers: Arc<Peers>, peering: Arc<Peering>) {
    let link = peers.link(&peering);
    tokio::select! {
        () = Box::pin(follow(&peers, &link, &peering)) => {}
        () = Gauges::of(&peering).keep(&link) => {}
    }
    peers.links.lock().remove(&peering.id);
}

async fn follow(peers: &Peers, link: &Link, first: &Peering) {
    let mut dialer = Dialer::new(peers, link);
    loop {
        let (snapshot, mut watches) = (peers.services.context.store.snapshot(), WatchSet::new());
        let Some(peering) = current(&snapshot, first, &mut watches) else { return };
        if peering.is_active() && is_established(peers, &peering) {
            drop(snapshot);
            dialer.attempt(&peering).await;
        } else if !peering.is_active()
            && let Err(fault) = remove(peers, link, &peering).await
        {
            tracing::warn!(peer = peering.name, %fault, "a deleted peering is not removed yet");
            sleep(RETRY_PAUSE).await;
        } else {
            peers.services.changed(snapshot, watches).await;
        }
    }
}

/// Removes what a deleted peering has left, once its stream has ended.
async fn remove(peers: &Peers, link: &Link, peering: &Peering) -> Result<(), Fault> {
    let _turn = link.turn.lock().await;
    let context = &peers.services.context;
    let entries = removal(&context.store.snapshot(), peering, &context.datacenter);
    for entry in entries {
        peers.services.apply(entry).await?;
        sleep(REMOVAL_PAUSE).await;
    }
    Ok(())
}

/// Gauges of a peering, which are zero once this server no longer looks after it.
struct Gauges {
    healthy: Gauge,
    exported: Gauge,
}

impl Gauges {
    fn of(peering: &Peering) -> Self {
        let labels = [("peer_name", peering.name.clone()), ("peer_id", peering.id.clone())];
        Self {
            healthy: metrics::gauge!(metric::PEERING_HEALTHY.name, &labels),
            exported: metrics::gauge!(metric::PEERING_EXPORTED_SERVICES.name, &labels),
        }
    }

    async fn keep(self, link: &Link) {
        loop {
            let progress = link.progress.lock().clone().unwrap_or_default();
            self.healthy.set(u8::from(progress.is_healthy(now().instant)));
            self.exported.set(progress.exported_count() as f64);
            sleep(GAUGE_INTERVAL).await;
        }
    }
}

/// A gauge without a value is not published. So an alert on 0 ends with its peering, and with this server's leadership.
impl Drop for Gauges {
    fn drop(&mut self) {
        self.healthy.set(f64::NAN);
        self.exported.set(f64::NAN);
    }
}
