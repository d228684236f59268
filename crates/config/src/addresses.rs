//! Keys that hold addresses. A later file may override them, so templates are expanded once all files and flags are read, as in Consul.
//!
//! Source: Consul 1.21.4, `expandAddrs` and its callers in `agent/config/builder.go`; `ipaddr/detect.go`.
mod pools; // addresses of the gossip pools

use std::{
    collections::BTreeMap,
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
    path::PathBuf,
};

use proconsul_discover::sockaddr::{Flags, Machine, Network, expand};
use proconsul_server::{Advertise, Config, ListenAt, PortAt};

use super::{
    error::{Place, PlacedProblem, Warning},
    gossip::Gossip,
    ports::ClientAddresses,
    settings::{Settings, entries, text},
    tls::Placed,
    tree::{Node, Value},
};

/// Key of the servers that `auto_config` asks.
pub(super) const AUTO_CONFIG_SERVERS: &str = "auto_config.server_addresses";

/// Unexpanded values of the keys that hold addresses, by the keys' paths.
#[derive(Debug, Default)]
pub(super) struct Addresses {
    by_key: BTreeMap<&'static str, Placed<String>>,
    /// Elements of the keys that take a list.
    lists: BTreeMap<&'static str, Vec<Placed<String>>>,
    tagged: BTreeMap<String, String>,
}

/// Setter of a key whose text is expanded later.
pub(super) fn store(to: &mut Settings, key: &'static str, value: &Value) -> Result<(), String> {
    let placed = Placed { value: text(value).to_owned(), place: to.place.clone(), key: to.key.clone() };
    to.addresses.by_key.insert(key, placed);
    Ok(())
}

/// Setter of a list whose texts are expanded later. The lists of all files are combined.
pub(super) fn store_all(to: &mut Settings, key: &'static str, value: &Value) -> Result<(), String> {
    let items: &[Node] = if let Value::List(items) = value { items } else { &[] };
    let placed = |item: &Node| Placed {
        value: text(&item.value).to_owned(),
        place: Place { line: item.line, ..to.place.clone() },
        key: to.key.clone(),
    };
    to.addresses.lists.entry(key).or_default().extend(items.iter().map(placed));
    Ok(())
}

/// Setter of `tagged_addresses`. The addresses of all files are combined.
pub(super) fn tagged(to: &mut Settings, value: &Value) -> Result<(), String> {
    let pairs = entries(value).iter().map(|entry| (entry.name.clone(), text(&entry.node.value).to_owned()));
    to.addresses.tagged.extend(pairs);
    Ok(())
}

impl Addresses {
    /// True if a list of members to join is set, even one that is empty or expands to nothing.
    pub(super) fn join(&self) -> bool {
        ["retry_join", "retry_join_wan", "primary_gateways"].iter().any(|key| self.lists.contains_key(key))
    }

    /// True if an address to advertise is set.
    pub(super) fn advertise(&self) -> bool {
        self.by_key.keys().any(|key| key.starts_with("advertise_addr"))
    }

    /// Sets `bind_addr` to Consul's default, unless it is set.
    pub(super) fn bind_everywhere_by_default(&mut self) {
        let place = Place { file: PathBuf::from("the defaults").into(), line: 0 };
        self.by_key.entry("bind_addr").or_insert(Placed {
            value: "0.0.0.0".to_owned(),
            place,
            key: "bind_addr".to_owned(),
        });
    }

    /// Tells whether this machine's addresses are needed: a value has a template, or is 0.0.0.0 or `::`.
    pub(super) fn need_machine(&self) -> bool {
        let lists = self.lists.values().flatten();
        self.by_key.values().chain(lists).any(|placed| placed.value.contains("{{") || is_any(&placed.value))
    }

    /// Expands all addresses, sets them in the configuration of the server and of gossip, and returns the other ports' addresses.
    pub(super) fn take(
        &self,
        machine: &Machine,
        server: &mut Config,
        primary_datacenter: &str,
        gossip: &mut Gossip,
        problems: &mut Vec<PlacedProblem>,
        warnings: &mut Vec<Warning>,
    ) -> ClientAddresses {
        let mut here = Expansion { by_key: &self.by_key, lists: &self.lists, machine, problems, warnings };
        if let Some(bind) = here.bind() {
            server.bind_addr = bind;
        }
        server.advertise = Advertise { tagged: self.tagged.clone(), ..here.advertise(server.bind_addr) };
        let mut client = here.client_ports(server);
        here.pools(server, primary_datacenter, gossip);
        client.auto_config_servers = here.members(AUTO_CONFIG_SERVERS);
        for placed in self.lists.get("recursors").into_iter().flatten() {
            match recursors(&placed.value, machine) {
                Ok(addresses) => client.recursors.extend(addresses),
                Err(text) => problems.push(PlacedProblem::new(&placed.place, &placed.key, text)),
            }
        }
        client
    }
}

