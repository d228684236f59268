//! Limits how much data one catalog write can expand to, through fields that are copied into many records.
//!
//! In responses each instance has the fields of its node, each check the name and the tags of its service, and each upstream is indexed with its
//! proxy's destination. So a small request can multiply into gigabytes: 200,000 tags and 20,000 checks are 4 billion strings.
use proconsul_msgpack::GoStr;
use proconsul_netrpc::Fault;
use proconsul_state::{Peer, Tables, WatchSet};
use proconsul_structs::{
    List, Map,
    catalog::RegisterRequest,
    check::HealthCheck,
    node::Node,
    service::NodeService,
    txn::{RecordOp, TxnOp},
};

use crate::call::faults::require;

/// Bytes that one registration or transaction may copy between nodes, instances and checks.
const COPIED_BYTES_MAX: usize = 128 << 20;

/// Size up to which a node may have any number of instances.
const ORDINARY_NODE_BYTES: usize = 16 << 10;

/// Memory of a string without its content.
const STRING_BYTES: usize = 32;

/// Upper estimate of the bytes that the writes so far copy.
pub(crate) struct Copies<'a> {
    tables: &'a Tables,
    bytes: usize,
    /// The largest node and service that earlier writes have stored. Any later write is assumed to copy from them.
    largest_node: usize,
    largest_service: usize,
    added_services: usize,
}

impl<'a> Copies<'a> {
    pub(crate) fn new(tables: &'a Tables) -> Self {
        Self { tables, bytes: 0, largest_node: 0, largest_service: 0, added_services: 0 }
    }

    pub(super) fn add_registration(&mut self, request: &RegisterRequest) -> Result<(), Fault> {
        let RegisterRequest { node, address, datacenter, tagged_addresses, node_meta, .. } = request;
        if !request.skip_node_update {
            self.add_node(node, node_bytes([node, address, datacenter], [tagged_addresses, node_meta]))?;
        }
        request.service.iter().try_for_each(|service| self.add_service(service, 0))?;
        match request.checks.as_deref() {
            Some(checks @ [_, _, ..]) => checks.iter().try_for_each(|check| self.add_check(check)),
            _ => Ok(()),
        }
    }

    pub(crate) fn add_step(&mut self, op: &TxnOp) -> Result<(), Fault> {
        let stores = |verb: &RecordOp| matches!(verb, RecordOp::Set | RecordOp::Cas);
        match (&op.kv, &op.node, &op.service, &op.check) {
            (None, Some(step), ..) if stores(&step.verb) => self.add_node(&step.node.node, size_of_node(&step.node)),
            (None, None, Some(step), _) if stores(&step.verb) => {
                let (_, stored) = self.tables.node(Peer::LOCAL, &step.node, &mut WatchSet::off());
                self.add_service(&step.service, stored.map_or(0, |node| size_of_node(&node)))
            }
            (None, None, None, Some(step)) if stores(&step.verb) => self.add_check(&step.check),
            _ => Ok(()),
        }
    }

    fn add_node(&mut self, name: &GoStr, bytes: usize) -> Result<(), Fault> {
        self.largest_node = self.largest_node.max(bytes);
        if bytes <= ORDINARY_NODE_BYTES {
            return Ok(());
        }
        self.add(bytes.saturating_mul(self.tables.instance_count(Peer::LOCAL, name) + self.added_services))
    }

    fn add_service(&mut self, service: &NodeService, stored_node: usize) -> Result<(), Fault> {
        self.added_services += 1;
        self.largest_service = self.largest_service.max(size_in_check(&service.service, &service.tags));
        self.add(self.largest_node.max(stored_node))?;
        let upstreams = service.proxy.upstreams.as_ref().map_or(0, Vec::len);
        self.add(upstreams.saturating_mul(service.proxy.destination_service_name.len()))
    }

    fn add_check(&mut self, check: &HealthCheck) -> Result<(), Fault> {
        self.add(check.node.len())?;
        if check.service_id.is_empty() {
            return Ok(());
        }
        let stored = self.tables.stored_instance(Peer::LOCAL, &check.node, &check.service_id);
        self.add(stored.map_or(0, |it| size_in_check(it.name(), it.tags())).max(self.largest_service))
    }

    fn add(&mut self, bytes: usize) -> Result<(), Fault> {
        self.bytes = self.bytes.saturating_add(bytes);
        require!(
            self.bytes <= COPIED_BYTES_MAX,
            "the write would copy more than {COPIED_BYTES_MAX} bytes of nodes to their services, and of services to their \
             checks and upstreams (COPIED_BYTES_MAX): use fewer or shorter names, tags and metadata"
        );
        Ok(())
    }
}

fn size_of_node(Node { node, address, datacenter, tagged_addresses, meta, .. }: &Node) -> usize {
    node_bytes([node, address, datacenter], [tagged_addresses, meta])
}

fn node_bytes(texts: [&GoStr; 3], maps: [&Map<GoStr>; 2]) -> usize {
    let pairs = maps.into_iter().flatten().flatten().flat_map(|(key, value)| [key, value]);
    string_bytes(texts.into_iter().chain(pairs))
}

fn size_in_check(name: &GoStr, tags: &List<GoStr>) -> usize {
    string_bytes(tags.iter().flatten().chain([name]))
}

fn string_bytes<'a>(strings: impl Iterator<Item = &'a GoStr>) -> usize {
    strings.map(|text| STRING_BYTES + text.len()).sum()
}
