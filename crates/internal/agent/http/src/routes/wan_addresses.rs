//! Replaces the addresses in a reply from another datacenter by its WAN addresses, for `translate_wan_addrs`.
use std::sync::Arc;

use bytes::Bytes;
use proconsul_structs::{
    Map, Shared,
    catalog::{IndexedNodeServiceList, IndexedNodeServices, IndexedNodes, IndexedServiceNodes},
    health::{CheckServiceNode, IndexedCheckServiceNodes},
    node::Node,
    service::{NodeService, ServiceAddress},
};
use serde::{Serialize, de::DeserializeOwned};

use crate::{prelude::*, request::decode_reply};

/// A value with addresses of nodes or services.
pub(super) trait Translate {
    fn translate(&mut self);
}

/// Returns the function that translates an encoded reply of type `T`; `None` if this datacenter's addresses stay as they are.
pub(super) fn translator<T>(request: &Request, datacenter: &GoStr) -> Option<fn(&Bytes) -> Result<Bytes>>
where
    T: Translate + Serialize + DeserializeOwned,
{
    request.translates_addresses_of(datacenter).then_some(|reply| {
        let mut reply: T = decode_reply(reply)?;
        reply.translate();
        proconsul_msgpack::to_vec(&reply).map(Bytes::from).map_err(|error| Error::other(error.to_string()))
    })
}

/// Picks an address as Consul does: IPv6 before IPv4 before the untyped one. Within each of these, the WAN address wins if there is one.
fn choose<'a>(own: &'a GoStr, tagged: impl Fn(&[u8]) -> Option<&'a GoStr>) -> GoStr {
    let candidates = [
        tagged(b"wan_ipv6").or(tagged(b"lan_ipv6")),
        tagged(b"wan_ipv4").or(tagged(b"lan_ipv4")),
        tagged(b"wan").or(Some(own)),
    ];
    candidates.into_iter().flatten().find(|address| !address.is_empty()).cloned().unwrap_or_default()
}

fn translate_node(address: &mut GoStr, tagged: &Map<GoStr>) {
    *address = choose(address, |tag| tagged.as_ref()?.get(tag));
}

fn translate_service(address: &mut GoStr, port: &mut i64, tagged: &Map<ServiceAddress>) {
    let find = |tag: &[u8]| tagged.as_ref()?.get(tag);
    *address = choose(address, |tag| find(tag).map(|tagged| &tagged.address));
    *port = find(b"wan").map(|wan| wan.port).filter(|port| *port != 0).unwrap_or(*port);
}

impl Translate for Shared<Node> {
    fn translate(&mut self) {
        let node = Arc::make_mut(&mut self.0);
        translate_node(&mut node.address, &node.tagged_addresses);
    }
}

impl Translate for Shared<NodeService> {
    fn translate(&mut self) {
        let service = Arc::make_mut(&mut self.0);
        translate_service(&mut service.address, &mut service.port, &service.tagged_addresses);
    }
}

impl Translate for CheckServiceNode {
    fn translate(&mut self) {
        self.node.iter_mut().for_each(Translate::translate);
        self.service.iter_mut().for_each(Translate::translate);
    }
}

impl Translate for IndexedCheckServiceNodes {
    fn translate(&mut self) {
        self.nodes.iter_mut().flatten().for_each(Translate::translate);
    }
}

impl Translate for IndexedNodes {
    fn translate(&mut self) {
        self.nodes.iter_mut().flatten().for_each(Translate::translate);
    }
}

impl Translate for IndexedServiceNodes {
    fn translate(&mut self) {
        for instance in self.service_nodes.iter_mut().flatten().map(|instance| Arc::make_mut(&mut instance.0)) {
            translate_node(&mut instance.address, &instance.tagged_addresses);
            translate_service(
                &mut instance.service_address,
                &mut instance.service_port,
                &instance.service_tagged_addresses,
            );
        }
    }
}

impl Translate for IndexedNodeServices {
    fn translate(&mut self) {
        if let Some(found) = &mut self.node_services {
            found.node.iter_mut().for_each(Translate::translate);
            found.services.iter_mut().flatten().for_each(|(_, service)| service.translate());
        }
    }
}

impl Translate for IndexedNodeServiceList {
    fn translate(&mut self) {
        self.node_services.node.iter_mut().for_each(Translate::translate);
        self.node_services.services.iter_mut().flatten().for_each(Translate::translate);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn typed_addresses_win_over_untyped_ones_and_wan_over_lan() {
        let cases: [(&[&str], &str); 6] = [
            (&[], "own"),
            (&["lan"], "own"),
            (&["wan"], "wan"),
            (&["wan", "lan_ipv4"], "lan_ipv4"),
            (&["wan", "lan_ipv4", "wan_ipv4"], "wan_ipv4"),
            (&["wan_ipv4", "lan_ipv6"], "lan_ipv6"),
        ];
        for (tags, expected) in cases {
            let mut address = GoStr::from("own");
            translate_node(&mut address, &Some(tags.iter().map(|&tag| (tag.into(), tag.into())).collect()));
            assert_eq!(address, expected, "{tags:?}");
        }
    }

    #[test]
    fn a_service_keeps_its_port_unless_its_wan_address_has_one() {
        for (wan_port, expected) in [(0, 80), (8080, 8080)] {
            let wan = ServiceAddress { address: "198.51.100.1".into(), port: wan_port };
            let (mut address, mut port) = (GoStr::from("10.0.0.1"), 80);
            translate_service(&mut address, &mut port, &Some([("wan".into(), wan)].into()));
            assert_eq!((address, port), ("198.51.100.1".into(), expected));
        }
    }
}
