//! A snapshot of the servers' state, for display and debugging.
use std::{net::SocketAddr, sync::Arc, time::Duration, time::Instant};

use super::{Area, Directory, ListedServer, ServerList, faults::SelectionMode};

/// The state of a server, as its client knows it. If the client has a plain list of servers and no gossip, `area` and `datacenter` are the
/// same for all its servers.
#[derive(Clone, Debug, PartialEq)]
pub struct ServerView {
    /// The gossip pool in which Consul has found the server.
    pub area: Area,
    /// The server's datacenter. It is empty for a gossip member that was rejected as a server.
    pub datacenter: Arc<str>,
    /// The server's name in its gossip pool.
    pub name: Arc<str>,
    /// The address of the server's RPC port. It is `None` for a gossip member that was rejected as a server.
    pub address: Option<SocketAddr>,
    /// Position in the server list of its datacenter. In Consul, calls that only the leader can answer go to position 0.
    pub position: usize,
    /// The smoothed latency, or zero if none has been measured.
    pub latency: Duration,
    /// Calls in flight, except blocking queries.
    pub in_flight: u32,
    /// Number of failures since the server's last response.
    pub failures: u32,
    /// True if the server's circuit breaker is open, so that calls avoid it until a probe succeeds. Also true for a gossip member that was
    /// rejected as a server.
    pub is_left_out: bool,
    /// Why the server gets no calls or few, and since when, such as `it reports that it is not serving (for 12 s)`.
    pub remark: Option<String>,
}

impl Directory {
    /// Returns the state of the servers, ordered by datacenter, gossip pool and position, followed by the gossip members that were rejected
    /// as servers.
    ///
    /// Of a very long list, only the servers over which this client balances its calls are included.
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
                latency: listed.load.latency(now).unwrap_or_default(),
                in_flight: listed.load.in_flight,
                failures: listed.health.failures,
                is_left_out: self.has_breaker && (listed.is_replaced || listed.health.is_left_out()),
                remark: self.remark(list, listed, now),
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

    fn remark(&self, list: &ServerList, listed: &ListedServer, now: Instant) -> Option<String> {
        let ListedServer { health, faults, .. } = listed;
        let mut remarks = Vec::new();
        let mut remark_since = |text: &str, since: Instant| {
            remarks.push(format!("{text} (for {} s)", now.saturating_duration_since(since).as_secs()));
        };
        match health.left_out_since().filter(|_| !listed.has_failed) {
            Some(since) if listed.is_merely_suspected() => {
                remark_since("it is suspected, because a ping or a new connection is overdue", since);
            }
            Some(since) if self.has_breaker && health.refuses() => {
                remark_since("its connections are refused, or fail their handshake", since)
            }
            Some(since) if self.has_breaker => remark_since("its calls get no response", since),
            _ => {}
        }
        for (name, since) in &listed.not_serving {
            match name.trim_start_matches('/') {
                "" => remark_since("it reports that it is not serving", *since),
                service => remark_since(&format!("it reports that {service:?} is not serving"), *since),
            }
        }
        // Outlier detection diverts calls only if the list has another server to take them.
        let routing = if self.has_fixed_order() { SelectionMode::Fixed } else { SelectionMode::Spread };
        if let Some(outlier) = faults.outlier
            && list.servers.len() > 1
            && listed.repels(routing, list.calls, "", now)
        {
            remark_since("it has far more faults than the other servers", outlier.since);
        }
        if list.servers.len() > 1 && routing != SelectionMode::Fixed {
            // Only a call to this server clears `unavailable_since`, and none may come once the calls that stay with one server have moved
            // elsewhere. So show this remark only until the server is due to be tried again.
            if let Some(since) =
                faults.unavailable_since.filter(|_| listed.repels(SelectionMode::Sticky, list.calls, "", now))
            {
                remark_since("it is unavailable, refuses or times out, so sticky calls avoid it", since);
            }
            for missing in &faults.missing_methods {
                remark_since(&format!("it does not implement {}", missing.name), missing.since);
            }
        }

        if listed.has_failed {
            remarks.push("gossip reports that it failed".to_owned());
        }
        if listed.is_behind && health.failures == 0 {
            remarks.push("it has no leader, and another server has one".to_owned());
        }
        if listed.turn.weight == 0 {
            remarks.push("its weight is 0".to_owned());
        }
        if let Some(split) = self.splits.all.get(list.split) {
            remarks.extend((split.turn.weight == 0).then(|| "its split has the weight 0".to_owned()));
            let first = self.datacenters.get(&self.datacenter).into_iter().flatten().find(|it| it.split == list.split);
            let is_failover = first.is_some_and(|first| !std::ptr::eq(first, list));
            remarks.extend(is_failover.then(|| "it belongs to a failover target".to_owned()));
        }
        let others = || list.servers.iter().filter(|other| other.id != listed.id);
        if let Some(other) = others().find(|other| other.server.address == listed.server.address) {
            remarks.push(format!("{} has the same address", other.server.name));
        }
        if let Some(other) = others().find(|other| !other.server.id.is_empty() && other.server.id == listed.server.id) {
            remarks.push(format!("{} has the same node id", other.server.name));
        }
        (!remarks.is_empty()).then(|| remarks.join("; "))
    }
}
