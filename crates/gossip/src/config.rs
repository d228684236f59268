//! Configuration of memberlist.
use std::{net::IpAddr, time::Duration};

use crate::{interner::Interner, keyring::Keyring};

/// Memberlist's timing and limits. Members with different settings can share a pool.
#[derive(Clone, Debug)]
pub struct Config {
    /// Time between two probes, or zero to disable probes. A member with a bad health score probes more slowly.
    pub probe_interval: Duration,
    /// Timeout of a direct probe. After it, other members are asked to probe the target.
    pub probe_timeout: Duration,
    /// Number of members that are asked to probe a member that missed a direct probe.
    pub indirect_probes: usize,
    /// Also probe over TCP when a UDP probe gets no response.
    pub tcp_probes: bool,
    /// Only members whose name has this suffix are probed over TCP. With an empty suffix, all are.
    pub tcp_probes_ending: String,
    /// Time between two rounds of gossip; zero: no gossip.
    pub gossip_interval: Duration,
    /// Number of random members to which each round of gossip is sent.
    pub gossip_nodes: usize,
    /// Time for which a failed member still gets gossip, so that it can learn that it was declared dead, and refute
    /// that.
    pub gossip_to_the_dead: Duration,
    /// Time between two push/pull exchanges of the whole state, or zero to disable them. It grows in pools of more than
    /// 32 members.
    pub push_pull_interval: Duration,
    /// Each message is gossiped this many times, multiplied by the number of decimal digits in the pool's size.
    pub retransmit_mult: u32,
    /// A suspected member is declared dead after at least this many probe intervals. The time grows logarithmically in
    /// pools of more than ten members.
    pub suspicion_mult: u32,
    /// Factor by which the suspicion timeout is longer while no other member confirms the suspicion.
    pub suspicion_max_timeout_mult: u32,
    /// Largest factor by which a bad health score slows this member's probes.
    pub awareness_max: u32,
    /// The timeout for one exchange with another member over a TCP stream.
    pub stream_timeout: Duration,
    /// Time after which a failed member's name may come back from another address; zero: never.
    pub dead_node_reclaim: Duration,
    /// Size in bytes up to which a UDP packet is filled with gossip.
    pub packet_bytes_max: usize,
    /// The maximum number of members in the pool. Further members are refused.
    pub members_max: usize,
    /// The networks from which member addresses are accepted, each as an address and a prefix length. An empty list allows all addresses.
    pub allowed: Vec<(IpAddr, u8)>,
    /// Shares the records of members with other memberlists in this process, to save memory in simulations.
    pub interner: Option<Interner>,
    /// Encryption keys. With an empty keyring, gossip is not encrypted.
    pub keyring: Keyring,
    /// If true and the keyring has keys, incoming gossip that is not encrypted is refused.
    pub verify_incoming: bool,
    /// If true and the keyring has keys, outgoing gossip is encrypted.
    pub verify_outgoing: bool,
}

impl Config {
    /// Returns the defaults for a LAN pool, whose members are in one datacenter.
    pub fn lan() -> Self {
        Self {
            probe_interval: Duration::from_secs(1),
            probe_timeout: Duration::from_millis(500),
            indirect_probes: 3,
            tcp_probes: true,
            tcp_probes_ending: String::new(),
            gossip_interval: Duration::from_millis(200),
            gossip_nodes: 3,
            gossip_to_the_dead: Duration::from_secs(30),
            push_pull_interval: Duration::from_secs(30),
            retransmit_mult: 4,
            suspicion_mult: 4,
            suspicion_max_timeout_mult: 6,
            awareness_max: 8,
            stream_timeout: Duration::from_secs(10),
            dead_node_reclaim: Duration::from_secs(30),
            packet_bytes_max: 1400,
            members_max: 65_536,
            allowed: Vec::new(),
            interner: None,
            keyring: Keyring::default(),
            verify_incoming: true,
            verify_outgoing: true,
        }
    }

    /// Returns the defaults for a WAN pool, whose members are in different datacenters.
    pub fn wan() -> Self {
        Self {
            probe_interval: Duration::from_secs(5),
            probe_timeout: Duration::from_secs(3),
            gossip_interval: Duration::from_millis(500),
            gossip_nodes: 4,
            gossip_to_the_dead: Duration::from_secs(60),
            push_pull_interval: Duration::from_secs(60),
            suspicion_mult: 6,
            stream_timeout: Duration::from_secs(30),
            ..Self::lan()
        }
    }

    /// Returns whether a member may have this address.
    pub(crate) fn allows(&self, address: IpAddr) -> bool {
        let address = address.to_canonical();
        self.allowed.is_empty() || self.allowed.iter().any(|(network, bits)| contains(*network, *bits, address))
    }
}

fn contains(network: IpAddr, prefix_bits: u8, address: IpAddr) -> bool {
    let same = |network: u128, address: u128, width: u32| {
        let rest = width.saturating_sub(prefix_bits.into());
        rest >= 128 || network >> rest == address >> rest
    };
    match (network, address) {
        (IpAddr::V4(network), IpAddr::V4(address)) => same(u32::from(network).into(), u32::from(address).into(), 32),
        (IpAddr::V6(network), IpAddr::V6(address)) => same(network.into(), address.into(), 128),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_must_be_in_an_allowed_network() {
        let network = |text: &str, bits| (text.parse().unwrap(), bits);
        let allowed = vec![network("10.1.0.0", 16), network("192.0.2.7", 32), network("fd00::", 8)];
        let config = Config { allowed, ..Config::lan() };
        for (address, allowed) in [
            ("10.1.255.1", true),
            ("10.2.0.1", false),
            ("192.0.2.7", true),
            ("192.0.2.6", false),
            ("::ffff:10.1.0.1", true),
            ("fdff::1", true),
            ("fe80::1", false),
        ] {
            assert_eq!(config.allows(address.parse().unwrap()), allowed, "{address}");
        }
        assert!(Config::lan().allows("203.0.113.1".parse().unwrap()));
        let all = Config { allowed: vec![network("0.0.0.0", 0), network("::", 0)], ..Config::lan() };
        assert!(all.allows("10.0.0.1".parse().unwrap()) && all.allows("::1".parse().unwrap()));
    }
}
