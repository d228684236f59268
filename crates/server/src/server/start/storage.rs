//! Step 1: the identity of the server, its state store and its log.
use std::{io, sync::Arc};

use proconsul_raft::storage::{FileSystem, StorageError};
use proconsul_services::{Log, SessionClock, blocking::ParkedQueries};
use proconsul_state::{Snapshot, Store};
use uuid::Uuid;

use super::Basis;
use crate::{
    ClusterConfig, StartError,
    cluster::{NodeIdentity, Replicated, canonical_id, data_dir},
    founding,
    gossip::CatalogOrigin,
    server_log::ServerLog,
    sole_log::SoleLog,
};

/// The state store, with the log that writes to it.
pub(super) struct Storage {
    /// Node id, as Raft and gossip have it.
    pub(super) id: String,
    pub(super) store: Arc<Store>,
    pub(super) parked_queries: Arc<ParkedQueries>,
    pub(super) session_clock: Arc<SessionClock>,
    pub(super) log: Arc<dyn ServerLog>,
    pub(super) catalog_origin: CatalogOrigin,
}

/// Raft over a data directory, before it has gossip.
pub(super) struct Replica {
    pub(super) replicated: Replicated,
    pub(super) identity: NodeIdentity,
}

impl Storage {
    /// Reads the data directory of `cluster`. Without a data directory, the state is in memory, and starts new or from `restore`.
    pub(super) async fn open(
        basis: &Basis,
        cluster: Option<&ClusterConfig>,
        restore: Option<Snapshot>,
    ) -> Result<(Self, Option<Replica>), StartError> {
        let Basis { config, advertised, .. } = basis;
        let identity = cluster.map(|cluster| {
            data_dir::check(&cluster.data_dir, cluster.rejoin_age_max)?;
            NodeIdentity::load(&FileSystem, &cluster.data_dir, config.node_id.as_deref(), advertised.to_string())
        });
        let identity = identity.transpose().map_err(unusable)?;
        let id = match &identity {
            Some(identity) => identity.id.clone(),
            None => config.node_id.as_deref().map_or_else(|| Uuid::new_v4().to_string(), canonical_id),
        };

        let store = Arc::new(Store::new());
        let parked_queries = ParkedQueries::new(Arc::clone(&store), config.query_times);
        let session_clock = SessionClock::new(Arc::clone(&store), config.session_ttl_min);
        // The session clock comes first: a lock delay holds before a query shows that its key is free.
        store.follow(&session_clock);
        store.follow(&parked_queries);
        let sole = || Arc::new(SoleLog::new(Arc::clone(&store), advertised.to_string().into()));
        let (log, replica, catalog_origin): (Arc<dyn ServerLog>, _, _) = match (cluster.zip(identity), restore) {
            (Some(_), Some(_)) => return Err(StartError::RestoreInCluster),
            (Some((cluster, identity)), None) => {
                let replica = Replica::start(basis, cluster, identity, &store).await?;
                (Arc::clone(&replica.replicated.log) as _, Some(replica), CatalogOrigin::Replicated)
            }
            (None, Some(snapshot)) => {
                let log = sole();
                log.replace(snapshot);
                (log, None, CatalogOrigin::Restored)
            }
            (None, None) => {
                let log = sole();
                let entries = founding::registrations(&basis.own_node(&canonical_id(&id)));
                entries.into_iter().for_each(|entry| drop(log.append(entry)));
                (log, None, CatalogOrigin::Own)
            }
        };
        Ok((Self { id, store, parked_queries, session_clock, log, catalog_origin }, replica))
    }
}

impl Replica {
    async fn start(
        basis: &Basis,
        cluster: &ClusterConfig,
        identity: NodeIdentity,
        store: &Arc<Store>,
    ) -> Result<Self, StartError> {
        let config = cluster.clone();
        let node_id = basis.config.node_id.clone();
        let importing = tokio::task::spawn_blocking(move || crate::migrate::import(&config, node_id.as_deref())).await;
        importing.map_err(|panic| unusable(panic.into()))?.map_err(|error| StartError::Raft {
            source: error.downcast::<StorageError>().map_or_else(Into::into, Into::into),
        })?;
        let own =
            proconsul_raft::Server { id: identity.id.clone(), address: basis.advertised.to_string(), voter: true };
        let replicated =
            Replicated::start(cluster, own, &basis.here.datacenter, store, basis.connect(Some(cluster))).await?;
        data_dir::mark(cluster.data_dir.clone()).await;
        if let Err(error) = identity.check(&replicated.raft().view().configuration) {
            replicated.raft().shutdown().await;
            return Err(unusable(error));
        }
        Ok(Self { replicated, identity })
    }
}

fn unusable(source: io::Error) -> StartError {
    StartError::Raft { source: source.into() }
}