/// Expands an element of `recursors`, which may be a host name, too.
fn recursors(written: &str, machine: &Machine) -> Result<Vec<String>, String> {
    let expanded = expand(written, machine).map_err(|error| format!("has {written:?}: {error}"))?;
    match expanded.split_whitespace().find(|word| word.starts_with("unix://") || is_any(word)) {
        Some(word) => Err(format!("has {word:?}: write the address of a DNS server")),
        None => Ok(expanded.split_whitespace().map(proconsul_dns::recursor_address).collect()),
    }
}

fn is_any(text: &str) -> bool {
    matches!(text, "0.0.0.0" | "::" | "[::]")
}

/// Expansion of the keys, one by one.
struct Expansion<'s> {
    by_key: &'s BTreeMap<&'static str, Placed<String>>,
    lists: &'s BTreeMap<&'static str, Vec<Placed<String>>>,
    machine: &'s Machine,
    problems: &'s mut Vec<PlacedProblem>,
    warnings: &'s mut Vec<Warning>,
}

impl Expansion<'_> {
    fn problem(&mut self, key: &str, text: impl Into<String>) {
        let nowhere = Place { file: PathBuf::from("the configuration").into(), line: 0 };
        let problem = match self.by_key.get(key) {
            Some(placed) => PlacedProblem::new(&placed.place, &placed.key, text.into()),
            None => PlacedProblem::new(&nowhere, key, text.into()),
        };
        self.problems.push(problem);
    }

    /// Expands a key's text to addresses, in its order; `None` if the key is not set, or is invalid, which adds a problem.
    fn expand(&mut self, key: &str) -> Option<Vec<ListenAt>> {
        let written = &self.by_key.get(key)?.value;
        let expanded = match expand(written, self.machine) {
            Ok(text) => text,
            Err(error) => {
                self.problem(key, format!("is {written:?}: {error}"));
                return None;
            }
        };
        let mut all = Vec::new();
        for word in expanded.split_whitespace() {
            if let Some(path) = word.strip_prefix("unix://") {
                all.push(ListenAt::Unix(path.into()));
            } else if let Ok(ip) = if word == "[::]" { "::" } else { word }.parse() {
                all.push(ListenAt::Ip(ip));
            } else {
                let from = if written == word { String::new() } else { format!(" (of {written:?})") };
                self.problem(
                    key,
                    format!(
                        "is {word:?}{from}, which is no IP address: write one, for example \"127.0.0.1\", \"0.0.0.0\" or \"::1\", \
                         or a template, for example \"{{{{ GetPrivateIP }}}}\""
                    ),
                );
                return None;
            }
        }
        Some(all)
    }

    /// Expands a key that takes IP addresses, but no unix sockets.
    fn ips(&mut self, key: &str) -> Option<Vec<IpAddr>> {
        let all = self.expand(key)?;
        let ips: Vec<IpAddr> =
            all.iter().filter_map(|at| if let ListenAt::Ip(ip) = at { Some(*ip) } else { None }).collect();
        if ips.len() < all.len() {
            self.problem(key, "cannot be a unix socket: write an IP address");
            return None;
        }
        Some(ips)
    }

    /// Expands a key that takes one IP address; `None` also if a template finds nothing.
    fn ip(&mut self, key: &str) -> Option<IpAddr> {
        let ips = self.ips(key)?;
        if ips.len() > 1 {
            self.problem(key, format!("gives several addresses, and can be one: {}", list(&ips)));
            return None;
        }
        ips.first().copied()
    }

    /// Address that the server port listens on.
    fn bind(&mut self) -> Option<IpAddr> {
        let ips = self.ips("bind_addr")?;
        match ips[..] {
            [ip] => return Some(ip),
            [] => self.problem("bind_addr", "gives no address on this machine, and one is needed"),
            _ => {
                let text = "gives several addresses, and can be one; addresses.grpc and its neighbours take several";
                self.problem("bind_addr", format!("{text}: {}", list(&ips)));
            }
        }
        None
    }

    fn advertise(&mut self, bind: IpAddr) -> Advertise {
        for key in ["advertise_addr", "advertise_addr_wan"] {
            if self.by_key.get(key).is_some_and(|placed| is_any(&placed.value)) {
                self.problem(
                    key,
                    "cannot be 0.0.0.0 or ::, where nobody can reach this server: write the address where others do",
                );
                return Advertise::default();
            }
        }
        let mut lan = self.ip("advertise_addr");
        if lan.unwrap_or(bind).is_unspecified() {
            lan = self.detect(lan.unwrap_or(bind));
        }
        Advertise {
            lan,
            lan_ipv4: self.ipv4("advertise_addr_ipv4"),
            lan_ipv6: self.ipv6("advertise_addr_ipv6"),
            wan: self.ip("advertise_addr_wan"),
            wan_ipv4: self.ipv4("advertise_addr_wan_ipv4"),
            wan_ipv6: self.ipv6("advertise_addr_wan_ipv6"),
            tagged: BTreeMap::new(),
        }
    }

    fn ipv4(&mut self, key: &str) -> Option<Ipv4Addr> {
        match self.ip(key)? {
            IpAddr::V4(ip) => return Some(ip),
            IpAddr::V6(ip) => self.problem(key, format!("is {ip}: it must be an IPv4 address")),
        }
        None
    }

    fn ipv6(&mut self, key: &str) -> Option<Ipv6Addr> {
        match self.ip(key)? {
            IpAddr::V6(ip) => return Some(ip),
            IpAddr::V4(ip) => self.problem(key, format!("is {ip}: it must be an IPv6 address")),
        }
        None
    }

    /// Detects the address to advertise for a server that listens on all addresses.
    fn detect(&mut self, any: IpAddr) -> Option<IpAddr> {
        let (kind, found) = match any {
            IpAddr::V4(_) => ("private IPv4", private_ipv4(self.machine)),
            IpAddr::V6(_) => ("public IPv6", public_ipv6(self.machine)),
        };
        let remedy = "set advertise_addr to the address where others reach this server";
        match found[..] {
            [one] => return Some(one),
            [] => self.problem(
                "bind_addr",
                format!("is {any}, and this machine has no {kind} address to advertise: {remedy}"),
            ),
            _ => {
                let all = list(&found);
                self.problem(
                    "bind_addr",
                    format!("is {any}, and this machine has several {kind} addresses ({all}): {remedy}"),
                );
            }
        }
        None
    }

    /// Sets the addresses that the gRPC ports listen on, and returns the addresses of the HTTP, HTTPS and DNS ports.
    fn client_ports(&mut self, server: &mut Config) -> ClientAddresses {
        let client = self.ips("client_addr");
        if client.as_ref().is_some_and(Vec::is_empty)
            && let Some(placed) = self.by_key.get("client_addr")
        {
            let text =
                "gives no address: the HTTP, HTTPS, DNS and gRPC ports are off, unless the addresses block says where"
                    .to_owned();
            let (file, line) = (placed.place.file.to_path_buf(), placed.place.line);
            self.warnings.push(Warning { file, line, key: placed.key.clone(), text, harmful: true });
        }
        let places = client.as_ref().map(|ips| ips.iter().copied().map(ListenAt::Ip).collect::<Vec<_>>());
        let mut own = |key: &str| self.expand(key).filter(|own| !own.is_empty()).or_else(|| places.clone());
        let (plain, tls) = (own("addresses.grpc"), own("addresses.grpc_tls"));
        let [http, https, dns] = ["addresses.http", "addresses.https", "addresses.dns"]
            .map(|key| own(key).unwrap_or_else(|| vec![ListenAt::Ip(Ipv4Addr::LOCALHOST.into())]));
        if dns.iter().any(|at| matches!(at, ListenAt::Unix(_))) {
            self.problem("addresses.dns", "cannot be a unix socket: write an IP address");
        }
        place(plain, &mut server.grpc, &mut server.grpc_addr, &mut server.grpc_listen);
        place(tls, &mut server.grpc_tls, &mut server.grpc_tls_addr, &mut server.grpc_tls_listen);
        ClientAddresses { client, http, https, dns, ..ClientAddresses::default() }
    }
}

