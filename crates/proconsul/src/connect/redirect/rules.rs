//! The rules of a transparent proxy as a script for nft.
//!
//! [`Rules`] holds only numbers and addresses, so no text of a flag or of a registration can become part of the script.
use std::{
    fmt,
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
};

/// Family and name of the only table that is touched. The family `inet` covers IPv4 and IPv6.
const TABLE: &str = "inet proconsul";

/// Priority of destination NAT. Old versions of nft know its name, `dstnat`, only in the hook `prerouting`.
const NAT_PRIORITY: i32 = -100;

/// What is redirected, and where to.
pub(super) struct Rules {
    pub(super) inbound_port: u16,
    pub(super) outbound_port: u16,
    pub(super) dns_ip: Option<IpAddr>,
    pub(super) dns_port: Option<u16>,
    /// The proxy's user, and the other users whose connections are left alone.
    pub(super) excluded_users: Vec<Range>,
    pub(super) excluded_inbound_ports: Vec<Range>,
    pub(super) excluded_outbound_ports: Vec<Range>,
    pub(super) excluded_networks: Vec<Network>,
}

/// Consecutive ports or user IDs, including both ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Range {
    first: u32,
    last: u32,
}

/// An IP network without host bits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Network {
    address: IpAddr,
    prefix_bits: u32,
}

impl Range {
    pub(super) fn of_port(port: u16) -> Self {
        Self { first: port.into(), last: port.into() }
    }

    pub(super) fn ports(text: &str) -> Result<Self, &'static str> {
        Self::parse(text, u16::MAX.into()).ok_or("write a port or FIRST:LAST, with numbers up to 65535")
    }

    /// Parses user IDs. The highest number stands for "no user" in Linux.
    pub(super) fn users(text: &str) -> Option<Self> {
        Self::parse(text, u32::MAX - 1)
    }

    /// Parses `N`, `FIRST:LAST` or `FIRST-LAST`.
    fn parse(text: &str, highest: u32) -> Option<Self> {
        let (first, last) = text.split_once([':', '-']).unwrap_or((text, text));
        let range = Self { first: first.parse().ok()?, last: last.parse().ok()? };
        (range.first <= range.last && range.last <= highest).then_some(range)
    }
}

impl Network {
    /// Parses `IP` or `IP/BITS`.
    pub(super) fn parse(text: &str) -> Result<Self, &'static str> {
        const ADVICE: &str = "write an IP address or a network, such as 10.0.0.0/8 or fd00::/8";
        let (address, bits) = text.split_once('/').map_or((text, None), |(address, bits)| (address, Some(bits)));
        let address: IpAddr = address.parse().map_err(|_| ADVICE)?;
        let width = if address.is_ipv4() { Ipv4Addr::BITS } else { Ipv6Addr::BITS };
        let prefix_bits = bits.map_or(Ok(width), str::parse).map_err(|_| ADVICE)?;
        let host_bits = width.checked_sub(prefix_bits).ok_or(ADVICE)?;
        let address = match address {
            IpAddr::V4(ip) => Ipv4Addr::from(ip.to_bits() & u32::MAX.checked_shl(host_bits).unwrap_or(0)).into(),
            IpAddr::V6(ip) => Ipv6Addr::from(ip.to_bits() & u128::MAX.checked_shl(host_bits).unwrap_or(0)).into(),
        };
        Ok(Self { address, prefix_bits })
    }
}

impl Rules {
    /// With a port, only queries for the DNS address are changed. Without one, all queries in that address's family are.
    fn dns_rule(&self) -> Option<String> {
        const QUERIES: &str = "meta l4proto { tcp, udp } th dport 53";
        let ip = self.dns_ip.or(self.dns_port.map(|_| Ipv4Addr::LOCALHOST.into()))?;
        let (family, host) = (family(ip), literal(ip));
        Some(match self.dns_port {
            Some(port) if ip.is_ipv4() => format!("ip daddr {host} {QUERIES} dnat ip to {host}:{port}"),
            Some(port) => format!("ip6 daddr {host} {QUERIES} dnat ip6 to [{host}]:{port}"),
            None => format!("meta nfproto ipv{} {QUERIES} dnat {family} to {host}", if ip.is_ipv4() { 4 } else { 6 }),
        })
    }

    fn outbound(&self) -> Vec<String> {
        let mut rules = Vec::from_iter(self.dns_rule());
        rules.extend(self.excluded_users.iter().map(|users| format!("meta skuid {users} return")));
        rules.extend(["ip daddr 127.0.0.1 return", "ip6 daddr ::1 return"].map(str::to_owned));
        for Network { address, prefix_bits } in &self.excluded_networks {
            rules.push(format!("{} daddr {}/{prefix_bits} return", family(*address), literal(*address)));
        }
        rules.extend(redirect(&self.excluded_outbound_ports, self.outbound_port));
        rules
    }
}

