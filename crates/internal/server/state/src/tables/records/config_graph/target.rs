//! The targets of a discovery chain. Each is a service or a subset of it, in a datacenter or at a peer.

use proconsul_msgpack::GoStr;

use super::DEFAULT;
use crate::tables::transaction::folded;

/// Destination of traffic. An empty part is one that an entry leaves open.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Target<'a> {
    pub(super) service: &'a [u8],
    pub(super) subset: &'a [u8],
    pub(super) namespace: &'a [u8],
    pub(super) partition: &'a [u8],
    pub(super) datacenter: &'a [u8],
    pub(super) peer: &'a [u8],
}

impl<'a> Target<'a> {
    pub(super) fn of(service: &'a [u8], subset: &'a [u8]) -> Self {
        Self { service, subset, ..Self::default() }
    }

    /// Fills the open parts of the location. A peer replaces the whole location.
    pub(super) fn completed(self, datacenter: &'a [u8]) -> Self {
        let default = DEFAULT.as_bytes();
        if !self.peer.is_empty() {
            return Self { namespace: default, partition: default, datacenter: &[], ..self };
        }
        let datacenter = or(self.datacenter, datacenter);
        Self { namespace: or(self.namespace, default), partition: or(self.partition, default), datacenter, ..self }
    }

    /// Fills the open parts from the target that the traffic had before. A subset stays only with its service; a peer never does.
    pub(super) fn inheriting(self, from: Self) -> Self {
        let service = or(self.service, from.service);
        Self {
            service,
            subset: if service == from.service { or(self.subset, from.subset) } else { self.subset },
            namespace: or(self.namespace, from.namespace),
            partition: or(self.partition, from.partition),
            datacenter: or(self.datacenter, from.datacenter),
            peer: self.peer,
        }
    }

    /// Consul's id of a completed target.
    pub(super) fn id(self) -> GoStr {
        let Self { service, subset, namespace, partition, datacenter, peer } = self;
        GoStr::from(match (peer, subset) {
            ([], []) => [service, namespace, partition, datacenter].join(&b'.'),
            ([], _) => [subset, service, namespace, partition, datacenter].join(&b'.'),
            _ => [service, namespace, partition, b"external", peer].join(&b'.'),
        })
    }

    /// Server name by which proxies ask for a completed target. A peer's targets have none.
    pub(super) fn sni(self, trust_domain: &[u8]) -> GoStr {
        let Self { service, subset, namespace, partition, datacenter, peer: [] } = self else { return GoStr::EMPTY };
        let (partition, scheme) =
            if partition == DEFAULT.as_bytes() { (&[][..], "internal") } else { (partition, "internal-v1") };
        let labels = [subset, service, namespace, partition, datacenter, scheme.as_bytes(), trust_domain];
        labels.into_iter().filter(|label| !label.is_empty()).collect::<Vec<_>>().join(&b'.').into()
    }

    /// Parts that the target's certificate names.
    pub(super) fn identity(self) -> (GoStr, [&'a [u8]; 3]) {
        (folded(self.partition), [self.peer, self.datacenter, self.service])
    }
}

/// The name, or the fallback if it is empty.
pub(super) fn or<'a, T: AsRef<[u8]> + ?Sized>(name: &'a T, fallback: &'a T) -> &'a T {
    if name.as_ref().is_empty() { fallback } else { name }
}
