//! Comparison of new records with stored ones.
//!
//! Agents register the same records again and again, and indexes must not move then. Indexes are never compared, and a node's
//! name only without regard to case. Some fields are ignored as well, so that a registration that changes only these changes
//! nothing: a locality, a service's socket path, a check's type, interval, timeout and exposed port. Source: `Node.IsSame`,
//! `ServiceNode.IsSameService` and `HealthCheck.IsSame` in `structs.go`.
//!
//! Unknown fields count, though `==` does not see them.

use crate::fold;
use proconsul_msgpack::{Carrier, internal::same_unknown_fields};
use proconsul_structs::check::HealthCheck;
use proconsul_structs::health::CheckServiceNode;
use proconsul_structs::node::Node;
use proconsul_structs::service::NodeService;

/// True if two lists have the same instances, nodes and checks, in the same order. Indexes do not count.
pub fn instances(old: &[CheckServiceNode], new: &[CheckServiceNode]) -> bool {
    pairwise(old, new, |old, new| {
        let [old_checks, new_checks] = [old, new].map(|one| one.checks.as_deref().unwrap_or_default());
        pairwise(old.node.as_slice(), new.node.as_slice(), |old, new| node(old, new))
            && pairwise(old.service.as_slice(), new.service.as_slice(), |old, new| service(old, new))
            && pairwise(old_checks, new_checks, |old, new| check(old, new))
    })
}

fn pairwise<T>(old: &[T], new: &[T], same: impl Fn(&T, &T) -> bool) -> bool {
    old.len() == new.len() && old.iter().zip(new).all(|(old, new)| same(old, new))
}

pub(super) fn node(old: &Node, new: &Node) -> bool {
    let as_old = Node {
        node: old.node.clone(),
        partition: old.partition.clone(),
        locality: old.locality.clone(),
        raft_index: old.raft_index,
        ..new.clone()
    };
    // A registration's unknown fields are its node's. Zero values among them do not count: every call of a newer agent may have some.
    let unknown = |node: &Node| node.unknown_fields().without_zeros();
    fold::same(&old.node, &new.node) && as_old == *old && unknown(old) == unknown(new)
}

pub(super) fn service(old: &NodeService, new: &NodeService) -> bool {
    let as_old = NodeService {
        socket_path: old.socket_path.clone(),
        locality: old.locality.clone(),
        raft_index: old.raft_index,
        ..new.clone()
    };
    as_old == *old && same_unknown_fields(old, new)
}

pub(super) fn check(old: &HealthCheck, new: &HealthCheck) -> bool {
    let as_old = HealthCheck {
        node: old.node.clone(),
        check_type: old.check_type.clone(),
        interval: old.interval.clone(),
        timeout: old.timeout.clone(),
        exposed_port: old.exposed_port,
        raft_index: old.raft_index,
        ..new.clone()
    };
    fold::same(&old.node, &new.node) && as_old == *old && same_unknown_fields(old, new)
}
