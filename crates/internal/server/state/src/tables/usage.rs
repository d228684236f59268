//! Usage counts: local nodes, services and instances.
//!
//! The counts follow each change, so a query does not have to count. Source: `usage.go`; golden group `operator`.

use super::{StoredInstance, Tables};
use crate::watch::{Watch, WatchSet};
use proconsul_msgpack::GoStr;
use proconsul_structs::operator::ServiceUsage;
use proconsul_structs::service::{CONSUL_SERVICE, ServiceKind};
use std::collections::BTreeMap;

/// Name under which native instances are counted, besides the kinds of the mesh.
const NATIVE: &str = "connect-native";

/// Counts of service instances, by their role in the mesh, and for billing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Counts {
    /// Number of services with an instance.
    pub(super) names: i64,
    instances: i64,
    billable: i64,
    proxies: i64,
    ingress_gateways: i64,
    mesh_gateways: i64,
    terminating_gateways: i64,
    api_gateways: i64,
    native: i64,
}

impl Counts {
    /// Adds an instance to the counts (`by` 1), or removes it (`by` -1). Imported instances are counted in their own cluster.
    pub(super) fn count(&mut self, row: &StoredInstance, by: i64) {
        if !row.peer().is_local() {
            return;
        }
        self.instances += by;
        if *row.kind() == ServiceKind::Typical && *row.name() != CONSUL_SERVICE {
            self.billable += by;
        }
        if row.is_native() {
            self.native += by;
        }
        match row.kind() {
            ServiceKind::ConnectProxy => self.proxies += by,
            ServiceKind::IngressGateway => self.ingress_gateways += by,
            ServiceKind::MeshGateway => self.mesh_gateways += by,
            ServiceKind::TerminatingGateway => self.terminating_gateways += by,
            ServiceKind::ApiGateway => self.api_gateways += by,
            _ => {}
        }
    }

    fn of_mesh(&self) -> BTreeMap<GoStr, i64> {
        let kinds = [
            (ServiceKind::ConnectProxy, self.proxies),
            (ServiceKind::IngressGateway, self.ingress_gateways),
            (ServiceKind::MeshGateway, self.mesh_gateways),
            (ServiceKind::TerminatingGateway, self.terminating_gateways),
            (ServiceKind::ApiGateway, self.api_gateways),
        ];
        let kinds = kinds.iter().map(|(kind, count)| (GoStr::from(kind), *count));
        kinds.chain([(GoStr::from_static(NATIVE), self.native)]).collect()
    }
}

impl Tables {
    /// Usage counts. Watches them.
    ///
    /// The index is the Raft index of the last change of any instance, even if no count changed. It misses nodes that come and go
    /// without services; wait by [`Indexes::usage`](crate::Indexes) as well.
    pub fn usage(&self, watches: &mut WatchSet) -> (u64, ServiceUsage) {
        watches.add(|| Watch::Usage);
        let (counts, nodes) = self.counted();
        let usage = ServiceUsage {
            services: counts.names,
            service_instances: counts.instances,
            connect_service_instances: Some(counts.of_mesh()),
            billable_service_instances: counts.billable,
            nodes,
        };
        (self.indexes.instances, usage)
    }

    /// All counts. If they differ after an entry, the usage has changed.
    pub(super) fn counted(&self) -> (Counts, i64) {
        (self.services.counts(), self.nodes.count())
    }
}
