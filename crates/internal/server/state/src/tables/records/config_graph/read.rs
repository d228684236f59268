//! Queries for discovery chains, with their indexes and watches.

use std::collections::{BTreeMap, BTreeSet};

use proconsul_msgpack::GoStr;
use proconsul_proto::pbpeering::Peering;
use proconsul_structs::config_entry::ConfigEntry;
use proconsul_structs::connect_ca::CaConfiguration;
use proconsul_structs::discovery_chain::{CompiledDiscoveryChain, DiscoveryChainRequest};
use proconsul_structs::node::Locality;
use proconsul_types::WireText;

use super::chain::{Chain, is_http};
use super::compile::compile;
use super::endpoints::Endpoints;
use super::overrides::Overrides;
use super::scope::{Scope, links};
use super::view::View;
use super::walk_limits::WalkMeter;
use crate::fold::fold;
use crate::tables::records::refusal::quoted;
use crate::tables::records::{Record, refused};
use crate::{Peer, RecordTable, Tables, Watch, WatchSet};

/// Compiled discovery chain.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct ChainRead {
    /// Index of the config entries, or of a peering that they name if that is greater.
    pub index: u64,
    /// The chain.
    pub chain: CompiledDiscoveryChain,
    /// True if any config entry counts for the chain.
    pub is_configured: bool,
}

impl Tables {
    /// Compiles the chain of a service for the request's `evaluate_in_datacenter` and overrides. Watches its entries and
    /// peerings. As in Consul, a change of virtual IPs alone is not watched.
    ///
    /// # Errors
    /// The mesh has no certificate authority, the entries contradict each other, or the splits exceed their bound.
    pub fn discovery_chain(
        &self,
        request: &DiscoveryChainRequest,
        watches: &mut WatchSet,
    ) -> Result<ChainRead, WireText> {
        let trust_domain = self.chain_trust_domain(watches)?;
        let meter = WalkMeter::default();
        let (view, mut overrides) = (View::of(&self.records), Overrides::of(request));
        let mut scope = Scope::of(view, &request.name);
        for (kind, name) in scope.keys() {
            let key = || ConfigEntry::key_of(&[&GoStr::from(&kind), name]).unwrap_or_default();
            watches.add(|| Watch::Record(RecordTable::ConfigEntries, key().into()));
        }
        let is_configured = scope.keys().any(|(kind, name)| view.get(&kind, name).is_some());
        let (peers_index, localities) = self.localities(&scope, watches);
        if overrides.protocol.value.as_ref().is_some_and(|protocol| !is_http(protocol)) {
            overrides.protocol.has_effect = scope.forbid_division();
        }
        let walked =
            Chain::walk(scope, &request.evaluate_in_datacenter, Some(&meter)).map_err(|cause| not_compiled(&cause))?;
        let endpoints = Endpoints { scope: &walked.resolution.scope, overrides, trust_domain, localities };
        let mut chain = compile(&walked, endpoints).map_err(|cause| not_compiled(&cause))?;
        if let Some(address) = self.virtual_ip(Peer::LOCAL, &request.name) {
            chain.auto_virtual_ips = Some(vec![address.to_string().into()]);
            chain.manual_virtual_ips = Some(self.virtual_ips_by_hand(Peer::LOCAL, &request.name));
        }
        let index = self.table_index::<ConfigEntry>().max(peers_index);
        Ok(ChainRead { index, chain, is_configured })
    }

    /// The services whose chains, in `datacenter`, have a target with the name of this one. Only chains of wanted services are
    /// walked. Watches all config entries. The index is the index of the config entries table.
    ///
    /// # Errors
    /// A chain that may have such a target does not compile.
    pub fn chain_sources(
        &self,
        service: &GoStr,
        datacenter: &[u8],
        is_wanted: impl Fn(&GoStr) -> bool,
        watches: &mut WatchSet,
    ) -> Result<(u64, Vec<GoStr>), WireText> {
        watches.add(|| Watch::Records(RecordTable::ConfigEntries));
        let mut sources = Vec::new();
        for start in self.linked_to(service).into_iter().filter(|start| is_wanted(start)) {
            let failed = |cause| refused(format!("failed to fetch discovery chain for {}: {cause}", quoted(start)));
            if self.chain_ends_at(start, service, datacenter).map_err(failed)? {
                sources.push(start.clone());
            }
        }
        Ok((self.table_index::<ConfigEntry>(), sources))
    }

    /// The service, and all whose routers, splitters or resolvers name it, also through others. Their chains may end at it.
    fn linked_to<'a>(&'a self, service: &'a GoStr) -> BTreeSet<&'a GoStr> {
        let mut senders = BTreeMap::<_, Vec<_>>::new();
        for entry in View::of(&self.records).stored_chain_entries() {
            links(entry).into_iter().for_each(|to| senders.entry(fold(to)).or_default().push(entry.name()));
        }
        let (mut linked, mut pending) = (BTreeSet::new(), vec![service]);
        while let Some(name) = pending.pop() {
            linked.insert(name);
            pending.extend(senders.remove(&*fold(name)).unwrap_or_default());
        }
        linked
    }

    /// True if the chain of `start` has a target with the name `end`, wherever that is.
    fn chain_ends_at(&self, start: &GoStr, end: &[u8], datacenter: &[u8]) -> Result<bool, WireText> {
        self.chain_trust_domain(&mut WatchSet::off())?;
        let meter = WalkMeter::default();
        let chain = Chain::walk(Scope::of(View::of(&self.records), start), datacenter, Some(&meter));
        Ok(chain.map_err(|cause| not_compiled(&cause))?.resolution.targets().any(|target| target.service == end))
    }

    fn chain_trust_domain(&self, watches: &mut WatchSet) -> Result<GoStr, WireText> {
        let config = self.record::<CaConfiguration>(&[], watches).1.ok_or(refused("no cluster ca config setup"))?;
        Ok([&*fold(&config.cluster_id), b".consul"].concat().into())
    }

    /// Localities of the peers that a chain names, with the greatest index of their peerings.
    fn localities(&self, scope: &Scope<'_>, watches: &mut WatchSet) -> (u64, BTreeMap<GoStr, Locality>) {
        let (mut index, mut localities) = (0, BTreeMap::new());
        for peer in scope.peers() {
            let (table_index, peering) = self.record::<Peering>(&[peer], watches);
            index = index.max(peering.as_ref().map_or(table_index, |peering| peering.modify_index));
            if let Some(at) = peering.as_ref().and_then(|peering| peering.remote.as_ref()?.locality.as_ref()) {
                localities.insert(
                    peer.clone(),
                    Locality { region: at.region.as_str().into(), zone: at.zone.as_str().into() },
                );
            }
        }
        (index, localities)
    }
}

fn not_compiled(cause: &WireText) -> WireText {
    refused(format!("failed to compile discovery chain: {cause}"))
}
