//! Finds out whether a service instance that binds `0.0.0.0` is registered in Consul with an IPv6 address. If so, it has to listen on IPv6
//! too.
use std::net::{IpAddr, SocketAddr, UdpSocket};

use serde::Deserialize;

use crate::{Agent, Error, agent::Request};

#[derive(Deserialize)]
struct Member {
    #[serde(rename = "Addr")]
    address: IpAddr,
}

/// Returns true if callers reach `host` only over IPv6. An empty `host` stands for the address of the local Consul agent's node.
pub(crate) async fn is_ipv6(agent: &Agent, host: &str) -> bool {
    if !host.is_empty() {
        let found = tokio::net::lookup_host((host.trim_matches(['[', ']']), 0)).await;
        return found.is_ok_and(|found| are_all_ipv6(&Vec::from_iter(found)));
    }
    node_is_ipv6(agent).await.unwrap_or_else(|error| {
        tracing::warn!(%error, "the node's address is unknown, so the server listens on IPv4 alone: bind it to [::] for IPv6");
        false
    })
}

/// Returns true if the local agent's node has an IPv6 address.
///
/// The agent reports its own address only to a token with `agent:read`, which a service does not have. So this lists the gossip members,
/// and tests whether any of their IPv6 addresses can be bound on this host.
async fn node_is_ipv6(agent: &Agent) -> Result<bool, Error> {
    let list = |route| Request::new(route, "").by_reader("list", route);
    let members: Option<Vec<Member>> = agent.send(&list("agent/members")).await?.json()?;
    if let Some(members) = members.filter(|members| !members.is_empty()) {
        return Ok(members
            .iter()
            .any(|member| member.address.is_ipv6() && UdpSocket::bind((member.address, 0)).is_ok()));
    }
    // The list is empty if the ACL token may not read any node. Fall back to the addresses of Consul's servers, which need no permission.
    // The node gossips with the servers, so it has the same address family.
    let servers: Vec<SocketAddr> = agent.send(&list("status/peers").stale()).await?.json()?;
    Ok(are_all_ipv6(&servers))
}

fn are_all_ipv6(addresses: &[SocketAddr]) -> bool {
    !addresses.is_empty() && addresses.iter().all(SocketAddr::is_ipv6)
}
