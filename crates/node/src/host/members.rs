//! The gossip pools, as the HTTP API uses them.
use std::sync::Arc;

use proconsul_agent::host::{GossipPool, Host, HostError, Member, MemberDiagnosis, MemberStatus};
use proconsul_gossip::{JoinError, Pool, Status};
use proconsul_server::{CONSUL_VERSION, internal::point};
use proconsul_structs::coordinate::Point;

use super::NodeHost;

impl NodeHost {
    pub(super) fn pool(&self, pool: GossipPool) -> Option<&Pool> {
        if pool == GossipPool::Wan { self.local.wan() } else { self.local.lan() }
    }

    /// Returns this node as a member. A server without gossip describes itself by the tags that clients read.
    pub(super) fn own_member(&self) -> Member {
        let node = self.node();
        let name = node.name.to_str_lossy();
        if let Some(member) = self.local.lan().and_then(|pool| pool.member(&name)) {
            return convert(&member);
        }
        let tags = [
            ("build", CONSUL_VERSION.to_owned()),
            ("dc", node.datacenter.to_string()),
            ("id", node.id.to_string()),
            ("port", self.addresses.advertised.port().to_string()),
            ("role", "consul".to_owned()),
        ];
        let mut member = Member::new(name.as_ref().into(), (node.address, 0).into());
        member.tags = Arc::new(tags.into_iter().map(|(key, value)| (key.to_owned(), value)).collect());
        member
    }

    pub(super) fn own_coordinate(&self) -> Point {
        let known = self.local.lan().and_then(|pool| pool.coordinate(&self.node().name.to_str_lossy()));
        known.map_or_else(Point::origin, point)
    }

    pub(super) async fn join_pool(&self, kind: GossipPool, addresses: &[String]) -> Result<usize, HostError> {
        let is_wan = kind == GossipPool::Wan;
        if is_wan && self.server().is_none() {
            return Err(HostError::new("Must be a server to join WAN cluster"));
        }
        if is_wan && self.local.federates_through_gateways() {
            return Err(HostError::new("WAN join is disabled when wan federation via mesh gateways is enabled"));
        }
        let missing = if is_wan { "WAN Federation is disabled" } else { "this server has no gossip (ports.serf_lan)" };
        let pool = self.pool(kind).ok_or_else(|| HostError::new(missing))?;
        match pool.join(addresses, true).await {
            Ok(members) => {
                tracing::info!(wan = is_wan, members, "joined a gossip pool");
                Ok(members)
            }
            Err(error) => {
                tracing::warn!(wan = is_wan, %error, "a gossip pool was not joined");
                Err(HostError::new(multierror(&error)))
            }
        }
    }

    /// Marks a member as departed in each pool that has it. In the WAN pool, a node of this datacenter is `NODE.DATACENTER`.
    pub(super) fn remove_member(&self, node: &str, prune: bool, wan_only: bool) -> Result<(), HostError> {
        if wan_only && self.server().is_none() {
            return Err(HostError::new("Must be a server to force-leave a node from the WAN cluster"));
        }
        let suffix = format!(".{}", self.node().datacenter);
        let wan_name = if wan_only || node.ends_with(&suffix) { node.to_owned() } else { format!("{node}{suffix}") };
        let lan_name = if wan_only { "" } else { node };
        let mut is_known = false;
        for (pool, name) in [(self.local.lan(), lan_name), (self.local.wan(), &wan_name)] {
            if let Some(pool) = pool.filter(|pool| pool.member(name).is_some()) {
                tracing::info!(node = name, prune, "forcing a member to leave");
                pool.force_leave(name, prune);
                is_known = true;
            }
        }
        // With `wan_only`, Consul's text has an empty name too.
        if is_known { Ok(()) } else { Err(HostError::new(format!("agent: No node found with name '{lan_name}'"))) }
    }
}

/// Lists the failed addresses as Go's `multierror` does.
fn multierror(JoinError(failures): &JoinError) -> String {
    let lines: Vec<_> =
        failures.iter().map(|(address, cause)| format!("\t* Failed to join {address}: {cause}")).collect();
    format!("{} error{} occurred:\n{}\n\n", lines.len(), if lines.len() == 1 { "" } else { "s" }, lines.join("\n"))
}

pub(crate) fn diagnose(pool: &Pool, name: &str) -> Option<MemberDiagnosis> {
    let member = pool.member(name)?;
    Some(MemberDiagnosis::new(convert(&member), member.since.elapsed(), pool.why(name)))
}

pub(super) fn convert(from: &proconsul_gossip::Member) -> Member {
    let (mut member, versions) = (Member::new(Arc::clone(&from.name), from.socket()), from.versions);
    member.tags = Arc::clone(&from.tags);
    member.status = match from.status {
        Status::None => MemberStatus::None,
        Status::Alive => MemberStatus::Alive,
        Status::Leaving => MemberStatus::Leaving,
        Status::Left => MemberStatus::Left,
        Status::Failed => MemberStatus::Failed,
    };
    member.protocol = [versions.min, versions.max, versions.current];
    member.delegate = [versions.delegate_min, versions.delegate_max, versions.delegate_current];
    member
}
