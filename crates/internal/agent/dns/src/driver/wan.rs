//! `translate_wan_addrs`: WAN addresses take the place of LAN addresses in copies of the catalog's records.
use proconsul_structs::{Shared, health::CheckServiceNode, node::Node, service::NodeService};

const WAN: &[u8] = b"wan";
/// Tags of the WAN address and of the LAN address that it replaces, for each family.
const FAMILIES: [(&str, &str); 2] = [("wan_ipv4", "lan_ipv4"), ("wan_ipv6", "lan_ipv6")];

pub(super) fn translate_node(shared: &mut Shared<Node>) {
    let mut node = Node::clone(shared);
    let Some(tagged) = &mut node.tagged_addresses else { return };
    if let Some(address) = tagged.get(WAN) {
        node.address = address.clone();
    }
    for (wan, lan) in FAMILIES {
        if let Some(address) = tagged.get(wan.as_bytes()).cloned() {
            tagged.insert(lan.into(), address);
        }
    }
    *shared = node.into();
}

pub(super) fn translate_instance(instance: &mut CheckServiceNode) {
    instance.node.iter_mut().for_each(translate_node);
    let Some(shared) = &mut instance.service else { return };
    let mut service = NodeService::clone(shared);
    let Some(tagged) = &mut service.tagged_addresses else { return };
    if let Some(wan) = tagged.get(WAN) {
        service.address = wan.address.clone();
        if wan.port != 0 {
            service.port = wan.port;
        }
    }
    for (wan, lan) in FAMILIES {
        if let Some(address) = tagged.get(wan.as_bytes()).cloned() {
            tagged.insert(lan.into(), address);
        }
    }
    *shared = service.into();
}

#[cfg(test)]
mod tests {
    use proconsul_structs::service::ServiceAddress;

    use super::*;
    use crate::{addresses, record_type};

    #[test]
    fn wan_addresses_replace_lan_addresses() {
        let tags = [("lan_ipv4", "10.0.0.1"), ("wan", "192.0.2.1"), ("wan_ipv4", "192.0.2.1")];
        let tagged_addresses = Some(tags.map(|(tag, address)| (tag.into(), address.into())).into());
        let node = Node { address: "10.0.0.1".into(), tagged_addresses, ..Node::default() };
        let wan = ServiceAddress { address: "192.0.2.2".into(), port: 443 };
        let service =
            NodeService { port: 80, tagged_addresses: Some([("wan".into(), wan)].into()), ..Default::default() };
        let mut instance = CheckServiceNode { node: Some(node.into()), service: Some(service.into()), checks: None };
        translate_instance(&mut instance);
        let (node, service) = (instance.node.unwrap(), instance.service.unwrap());
        assert_eq!(addresses::of_node(&node, record_type::A), "192.0.2.1");
        assert_eq!((addresses::of_service(&service, record_type::A).as_str(), service.port), ("192.0.2.2", 443));
    }
}
