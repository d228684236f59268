//! Driver of `proconsul-peering`: the leader's streams to peered clusters.
mod dial; // streams that this cluster opens
mod import; // applies a peer's resources
mod leader_task; // the leader's task for each peering
mod link; // state that the streams of one peering share
mod network; // connections to peers
pub(crate) mod stream; // one stream, in either role

use std::{
    collections::HashMap,
    sync::{Arc, OnceLock},
    time::SystemTime,
};

use parking_lot::Mutex;
use proconsul_peering::{Moment, Progress};
use proconsul_proto::{
    pbcommon::Locality,
    pbpeering::{Peering, PeeringSecrets, RemoteInfo},
};
use proconsul_services::{ReadWaiters, Services};
use proconsul_state::{PeeringFacts, Tables, WatchSet};
use tokio::time::Instant;
use tonic::Status;

pub use leader_task::PeeringDuty;
use link::Link;
pub use network::PeerNetwork;
pub(crate) use network::in_words;
use stream::End;

/// Peerings of one server, beyond their records.
pub(crate) struct Peers {
    pub(crate) services: Arc<Services>,
    pub(crate) waiters: Arc<ReadWaiters>,
    /// Held from the read of a peering to the write that a call bases on it.
    pub(crate) changing: tokio::sync::Mutex<()>,
    network: OnceLock<Box<dyn PeerNetwork>>,
    /// Links by id; at most one for each stored peering.
    links: Mutex<HashMap<String, Arc<Link>>>,
}

impl Peers {
    pub(crate) fn new(services: &Arc<Services>, waiters: &Arc<ReadWaiters>) -> Arc<Self> {
        Arc::new(Self {
            services: Arc::clone(services),
            waiters: Arc::clone(waiters),
            changing: tokio::sync::Mutex::default(),
            network: OnceLock::new(),
            links: Mutex::default(),
        })
    }

    /// Refuses with `peering.enabled = false`.
    pub(crate) fn check_enabled(&self) -> Result<(), Status> {
        if self.services.features.peering_disabled {
            return Err(Status::failed_precondition("peering must be enabled to use this endpoint"));
        }
        Ok(())
    }

    /// Finds a peering by its name, ignoring case.
    pub(crate) fn stored(&self, name: &str) -> Option<Arc<Peering>> {
        self.services.context.store.snapshot().record(&[name.as_bytes()], &mut WatchSet::off()).1
    }

    /// Secrets of the peering with this id.
    pub(crate) fn secrets(&self, id: &str) -> Option<Arc<PeeringSecrets>> {
        self.services.context.store.snapshot().record(&[id.as_bytes()], &mut WatchSet::off()).1
    }

    /// State of a peering's stream; `None`: this server has neither had nor tried one.
    pub(crate) fn progress(&self, peering: &Peering) -> Option<Progress> {
        self.links.lock().get(&peering.id)?.progress.lock().clone()
    }

    /// Ends the stream of a peering, or the pause before its next dial. Both ends send everything on the next stream.
    pub(crate) fn resync(&self, peering: &Peering) {
        if let Some(link) = self.links.lock().get(&peering.id) {
            link.interrupt(End::Restart("a resync was requested"));
        }
    }

    /// Place of this cluster, as peers are told.
    pub(crate) fn place(&self, partition: &str) -> RemoteInfo {
        let locality = self.services.features.locality.as_ref();
        RemoteInfo {
            partition: partition.into(),
            datacenter: self.services.context.datacenter.to_string(),
            locality: locality.map(|it| Locality { region: it.region.to_string(), zone: it.zone.to_string() }),
        }
    }

    pub(crate) fn link(&self, peering: &Peering) -> Arc<Link> {
        Arc::clone(self.links.lock().entry(peering.id.clone()).or_default())
    }

    /// Present record of a peering that neither side has deleted.
    fn active(&self, peering: &Peering) -> Option<Arc<Peering>> {
        current(&self.services.context.store.snapshot(), peering, &mut WatchSet::off()).filter(|it| it.is_active())
    }
}

/// Present record of a peering. A later peering of the same name is another one.
fn current(tables: &Tables, peering: &Peering, watches: &mut WatchSet) -> Option<Arc<Peering>> {
    tables.record::<Peering>(&[peering.name.as_bytes()], watches).1.filter(|stored| stored.id == peering.id)
}

pub(crate) fn now() -> Moment {
    Moment { instant: Instant::now().into_std(), wall: SystemTime::now() }
}
