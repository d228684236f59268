//! Facts about the servers, for people.
use std::{net::SocketAddr, sync::Arc, time::Duration, time::Instant};

use super::Directory;
use crate::{
    Area,
    directory::{Listed, ServerList},
};

/// The state of a server, as its client knows it. A client with a plain list of servers has one area and one datacenter.
#[derive(Clone, Debug, PartialEq)]
pub struct ServerView {
    /// The gossip pool in which Consul has found the server.
    pub area: Area,
    /// Datacenter; empty for a member that is not called.
    pub datacenter: Arc<str>,
    /// Name in its area.
    pub name: Arc<str>,
    /// Address of the server port; `None` for a member that is not called.
    pub address: Option<SocketAddr>,
    /// Position in the server list of its datacenter. In Consul, calls that only the leader can answer go to position 0.
    pub position: usize,
    /// Smoothed latency; zero: not measured.
    pub latency: Duration,
    /// Calls in flight, except blocking queries.
    pub in_flight: u32,
    /// Failures since the last answer.
    pub failures: u32,
    /// The server is avoided until a trial call succeeds. Always true for a member that is not called.
    pub is_left_out: bool,
    /// Something that is wrong with it.
    pub remark: Option<String>,
}

impl Directory {
    /// Returns every server by datacenter, area and position, and then the members that are not called.
    pub fn view(&self, now: Instant) -> Vec<ServerView> {
        let lists =
            self.datacenters.iter().flat_map(|(datacenter, lists)| lists.iter().map(move |it| (datacenter, it)));
        let servers = lists.flat_map(|(datacenter, list)| {
            list.servers.iter().take(super::SERVERS_MAX).enumerate().map(move |(position, listed)| ServerView {
                area: list.area,
                datacenter: Arc::clone(datacenter),
                name: listed.server.name.as_str().into(),
                address: Some(listed.server.address),
                position,
                latency: listed.health.latency(now),
                in_flight: listed.health.in_flight,
                failures: listed.health.failures,
                is_left_out: self.has_breaker && (listed.is_replaced || listed.health.is_left_out()),
                remark: remark(list, listed),
            })
        });
        let misfits = self.misfits.iter().map(|((area, name), misfit)| ServerView {
            area: *area,
            datacenter: "".into(),
            name: Arc::clone(name),
            address: None,
            position: 0,
            latency: Duration::ZERO,
            in_flight: 0,
            failures: 0,
            is_left_out: true,
            remark: Some(misfit.to_string()),
        });
        servers.chain(misfits).collect()
    }
}

fn remark(list: &ServerList, listed: &Listed) -> Option<String> {
    let others = || list.servers.iter().filter(|other| other.id != listed.id);
    let same_address = others().find(|other| other.server.address == listed.server.address);
    let same_id = others().find(|other| !other.server.id.is_empty() && other.server.id == listed.server.id);
    let mut remarks = Vec::new();
    if listed.has_failed {
        remarks.push("gossip reports that it failed".to_owned());
    }
    if listed.is_behind && listed.health.failures == 0 {
        remarks.push("it has no leader, and another server has one".to_owned());
    }
    if listed.errors.repels(list.calls, false) {
        remarks.push("it gives errors that other servers do not give".to_owned());
    }
    if listed.is_not_serving {
        remarks.push("it reports that it is not serving".to_owned());
    }
    remarks.extend(listed.services_not_serving.iter().map(|name| format!("it reports that {name:?} is not serving")));
    if let Some(other) = same_address {
        remarks.push(format!("{} has the same address", other.server.name));
    }
    if let Some(other) = same_id {
        remarks.push(format!("{} has the same node id", other.server.name));
    }
    (!remarks.is_empty()).then(|| remarks.join("; "))
}
