//! An address of an interface, and its attributes.
use std::{fmt, net::IpAddr, sync::Arc};

use crate::sockaddr::{Network, TemplateError};

/// Flags of an interface, from the operating system.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Flags(u8);

impl Flags {
    /// The interface is enabled.
    pub const UP: Self = Self(1);
    /// The interface supports broadcast.
    pub const BROADCAST: Self = Self(2);
    /// The interface is a loopback.
    pub const LOOPBACK: Self = Self(4);
    /// The interface is a point-to-point link.
    pub const POINT_TO_POINT: Self = Self(8);
    /// The interface supports multicast.
    pub const MULTICAST: Self = Self(16);
    /// The interface is operational: it can carry packets.
    pub const RUNNING: Self = Self(32);

    /// Every flag, with Go's name.
    const NAMED: [(Self, &str); 6] = [
        (Self::UP, "up"),
        (Self::BROADCAST, "broadcast"),
        (Self::LOOPBACK, "loopback"),
        (Self::POINT_TO_POINT, "pointtopoint"),
        (Self::MULTICAST, "multicast"),
        (Self::RUNNING, "running"),
    ];

    /// Returns true if all flags of `other` are set.
    pub const fn has(self, other: Self) -> bool {
        self.0 & other.0 == other.0
    }

    /// Union of both sets of flags.
    #[must_use]
    pub const fn and(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }
}

impl fmt::Display for Flags {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names: Vec<&str> = Self::NAMED.iter().filter(|(flag, _)| self.has(*flag)).map(|(_, name)| *name).collect();
        f.write_str(if names.is_empty() { "0".to_owned() } else { names.join("|") }.as_str())
    }
}

/// An address of this machine and the interface that it belongs to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InterfaceAddress {
    /// Name of the interface.
    pub name: Arc<str>,
    /// Of the interface.
    pub flags: Flags,
    /// The address, with the length of its network's prefix.
    pub network: Network,
}

impl InterfaceAddress {
    /// The address alone.
    pub fn ip(&self) -> IpAddr {
        self.network.ip()
    }

    /// Value of an attribute. `name` is in lower case.
    pub(crate) fn attribute(&self, name: &str) -> Result<String, TemplateError> {
        let network = self.network;
        let text = match name {
            "name" => self.name.to_string(),
            "flags" => self.flags.to_string(),
            "address" | "host" => network.ip().to_string(),
            "string" => network.to_string(),
            "type" => if network.is_ipv4() { "IPv4" } else { "IPv6" }.to_owned(),
            "port" => "0".to_owned(),
            "network" => network.at(network.first()).to_string(),
            "netmask" => network.at(network.mask()).to_string(),
            "mask_bits" => network.prefix().to_string(),
            "first_usable" => network.at(network.first_usable()).to_string(),
            "last_usable" => network.at(network.last_usable()).to_string(),
            "size" => match network.width() - network.prefix() {
                128 => "340282366920938463463374607431768211456".to_owned(), // 2^128 has no integer type
                bits => (1_u128 << bits).to_string(),
            },
            "hex" if network.is_ipv4() => format!("{:08x}", network.value()),
            "hex" => format!("{:032x}", network.value()),
            "binary" if network.is_ipv4() => format!("{:032b}", network.value()),
            "binary" => format!("{:0128b}", network.value()),
            "octets" => octets(network.ip()),
            "broadcast" if network.is_ipv4() => network.at(network.last()).to_string(),
            "uint32" if network.is_ipv4() => network.value().to_string(),
            "uint128" if !network.is_ipv4() => network.value().to_string(),
            _ => return Err(TemplateError::failed(format!("an {} address has no attribute {name:?}", kind(network)))),
        };
        Ok(text)
    }
}

fn kind(network: Network) -> &'static str {
    if network.is_ipv4() { "IPv4" } else { "IPv6" }
}

fn octets(ip: IpAddr) -> String {
    let join = |octets: &[u8]| octets.iter().map(u8::to_string).collect::<Vec<_>>().join(" ");
    match ip {
        IpAddr::V4(ip) => join(&ip.octets()),
        IpAddr::V6(ip) => join(&ip.octets()),
    }
}
