//! IP networks in CIDR notation, and the address ranges that RFCs reserve.
use std::{
    fmt,
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
    str::FromStr,
};

/// An address and the length of its network's prefix: `10.1.2.3/8`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Network {
    ip: IpAddr,
    prefix: u8,
}

impl Network {
    /// An address in a network; a prefix that is longer than the address is cut to its length.
    pub fn new(ip: IpAddr, prefix: u8) -> Self {
        Self { ip, prefix: prefix.min(if ip.is_ipv4() { 32 } else { 128 }) }
    }

    /// The address.
    pub const fn ip(&self) -> IpAddr {
        self.ip
    }

    /// Length of the prefix in bits.
    pub const fn prefix(&self) -> u8 {
        self.prefix
    }

    pub(crate) const fn is_ipv4(self) -> bool {
        self.ip.is_ipv4()
    }

    /// Length of an address in bits.
    pub(crate) const fn width(self) -> u8 {
        if self.is_ipv4() { 32 } else { 128 }
    }

    /// The address as a number.
    pub(crate) fn value(self) -> u128 {
        match self.ip {
            IpAddr::V4(ip) => u128::from(ip.to_bits()),
            IpAddr::V6(ip) => ip.to_bits(),
        }
    }

    /// Converts a number to an address of this one's type. Excess high bits are dropped.
    pub(crate) fn at(self, value: u128) -> IpAddr {
        match self.ip {
            IpAddr::V4(_) => IpAddr::V4(Ipv4Addr::from_bits(u32::try_from(value & self.ones()).unwrap_or(u32::MAX))),
            IpAddr::V6(_) => IpAddr::V6(Ipv6Addr::from_bits(value)),
        }
    }

    /// Address with every bit set.
    pub(crate) const fn ones(self) -> u128 {
        if self.is_ipv4() { u32::MAX as u128 } else { u128::MAX }
    }

    /// Mask of the host bits.
    pub(crate) const fn hosts(self) -> u128 {
        match self.width() - self.prefix {
            128 => u128::MAX,
            bits => (1 << bits) - 1,
        }
    }

    /// Mask of the network bits.
    pub(crate) const fn mask(self) -> u128 {
        self.ones() & !self.hosts()
    }

    pub(crate) fn first(self) -> u128 {
        self.value() & self.mask()
    }

    pub(crate) fn last(self) -> u128 {
        self.first() | self.hosts()
    }

    /// First address for a host. In IPv4 it is the address after the network address, except in networks of one or two addresses.
    pub(crate) fn first_usable(self) -> u128 {
        self.first() + u128::from(self.is_ipv4() && self.prefix < 31)
    }

    pub(crate) fn last_usable(self) -> u128 {
        self.last() - u128::from(self.is_ipv4() && self.prefix < 31)
    }

    /// Returns true if all of `other` lies in this network. IPv4 and IPv6 networks never contain each other.
    pub fn contains(self, other: Self) -> bool {
        self.is_ipv4() == other.is_ipv4() && self.first() <= other.first() && self.last() >= other.last()
    }
}

impl fmt::Display for Network {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.prefix == self.width() { write!(f, "{}", self.ip) } else { write!(f, "{}/{}", self.ip, self.prefix) }
    }
}

/// A text that is neither an address nor a network.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("it is neither an IP address nor a network such as 10.0.0.0/8")]
pub struct NoNetwork;

impl FromStr for Network {
    type Err = NoNetwork;

    fn from_str(text: &str) -> Result<Self, NoNetwork> {
        let (ip, prefix) = text.split_once('/').map_or((text, None), |(ip, prefix)| (ip, Some(prefix)));
        let ip: IpAddr = ip.parse().map_err(|_| NoNetwork)?;
        let width = if ip.is_ipv4() { 32 } else { 128 };
        let prefix = prefix.map_or(Ok(width), |prefix| prefix.parse().map_err(|_| NoNetwork))?;
        if prefix > width { Err(NoNetwork) } else { Ok(Self { ip, prefix }) }
    }
}

