//! `Internal.ExportedPeeredServices`, `Internal.ExportedServicesForPeer` and `Internal.PeeredUpstreams`: services that cross peerings.
use std::collections::BTreeMap;

use proconsul_msgpack::GoStr;
use proconsul_netrpc::Fault;
use proconsul_proto::pbpeering::Peering;
use proconsul_state::{Exports, Tables, WatchSet};
use proconsul_structs::{
    catalog::{IndexedServiceList, ServiceName},
    exported::{IndexedExportedServiceList, IndexedPeeredServiceList},
    internal::{PartitionSpecificRequest, ServiceDumpRequest},
    methods::internal::{ExportedPeeredServices, ExportedServicesForPeer, PeeredUpstreams},
    query::DcSpecificRequest,
};
use proconsul_types::{WireText, internal::GoQuoted};

use crate::{
    Access, View,
    acl::visible,
    blocking::{Found, Query, query},
    call::{Methods, faults::because},
    methods::{
        catalog::{filtered, list},
        intention::in_mesh,
    },
};

pub(crate) fn register(methods: &mut Methods) {
    let context = &methods.context();
    methods.add::<ExportedPeeredServices>(query(context, ToAllPeers));
    methods.add::<ExportedServicesForPeer>(query(context, ToOnePeer));
    methods.add::<PeeredUpstreams>(query(context, Imported).routed(in_mesh));
}

/// Lists services and chains by peer, for mesh gateways.
struct ToAllPeers;

impl Query for ToAllPeers {
    type Method = ExportedPeeredServices;

    fn evaluate(
        &self,
        view: View<'_>,
        request: &DcSpecificRequest,
        watches: &mut WatchSet,
    ) -> Result<Found<IndexedExportedServiceList>, Fault> {
        let (mut index, peerings) = view.at.records::<Peering>(watches);
        let (mut services, mut hidden) = (BTreeMap::new(), false);
        let mut reader = Reader::new(view.at, &request.datacenter);
        for peering in peerings {
            let failed = format!("failed to list exported services for peer {}", GoQuoted(&peering.id));
            let exports = reader.exports(&peering, watches).map_err(because(failed))?;
            let mut names = names(exports.services.union(&exports.chains));
            index = index.max(exports.index);
            hidden |= visible::service_list(view.rights, &mut names);
            if !names.is_empty() {
                services.insert(peering.name.as_str().into(), Some(names));
            }
        }
        let reply = IndexedExportedServiceList { services: Some(services), query_meta: filtered(index, hidden) };
        Ok(Found { reply, something: true, also: None })
    }
}

/// Lists the services of one peer. A caller who may change the exports sees them all.
struct ToOnePeer;

impl Query for ToOnePeer {
    type Method = ExportedServicesForPeer;

    fn evaluate(
        &self,
        view: View<'_>,
        request: &ServiceDumpRequest,
        watches: &mut WatchSet,
    ) -> Result<Found<IndexedServiceList>, Fault> {
        if request.peer_name.is_empty() {
            return Err(Fault::answer("must provide PeerName"));
        }
        let (index, peering) = view.at.record::<Peering>(&[&request.peer_name], watches);
        let Some(peering) = peering else {
            let reply = IndexedServiceList { services: None, query_meta: filtered(index, false) };
            return Ok(Found { reply, something: false, also: None });
        };
        let failed =
            format!("error while listing exported services for peer {}", GoQuoted(&request.peer_name.to_str_lossy()));
        let exports = Reader::new(view.at, &request.datacenter).exports(&peering, watches).map_err(because(failed))?;
        let mut services = list(names(&exports.services));
        let hidden = !view.rights.allows(Access::MeshWrite)
            && visible::service_list(view.rights, services.get_or_insert_default());
        let reply = IndexedServiceList { services, query_meta: filtered(exports.index, hidden) };
        Ok(Found { reply, something: true, also: None })
    }
}

/// Lists the imported services that transparent proxies can address.
struct Imported;

impl Query for Imported {
    type Method = PeeredUpstreams;

    fn evaluate(
        &self,
        view: View<'_>,
        _: &PartitionSpecificRequest,
        watches: &mut WatchSet,
    ) -> Result<Found<IndexedPeeredServiceList>, Fault> {
        view.rights.demand(Access::ServiceWriteAny)?;
        let (index, services) = view.at.imported_upstreams(watches);
        let reply = IndexedPeeredServiceList { services: Some(services), query_meta: filtered(index, false) };
        Ok(Found { reply, something: true, also: None })
    }
}

/// Reader of exports that compiles each chain once, however many peers get it.
struct Reader<'a> {
    at: &'a Tables,
    datacenter: &'a GoStr,
    is_withheld: BTreeMap<GoStr, bool>,
}

impl<'a> Reader<'a> {
    fn new(at: &'a Tables, datacenter: &'a GoStr) -> Self {
        Self { at, datacenter, is_withheld: BTreeMap::new() }
    }

    /// Exports of a peering, without the chains that lead to the servers.
    fn exports(&mut self, peering: &Peering, watches: &mut WatchSet) -> Result<Exports, WireText> {
        if self.datacenter.is_empty() {
            return Err(WireText::other("datacenter cannot be empty"));
        }
        let mut exports = self.at.exports_to(peering, watches);
        for name in &exports.chains {
            if !self.is_withheld.contains_key(name) {
                let targets = self.at.exported_targets(name, self.datacenter, watches)?;
                self.is_withheld.insert(name.clone(), targets.is_none());
            }
        }
        exports.chains.retain(|name| self.is_withheld.get(name) == Some(&false));
        Ok(exports)
    }
}

fn names<'a>(names: impl IntoIterator<Item = &'a GoStr>) -> Vec<ServiceName> {
    names.into_iter().map(|name| ServiceName { name: name.clone() }).collect()
}
