//! Turns gossip members into servers, and records the members that cannot be used as servers.
use std::{sync::Arc, time::Instant};

use proconsul_members::{Member, MemberChange, ServerMeta, build_version};

use super::{DATACENTERS_MAX, Directory, SERVERS_MAX};
use crate::Area;

/// Maximum number of gossip members that are remembered as unusable as servers, each with the reason.
const MISFITS_MAX: usize = 256;

/// The reason why a gossip member cannot be used as a server.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Misfit {
    /// The member is not a server, although its gossip pool (the WAN pool) should contain only servers.
    #[error("it is not a server")]
    NotAServer,
    /// A tag that every server has is missing or unreadable.
    #[error("its tag {name:?} is {value:?}")]
    Tag {
        /// Name of the tag.
        name: String,
        /// The value of the member's gossip tag, or an empty string if the member lacks that tag.
        value: String,
    },
    /// The member's tags name no datacenter.
    #[error("it names no datacenter")]
    NoDatacenter,
    /// The datacenter in the member's tags does not match the member's name (in the WAN pool) or the local datacenter (in the LAN pool).
    #[error("its tags say that it is in datacenter {0:?}, and its name or its pool says otherwise")]
    OtherDatacenter(String),
    /// The member's RPC port is 0.
    #[error("it has no server port")]
    NoPort,
    /// The member would add a datacenter, but the router already knows the maximum number of datacenters, [`DATACENTERS_MAX`].
    #[error("there are {DATACENTERS_MAX} datacenters already")]
    TooManyDatacenters,
    /// The member's datacenter already has the maximum number of servers, [`SERVERS_MAX`].
    #[error("its datacenter has {SERVERS_MAX} servers already")]
    TooManyServers,
}

/// Returns true if this event takes a server out of its list.
///
/// A failed server's address may be reused by a server of another cluster, which would accept this cluster's writes. Only gossip can tell
/// the two apart, so a failed server of the LAN pool is removed until gossip reports it again. Gossip between datacenters fails more often
/// than the servers do, so a failed server of the WAN pool stays in its list, and is only avoided. Consul has both rules.
pub(crate) fn removes_server(area: Area, change: MemberChange) -> bool {
    matches!((change, area), (MemberChange::Left | MemberChange::Reaped, _) | (MemberChange::Failed, Area::Lan))
}

impl Directory {
    /// Applies a membership event from an area's gossip pool. If the member should be a server but cannot be used, returns the reason.
    ///
    /// A server that has left, or that has failed in the LAN pool, is [removed](Self::remove). A server that has failed in the WAN pool
    /// stays in its list, but [is avoided](Self::failed).
    pub fn member_changed(
        &mut self,
        area: Area,
        change: MemberChange,
        member: &Member,
        now: Instant,
    ) -> Option<Misfit> {
        let datacenter = member.tag("dc");
        match (change, ServerMeta::of(member)) {
            _ if removes_server(area, change) => drop(self.remove(area, datacenter, &member.name)),
            (MemberChange::Joined | MemberChange::Updated, Some(server)) => return self.upsert(area, server, now),
            (MemberChange::Joined | MemberChange::Updated, None) => {
                let misfit = unreadable(area, member)?;
                self.note_misfit(area, &member.name, misfit.clone());
                return Some(misfit);
            }
            _ => self.failed(area, datacenter, &member.name, now),
        }
        None
    }

    /// Sets the number of members of an area's gossip pool. The larger the pool, the less often its server lists are shuffled to rebalance
    /// the load.
    pub fn set_members(&mut self, area: Area, count: usize) {
        self.members.insert(area, count);
    }

    pub(super) fn misfit_of(&self, area: Area, server: &ServerMeta) -> Option<Misfit> {
        let datacenter = server.datacenter.as_str();
        let is_elsewhere = match area {
            Area::Lan => *datacenter != *self.datacenter,
            // A WAN member must be named `NODE.DC`. The short name differs from the full name only if that suffix matches the datacenter
            // tag.
            Area::Wan => server.short_name == server.name,
        };
        let lists = self.datacenters.get(datacenter);
        let list =
            lists.and_then(|lists| lists.iter().find(|list| list.area == area)).filter(|_| self.balance.is_none());
        if datacenter.is_empty() {
            Some(Misfit::NoDatacenter)
        } else if is_elsewhere {
            Some(Misfit::OtherDatacenter(datacenter.to_owned()))
        } else if server.address.port() == 0 {
            Some(Misfit::NoPort)
        } else if lists.is_none() && self.datacenters.len() >= DATACENTERS_MAX {
            Some(Misfit::TooManyDatacenters)
        } else if list.is_some_and(|list| list.servers.len() >= SERVERS_MAX && list.position(&server.name).is_none()) {
            Some(Misfit::TooManyServers)
        } else {
            None
        }
    }

    pub(super) fn note_misfit(&mut self, area: Area, name: &str, misfit: Misfit) {
        let key = (area, Arc::from(name));
        if self.misfits.len() < MISFITS_MAX || self.misfits.contains_key(&key) {
            self.misfits.insert(key, misfit);
        }
    }

    /// Removes the server with this name from any other datacenter of the area. Names are unique within an area, so the server has changed
    /// its datacenter.
    pub(super) fn forget_elsewhere(&mut self, area: Area, server: &ServerMeta) {
        let has_it = |datacenter: &&Arc<str>| {
            let lists = self.datacenters.get(*datacenter).into_iter().flatten();
            ***datacenter != *server.datacenter
                && lists.filter(|list| list.area == area).any(|list| list.position(&server.name).is_some())
        };
        if let Some(datacenter) = self.datacenters.keys().find(has_it).cloned() {
            self.remove(area, &datacenter, &server.name);
        }
    }
}

/// Returns why a member could not be parsed as a server, or `None` for a client agent in the LAN pool, which is normal.
fn unreadable(area: Area, member: &Member) -> Option<Misfit> {
    if member.tag("role") != "consul" {
        return (area == Area::Wan).then_some(Misfit::NotAServer);
    }
    let is_number = |name: &str| member.tag(name).parse::<i64>().is_ok();
    let has = |name: &str| member.tags.contains_key(name);
    let features = member.tags.keys().map(String::as_str).filter(|name| name.starts_with("ft_"));
    let required = ["vsn"].into_iter();
    let optional = ["expect", "raft_vsn", "wan_join_port"].into_iter().chain(features).filter(|name| has(name));
    let name = if member.tag("port").parse::<u16>().is_err() {
        "port"
    } else if build_version(member.tag("build")).is_none() {
        "build"
    } else {
        required.chain(optional).find(|name| !is_number(name)).unwrap_or("grpc_port")
    };
    Some(Misfit::Tag { name: name.to_owned(), value: member.tag(name).to_owned() })
}