/// The script. nft applies it as one transaction, so no packet meets a host without rules while an earlier table is replaced.
impl fmt::Display for Rules {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // `delete` fails for a table that does not exist, and `add` accepts one that does.
        writeln!(f, "add table {TABLE}\ndelete table {TABLE}\ntable {TABLE} {{")?;
        let inbound = redirect(&self.excluded_inbound_ports, self.inbound_port);
        for (name, hook, rules) in [("inbound", "prerouting", inbound), ("outbound", "output", self.outbound())] {
            writeln!(f, "  chain {name} {{\n    type nat hook {hook} priority {NAT_PRIORITY}; policy accept;")?;
            rules.iter().try_for_each(|rule| writeln!(f, "    {rule}"))?;
            writeln!(f, "  }}")?;
        }
        writeln!(f, "}}")
    }
}

impl fmt::Display for Range {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.first == self.last { write!(f, "{}", self.first) } else { write!(f, "{}-{}", self.first, self.last) }
    }
}

fn redirect(excluded_ports: &[Range], port: u16) -> Vec<String> {
    let exclusions = excluded_ports.iter().map(|ports| format!("tcp dport {ports} return"));
    exclusions.chain([format!("meta l4proto tcp redirect to :{port}")]).collect()
}

fn family(ip: IpAddr) -> &'static str {
    if ip.is_ipv4() { "ip" } else { "ip6" }
}

/// Writes an address for nft, whose old versions do not read an IPv6 address that ends in a dotted IPv4 address.
fn literal(ip: IpAddr) -> String {
    match ip {
        IpAddr::V6(ip) if ip.to_ipv4_mapped().is_some() => ip.segments().map(|part| format!("{part:x}")).join(":"),
        _ => ip.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn plain() -> Rules {
        Rules {
            inbound_port: 20000,
            outbound_port: 15001,
            dns_ip: None,
            dns_port: None,
            excluded_users: Vec::new(),
            excluded_inbound_ports: Vec::new(),
            excluded_outbound_ports: Vec::new(),
            excluded_networks: Vec::new(),
        }
    }

    #[test]
    fn a_network_loses_its_host_bits() {
        for (text, expected) in [
            ("10.1.2.3", "ip daddr 10.1.2.3/32"),
            ("10.1.2.3/8", "ip daddr 10.0.0.0/8"),
            ("10.1.2.3/0", "ip daddr 0.0.0.0/0"),
            ("fd00::1/8", "ip6 daddr fd00::/8"),
            ("::1/0", "ip6 daddr ::/0"),
            ("::ffff:1.2.3.4", "ip6 daddr 0:0:0:0:0:ffff:102:304/128"),
        ] {
            let script = Rules { excluded_networks: vec![Network::parse(text).unwrap()], ..plain() }.to_string();
            assert!(script.contains(&format!("    {expected} return\n")), "{text}: {script}");
        }
        for text in ["", "10.0.0.0/33", "::/129", "10.0.0.0/", "example.com", "fe80::1%lo", "10.0.0.0/8 accept"] {
            assert!(Network::parse(text).is_err(), "{text}");
        }
    }

    #[test]
    fn a_range_is_ordered_and_within_its_limit() {
        assert_eq!(Range::ports("80:90").unwrap().to_string(), "80-90");
        assert_eq!(Range::users("70000").unwrap().to_string(), "70000");
        for text in ["", "65536", "90:80", "80:", "-1", "ssh", "80,90", "1:2:3"] {
            assert!(Range::ports(text).is_err(), "{text}");
        }
    }

    #[test]
    fn the_dns_rule_follows_the_address_and_the_port() {
        for (ip, dns_port, start, end) in [
            (None, Some(8600), "ip daddr 127.0.0.1 ", "dnat ip to 127.0.0.1:8600"),
            (Some("10.0.0.2"), None, "meta nfproto ipv4 ", "dnat ip to 10.0.0.2"),
            (Some("fd00::2"), None, "meta nfproto ipv6 ", "dnat ip6 to fd00::2"),
            (Some("fd00::2"), Some(8600), "ip6 daddr fd00::2 ", "dnat ip6 to [fd00::2]:8600"),
        ] {
            let rule = Rules { dns_ip: ip.map(|ip| ip.parse().unwrap()), dns_port, ..plain() }.dns_rule().unwrap();
            assert!(rule.starts_with(start) && rule.ends_with(end), "{rule}");
        }
        assert_eq!(plain().dns_rule(), None);
    }

    proptest! {
        #[test]
        fn a_value_adds_one_rule_of_four_words_at_most(text in "[0-9]{1,3}(\\.[0-9]{1,2}){0,3}[-0-9a-f:/;{} \n]{0,3}") {
            let ports = Vec::from_iter(Range::ports(&text));
            let networks = Vec::from_iter(Network::parse(&text));
            let added = ports.len() + networks.len();
            let script = Rules { excluded_inbound_ports: ports, excluded_networks: networks, ..plain() }.to_string();
            let words = |script: &str| script.split([' ', '\n', ';']).filter(|word| !word.is_empty()).count();
            prop_assert_eq!(words(&script), words(&plain().to_string()) + 4 * added);
        }
    }
}