fn place(at: Option<Vec<ListenAt>>, port: &mut PortAt, address: &mut IpAddr, listen: &mut Vec<ListenAt>) {
    match at {
        None => {}
        Some(at) if at.is_empty() => *port = PortAt::Off,
        Some(at) => match at[..] {
            [ListenAt::Ip(ip)] => *address = ip,
            _ => *listen = at,
        },
    }
}

fn list(ips: &[IpAddr]) -> String {
    ips.iter().map(IpAddr::to_string).collect::<Vec<_>>().join(", ")
}

/// Networks whose addresses Consul considers private.
const PRIVATE: [&str; 13] = [
    "10.0.0.0/8",
    "100.64.0.0/10",
    "127.0.0.0/8",
    "169.254.0.0/16",
    "172.16.0.0/12",
    "192.0.0.0/24",
    "192.0.2.0/24",
    "192.168.0.0/16",
    "::1/128",
    "fe80::/10",
    "fc00::/7",
    "fec0::/10",
    "2001:db8::/32",
];

fn is_private(ip: IpAddr) -> bool {
    let host = Network::new(ip, u8::MAX);
    PRIVATE.iter().filter_map(|network| network.parse::<Network>().ok()).any(|network| network.contains(host))
}

/// Private IPv4 addresses of interfaces that are up; loopback addresses only if there is no other interface.
fn private_ipv4(machine: &Machine) -> Vec<IpAddr> {
    let up: Vec<_> = machine.addresses.iter().filter(|one| one.flags.has(Flags::UP)).collect();
    let only_loopback = up.iter().all(|one| one.flags.has(Flags::LOOPBACK));
    let counts = up.iter().filter(|one| only_loopback || !one.flags.has(Flags::LOOPBACK));
    counts.map(|one| one.ip()).filter(|ip| ip.is_ipv4() && is_private(*ip)).collect()
}

/// IPv6 addresses of all interfaces, except private ones.
fn public_ipv6(machine: &Machine) -> Vec<IpAddr> {
    machine.addresses.iter().map(|one| one.ip()).filter(|ip| ip.is_ipv6() && !is_private(*ip)).collect()
}