/// Pseudo RFC number of go-sockaddr for addresses that routers do not forward.
pub(crate) const NOT_FORWARDED: u64 = u32::MAX as u64;

/// Networks by the number of the RFC.
const RFCS: &[(u64, &[&str])] = &[
    (919, &["255.255.255.255/32"]),
    (1112, &["224.0.0.0/4"]),
    (1122, &["0.0.0.0/8", "127.0.0.0/8"]),
    (1918, &["10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16"]),
    (2544, &["198.18.0.0/15"]),
    (2765, &["::ffff:0:0/96"]),
    (2928, &["2001::/16"]),
    (3056, &["2002::/16"]),
    (3068, &["192.88.99.0/24", "2002:c058:6301::/120"]),
    (3171, &["224.0.0.0/4"]),
    (
        3330,
        &[
            "0.0.0.0/8",
            "10.0.0.0/8",
            "127.0.0.0/8",
            "169.254.0.0/16",
            "172.16.0.0/12",
            "192.0.2.0/24",
            "192.88.99.0/24",
            "192.168.0.0/16",
            "198.18.0.0/15",
            "224.0.0.0/4",
            "240.0.0.0/4",
        ],
    ),
    (3849, &["2001:db8::/32"]),
    (3927, &["169.254.0.0/16"]),
    (4038, &["0:0:0:0:0:ffff::/96"]),
    (4193, &["fc00::/7"]),
    (4291, &["::/128", "::1/128", "::/96", "::ffff:0:0/96", "fe80::/10", "fec0::/10", "ff00::/8"]),
    (4380, &["2001::/32"]),
    (4773, &["2001::/23"]),
    (4843, &["2001:10::/28"]),
    (5180, &["2001:200::/48"]),
    (5735, &["192.0.2.0/24", "198.18.0.0/15", "198.51.100.0/24", "203.0.113.0/24"]),
    (5737, &["192.0.2.0/24", "198.51.100.0/24", "203.0.113.0/24"]),
    (6052, &["64:ff9b::/96"]),
    (6333, &["192.0.0.0/29"]),
    (6598, &["100.64.0.0/10"]),
    (6666, &["100::/64"]),
    (
        6890,
        &[
            "0.0.0.0/8",
            "10.0.0.0/8",
            "100.64.0.0/10",
            "127.0.0.0/8",
            "169.254.0.0/16",
            "172.16.0.0/12",
            "192.0.0.0/24",
            "192.0.2.0/24",
            "192.88.99.0/24",
            "192.168.0.0/16",
            "198.18.0.0/15",
            "198.51.100.0/24",
            "203.0.113.0/24",
            "240.0.0.0/4",
            "::/128",
            "::1/128",
            "64:ff9b::/96",
            "::ffff:0:0/96",
            "100::/64",
            "2001::/16",
            "2002::/16",
            "fc00::/7",
            "fe80::/10",
        ],
    ),
    (7335, &["192.0.0.0/29"]),
    (
        NOT_FORWARDED,
        &[
            "0.0.0.0/8",
            "127.0.0.0/8",
            "169.254.0.0/16",
            "192.0.0.0/24",
            "192.0.2.0/24",
            "198.51.100.0/24",
            "203.0.113.0/24",
            "240.0.0.0/4",
            "::/128",
            "::1/128",
            "::ffff:0:0/96",
            "2001:db8::/32",
            "2001:10::/28",
            "fe80::/10",
        ],
    ),
];

/// Returns true if the network lies in one of an RFC's networks; `None` for an unknown RFC.
pub(crate) fn is_in_rfc(rfc: u64, network: Network) -> Option<bool> {
    let (_, networks) = RFCS.iter().find(|(number, _)| *number == rfc)?;
    Some(networks.iter().filter_map(|text| text.parse::<Network>().ok()).any(|of| of.contains(network)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_network_of_the_table_is_one() {
        for text in RFCS.iter().flat_map(|(_, networks)| *networks) {
            let network: Network = text.parse().unwrap_or_else(|_| panic!("{text}"));
            assert_eq!(network.first(), network.value(), "{text}");
        }
    }
}
