//! Step 2: the gossip pools, and the cluster that finds its servers through them.
use std::sync::Arc;

use proconsul_gossip::Event;
use proconsul_router::Router;
use tokio::sync::mpsc::Receiver;

use super::{Basis, Storage, storage::Replica};
use crate::{
    Setup, StartError,
    cluster::Cluster,
    gossip::{Own, Pools},
};

/// The other members, as far as this server has any.
pub(super) struct Membership {
    /// `None`: the server has no gossip.
    pub(super) pools: Option<Arc<Pools>>,
    /// `None`: the server keeps its data in memory.
    pub(super) cluster: Option<Arc<Cluster>>,
}

impl Membership {
    /// Starts gossip. Also returns the events of the datacenter's pool, which the leader tasks consume.
    pub(super) async fn join(
        basis: &Basis,
        setup: &Setup,
        storage: &Storage,
        replica: Option<Replica>,
    ) -> Result<(Self, Option<Receiver<Event>>), StartError> {
        let Basis { config, here, tls, supervisor, .. } = basis;
        let (store, acls) = (&storage.store, setup.features.acl.enabled);
        let own = Own {
            node: &here.node,
            id: &storage.id,
            datacenter: &here.datacenter,
            primary_datacenter: setup.primary_datacenter(&here.datacenter),
            bind_addr: config.bind_addr,
            server_port: basis.rpc_address.port(),
            grpc_ports: basis.grpc_ports(),
            use_tls: config.tls.internal_rpc.ca_file.is_some() || config.tls.internal_rpc.ca_path.is_some(),
            acls,
            cluster: setup.cluster.as_ref(),
        };
        let started = match &setup.gossip {
            Some(gossip) => Pools::start(gossip, &own, store, tls, config.rpc_hold_timeout, supervisor).await?,
            None => None,
        };
        let (pools, events) = started.map(|(pools, events)| (Arc::new(pools), events)).unzip();
        let cluster = match replica.zip(setup.cluster.clone()) {
            Some((Replica { replicated, identity }, config)) => {
                let pools = pools.clone().ok_or(StartError::NoGossip)?;
                Some(Cluster::new(
                    replicated,
                    config,
                    here.clone(),
                    identity,
                    Arc::clone(store),
                    pools,
                    &setup.features,
                ))
            }
            None => None,
        };
        Ok((Self { pools, cluster }, events))
    }

    pub(super) fn router(&self) -> Option<Router> {
        self.pools.as_ref().map(|pools| pools.router.clone())
    }
}
