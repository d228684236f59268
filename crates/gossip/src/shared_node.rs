//! Stores a member's name, address, metadata and versions in a single reference-counted allocation, to save memory in large pools.
use std::{
    fmt,
    net::{IpAddr, SocketAddr},
    sync::Arc,
};

use bytes::Bytes;
use proconsul_members::internal::VersionBytes;

use crate::{
    message::{address_bytes, read_address},
    node::{Node, Versions},
};

/// The size of the fixed part at the start of a `SharedNode`'s bytes: the protocol versions, the port, and the lengths of the address and
/// the name.
const HEAD_BYTES: usize = 6 + 2 + 1 + 4;

/// A [`Node`] in one allocation, which its clones share. A pool keeps its members in this form.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct SharedNode(Arc<[u8]>);

/// Parts of a [`SharedNode`], as they follow each other.
struct Parts<'a> {
    versions: &'a [u8],
    port: u16,
    address: &'a [u8],
    name: &'a [u8],
    meta: &'a [u8],
}

impl SharedNode {
    /// Creates the compact form of a node with these facts.
    pub fn new(name: &str, address: IpAddr, port: u16, meta: &[u8], versions: Versions) -> Self {
        let address = address_bytes(address);
        let mut bytes = Vec::with_capacity(HEAD_BYTES + address.len() + name.len() + meta.len());
        bytes.extend_from_slice(&versions.bytes());
        bytes.extend_from_slice(&port.to_ne_bytes());
        bytes.push(address.len() as u8);
        bytes.extend_from_slice(&(name.len() as u32).to_ne_bytes());
        bytes.extend_from_slice(&address);
        bytes.extend_from_slice(name.as_bytes());
        bytes.extend_from_slice(meta);
        Self(bytes.into())
    }

    fn parts(&self) -> Parts<'_> {
        let (head, rest) = self.0.split_at(HEAD_BYTES);
        let (versions, head) = head.split_at(6);
        let port = u16::from_ne_bytes([head[0], head[1]]);
        let (address, rest) = rest.split_at(head[2].into());
        let name_bytes = u32::from_ne_bytes([head[3], head[4], head[5], head[6]]);
        let (name, meta) = rest.split_at(name_bytes as usize);
        Parts { versions, port, address, name, meta }
    }

    /// Name, unique in its pool.
    pub fn name(&self) -> &str {
        std::str::from_utf8(self.name_bytes()).unwrap_or_default()
    }

    pub(crate) fn name_bytes(&self) -> &[u8] {
        self.parts().name
    }

    /// Address as it was announced: an IPv4 address may be in the form of an IPv6 one.
    pub fn address(&self) -> IpAddr {
        read_address(self.address_bytes()).unwrap_or(IpAddr::from([0; 4]))
    }

    /// Returns the bytes of the IP address as they are encoded on the wire.
    pub(crate) fn address_bytes(&self) -> &[u8] {
        self.parts().address
    }

    /// Port for UDP and TCP.
    pub fn port(&self) -> u16 {
        self.parts().port
    }

    /// Address to send to.
    pub fn socket(&self) -> SocketAddr {
        SocketAddr::new(self.address().to_canonical(), self.port())
    }

    /// Metadata: serf's tags.
    pub fn meta(&self) -> &[u8] {
        self.parts().meta
    }

    /// Protocol versions.
    pub fn versions(&self) -> Versions {
        Versions::read(self.version_bytes()).unwrap_or_default()
    }

    /// Protocol versions as they are sent.
    pub(crate) fn version_bytes(&self) -> &[u8] {
        self.parts().versions
    }

    /// Returns true if both share the same allocation.
    pub(crate) fn is_clone_of(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }

    /// Returns true if no other clone exists.
    pub(crate) fn is_last(&self) -> bool {
        Arc::strong_count(&self.0) == 1
    }
}

impl From<&Node> for SharedNode {
    fn from(node: &Node) -> Self {
        Self::new(&node.name, node.address, node.port, &node.meta, node.versions)
    }
}

impl From<&SharedNode> for Node {
    fn from(node: &SharedNode) -> Self {
        Self {
            name: node.name().into(),
            address: node.address(),
            port: node.port(),
            meta: Bytes::copy_from_slice(node.meta()),
            versions: node.versions(),
        }
    }
}

impl fmt::Debug for SharedNode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        Node::from(self).fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_node_comes_back(name: String, address: IpAddr, port: u16, meta: Vec<u8>, numbers: [u8; 6]) {
            let versions = Versions::read(&numbers).unwrap();
            let node = Node { name: name.into(), address, port, meta: meta.into(), versions };
            let shared = SharedNode::from(&node);
            prop_assert_eq!(shared.socket(), node.socket());
            prop_assert_eq!(Node::from(&shared), node);
        }
    }
}
