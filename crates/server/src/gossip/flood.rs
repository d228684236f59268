//! Joins the servers of the LAN pool to the WAN pool, like Consul's flood join. So a server that joins the LAN pool is soon a member of
//! both pools.
use std::{collections::BTreeSet, time::Duration};

use proconsul_gossip::{
    Pool, Status,
    consul::{ServerMeta, wan_name},
    internal::PoolInternals,
};
use tokio::time::{MissedTickBehavior, interval};

/// Interval at which the pools are compared.
const FLOOD_INTERVAL: Duration = Duration::from_secs(60);
/// Interval at which a new server is looked for.
const NEW_SERVER_INTERVAL: Duration = Duration::from_secs(2);

/// Joins servers that `wan` lacks, until the future is dropped.
pub(super) async fn run(lan: Pool, wan: Pool, datacenter: String) {
    let mut ticks = interval(NEW_SERVER_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    // Servers that were tried lately.
    let mut tried = BTreeSet::new();
    let mut round: u64 = 0;
    loop {
        ticks.tick().await;
        round += 1;
        if round.is_multiple_of(FLOOD_INTERVAL.as_secs() / NEW_SERVER_INTERVAL.as_secs()) {
            tried.clear();
        }
        for address in missing(&lan, &wan, &datacenter) {
            if !tried.insert(address.clone()) {
                continue;
            }
            match wan.join(std::slice::from_ref(&address), true).await {
                Ok(_) => tracing::debug!(address, "a server of this datacenter joined the WAN pool"),
                Err(error) => tracing::debug!(address, %error, "a server of this datacenter was not reached"),
            }
        }
    }
}

/// Addresses of the servers that are in `lan` and not in `wan`.
fn missing(lan: &Pool, wan: &Pool, datacenter: &str) -> Vec<String> {
    let known = wan.servers();
    lan.servers()
        .iter()
        .filter(|member| member.status == Status::Alive)
        .map(|member| (wan_name(&member.name, datacenter), member))
        .filter(|(name, _)| !known.iter().any(|server| *server.name == **name))
        .filter_map(|(name, member)| Some((name, ServerMeta::of(member)?)))
        .filter(|(_, server)| server.wan_join_port != 0)
        .map(|(name, server)| format!("{name}/{}", std::net::SocketAddr::new(server.ip(), server.wan_join_port)))
        .collect()
}
