//! Finds out whether an instance that is bound to `0.0.0.0` is registered with an IPv6 address, on which it then has to listen too.
use std::net::{IpAddr, SocketAddr, UdpSocket};

use serde::Deserialize;

use crate::{Agent, Error, agent::Request};

#[derive(Deserialize)]
struct Member {
    #[serde(rename = "Addr")]
    address: IpAddr,
}

/// Returns true if callers reach `host` only over IPv6. An empty host is the agent's node.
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

/// The agent reports its own address only to a token with `agent:read`, which a service does not have. But the node is the member of the
/// gossip pool whose address belongs to this host.
async fn node_is_ipv6(agent: &Agent) -> Result<bool, Error> {
    let list = |route| Request::new(route, "").by_reader("list", route);
    let members: Option<Vec<Member>> = agent.send(&list("agent/members")).await?.json()?;
    if let Some(members) = members.filter(|members| !members.is_empty()) {
        return Ok(members
            .iter()
            .any(|member| member.address.is_ipv6() && UdpSocket::bind((member.address, 0)).is_ok()));
    }
    // The token may read no node. The servers' addresses need no permission, and the node gossips with the servers.
    let servers: Vec<SocketAddr> = agent.send(&list("status/peers").stale()).await?.json()?;
    Ok(are_all_ipv6(&servers))
}

fn are_all_ipv6(addresses: &[SocketAddr]) -> bool {
    !addresses.is_empty() && addresses.iter().all(SocketAddr::is_ipv6)
}
