//! Addresses and default route of a machine, from the operating system.
use std::{fs, io, net::IpAddr, sync::Arc};

use nix::{
    ifaddrs::getifaddrs,
    net::if_::InterfaceFlags,
    sys::socket::{AddressFamily, SockaddrLike, SockaddrStorage},
};

use crate::sockaddr::{Flags, InterfaceAddress, Network};

/// Most addresses that are read from a machine. Further ones are ignored.
pub const ADDRESSES_MAX: usize = 4096;

/// Linux's table of IPv4 routes.
const ROUTES: &str = "/proc/net/route";

/// The addresses of a machine, and its default interface.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Machine {
    /// By interface, in the operating system's order.
    pub addresses: Vec<InterfaceAddress>,
    /// The interface of the IPv4 default route.
    pub default_interface: Option<String>,
}

impl Machine {
    /// Asks the operating system.
    ///
    /// # Errors
    /// An error of the operating system.
    pub fn read() -> io::Result<Self> {
        // Interfaces in their order, each with its addresses: IPv4 before IPv6.
        let mut names: Vec<String> = Vec::new();
        let mut addresses = Vec::new();
        for one in getifaddrs()? {
            // For an address with a label, the operating system reports the label as the name: eth0:1.
            let interface = one.interface_name.split(':').next().unwrap_or_default();
            let at = names.iter().position(|name| name == interface).unwrap_or_else(|| {
                names.push(interface.to_owned());
                names.len() - 1
            });
            let Some(ip) = one.address.as_ref().and_then(ip_of) else { continue };
            let prefix = one.netmask.as_ref().and_then(ip_of).map_or(u8::MAX, prefix);
            let network = Network::new(ip, prefix);
            addresses.push((at, InterfaceAddress { name: Arc::from(interface), flags: flags(one.flags), network }));
            if addresses.len() == ADDRESSES_MAX {
                break;
            }
        }
        addresses.sort_by_key(|(at, _)| *at);
        // Other systems have no such file, and a machine may have no such route.
        let routes = fs::read_to_string(ROUTES).unwrap_or_default();
        Ok(Self {
            addresses: addresses.into_iter().map(|(_, address)| address).collect(),
            default_interface: default_interface(&routes).map(str::to_owned),
        })
    }
}

fn ip_of(address: &SockaddrStorage) -> Option<IpAddr> {
    match address.family()? {
        AddressFamily::Inet => address.as_sockaddr_in().map(|address| address.ip().into()),
        AddressFamily::Inet6 => address.as_sockaddr_in6().map(|address| address.ip().into()),
        _ => None,
    }
}

fn prefix(mask: IpAddr) -> u8 {
    let ones = match mask {
        IpAddr::V4(mask) => mask.to_bits().leading_ones(),
        IpAddr::V6(mask) => mask.to_bits().leading_ones(),
    };
    u8::try_from(ones).unwrap_or(u8::MAX)
}

fn flags(of: InterfaceFlags) -> Flags {
    [
        (InterfaceFlags::IFF_UP, Flags::UP),
        (InterfaceFlags::IFF_BROADCAST, Flags::BROADCAST),
        (InterfaceFlags::IFF_LOOPBACK, Flags::LOOPBACK),
        (InterfaceFlags::IFF_POINTOPOINT, Flags::POINT_TO_POINT),
        (InterfaceFlags::IFF_MULTICAST, Flags::MULTICAST),
        (InterfaceFlags::IFF_RUNNING, Flags::RUNNING),
    ]
    .into_iter()
    .filter(|(flag, _)| of.contains(*flag))
    .fold(Flags::default(), |all, (_, flag)| all.and(flag))
}

/// Finds the interface of the first default route over a gateway in Linux's table. A line of the table has the name, destination,
/// gateway, flags, three counts and the mask, with numbers in hexadecimal.
fn default_interface(routes: &str) -> Option<&str> {
    let is_zero = |field: &str| field.bytes().all(|digit| digit == b'0');
    routes.lines().skip(1).find_map(|line| {
        let fields: Vec<&str> = line.split_ascii_whitespace().collect();
        let [name, destination, gateway, _, _, _, _, mask, ..] = fields[..] else { return None };
        (is_zero(destination) && is_zero(mask) && !is_zero(gateway)).then_some(name)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_route_is_the_one_over_a_gateway() {
        let routes = "Iface\tDestination\tGateway \tFlags\tRefCnt\tUse\tMetric\tMask\t\tMTU\tWindow\tIRTT\n\
                      tun0\t00000000\t00000000\t0001\t0\t0\t0\t00000000\t0\t0\t0\n\
                      eth1\t00000000\t010200C0\t0003\t0\t0\t100\t00000000\t0\t0\t0\n\
                      eth0\t00000000\t010200C0\t0003\t0\t0\t200\t00000000\t0\t0\t0\n";
        assert_eq!(default_interface(routes), Some("eth1"));
        assert_eq!(default_interface(""), None);
    }

    #[test]
    fn a_machine_has_its_loopback() {
        let machine = Machine::read().expect("the system answers");
        let mut loopback = machine.addresses.iter().filter(|one| one.flags.has(Flags::LOOPBACK.and(Flags::UP)));
        assert!(loopback.any(|one| one.network.to_string() == "127.0.0.1/8"), "{machine:?}");
    }
}
