//! Addresses that a server advertises; they may differ from those that it listens on.
use std::{
    collections::BTreeMap,
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
};

/// Addresses at which others reach a server. Names follow Consul's configuration. `None`: derived from the address above it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Advertise {
    /// `advertise_addr`; `None`: the address that the server port listens on.
    pub lan: Option<IpAddr>,
    /// `advertise_addr_ipv4`.
    pub lan_ipv4: Option<Ipv4Addr>,
    /// `advertise_addr_ipv6`.
    pub lan_ipv6: Option<Ipv6Addr>,
    /// `advertise_addr_wan`: for other datacenters.
    pub wan: Option<IpAddr>,
    /// `advertise_addr_wan_ipv4`.
    pub wan_ipv4: Option<Ipv4Addr>,
    /// `advertise_addr_wan_ipv6`.
    pub wan_ipv6: Option<Ipv6Addr>,
    /// `tagged_addresses`: further addresses of the node, each under a name.
    pub tagged: BTreeMap<String, String>,
}

impl Advertise {
    /// The address in this datacenter, of a server that listens at `bound`.
    pub(crate) fn lan(&self, bound: IpAddr) -> IpAddr {
        self.lan.unwrap_or(bound)
    }

    /// All of the node's addresses by their names.
    pub(crate) fn tagged_addresses(&self, bound: IpAddr) -> BTreeMap<String, String> {
        let lan = self.lan(bound);
        let wan = self.wan.unwrap_or(lan);
        let v4 = |own: Option<Ipv4Addr>, or: IpAddr| own.map(IpAddr::V4).or(Some(or).filter(IpAddr::is_ipv4));
        let v6 = |own: Option<Ipv6Addr>, or: IpAddr| own.map(IpAddr::V6).or(Some(or).filter(IpAddr::is_ipv6));
        let known = [
            ("lan", Some(lan)),
            ("lan_ipv4", v4(self.lan_ipv4, lan)),
            ("lan_ipv6", v6(self.lan_ipv6, lan)),
            ("wan", Some(wan)),
            ("wan_ipv4", v4(self.wan_ipv4, wan)),
            ("wan_ipv6", v6(self.wan_ipv6, wan)),
        ];
        let mut all = self.tagged.clone();
        all.extend(known.into_iter().filter_map(|(name, ip)| Some((name.to_owned(), ip?.to_string()))));
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn told(advertise: &Advertise) -> String {
        let all = advertise.tagged_addresses(IpAddr::V4(Ipv4Addr::LOCALHOST));
        all.iter().map(|(name, address)| format!("{name}={address}")).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn an_address_that_is_not_said_is_had_from_the_one_above() {
        let [lan, wan] = ["10.0.0.1", "fd00::1"].map(|text| Some(text.parse().expect("an address")));
        assert_eq!(told(&Advertise::default()), "lan=127.0.0.1 lan_ipv4=127.0.0.1 wan=127.0.0.1 wan_ipv4=127.0.0.1");
        let mut advertise = Advertise { lan, ..Advertise::default() };
        assert_eq!(told(&advertise), "lan=10.0.0.1 lan_ipv4=10.0.0.1 wan=10.0.0.1 wan_ipv4=10.0.0.1");
        advertise.wan = wan;
        assert_eq!(told(&advertise), "lan=10.0.0.1 lan_ipv4=10.0.0.1 wan=fd00::1 wan_ipv6=fd00::1");
        advertise.wan_ipv4 = Some(Ipv4Addr::new(192, 0, 2, 1));
        advertise.tagged = [("lan", "x"), ("vpn", "y")].map(|(name, value)| (name.to_owned(), value.to_owned())).into();
        assert_eq!(
            told(&advertise),
            "lan=10.0.0.1 lan_ipv4=10.0.0.1 vpn=y wan=fd00::1 wan_ipv4=192.0.2.1 wan_ipv6=fd00::1"
        );
    }
}
