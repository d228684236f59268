//! Optional parts of a server.
use std::{path::Path, sync::Arc};

use proconsul_admin::Recorded;
use proconsul_services::Features;
use proconsul_state::Snapshot;

use crate::{ClusterConfig, GossipConfig};

/// Parts of a server beyond its [`Config`](crate::Config). The default is a single server in memory, without gossip and ACLs.
#[derive(Clone, Default)]
#[non_exhaustive]
pub struct Setup {
    /// Metrics of the process, which the admin listeners serve.
    pub recorded: Option<Arc<dyn Recorded>>,
    /// Gossip pools; `None`: agents cannot join.
    pub gossip: Option<GossipConfig>,
    /// Data directory and replication, which need gossip; `None`: the data is kept in memory.
    pub cluster: Option<ClusterConfig>,
    /// ACLs and the service mesh.
    pub features: Features,
    /// `limits.grpc_max_conns_per_client`: connections to each gRPC port that one client address may hold; 0: no limit. `None`: 100.
    pub grpc_max_conns_per_client: Option<usize>,
    /// `tls_ecdh_curves` of the server port and the gRPC port.
    pub ecdh_curves: proconsul_tls::EcdhCurves,
    /// `telemetry.certificate`.
    pub expiry_thresholds: proconsul_tls::ExpiryThresholds,
    /// `disable_coordinates`: the server does not report its network coordinate.
    pub disable_coordinates: bool,
    /// Initial content of the state store; `None`: only the server's own registration.
    pub(crate) restore: Option<Snapshot>,
}

impl Setup {
    /// Returns `data_dir`; `None`: the server keeps nothing on disk.
    pub(crate) fn data_dir(&self) -> Option<&Path> {
        self.cluster.as_ref().map(|cluster| cluster.data_dir.as_path())
    }

    /// Returns `primary_datacenter`, whose default is the server's own datacenter.
    pub(crate) fn primary_datacenter<'a>(&'a self, own: &'a str) -> &'a str {
        if self.features.primary_datacenter.is_empty() { own } else { &self.features.primary_datacenter }
    }
}
