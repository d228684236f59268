//! Parses the gossip tags of a Consul server into its metadata: datacenter, ports, version and features.
use std::{
    collections::BTreeMap,
    fmt,
    net::{IpAddr, SocketAddr},
};

use crate::{Member, Status};

/// Version of Consul: major, minor, patch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct BuildVersion(pub u64, pub u64, pub u64);

impl fmt::Display for BuildVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}.{}", self.0, self.1, self.2)
    }
}

/// Parses the first version of the form `N.N.N` in the value of a member's `build` tag. Returns `None` if there is none.
pub fn build_version(build: &str) -> Option<BuildVersion> {
    let starts = (0..build.len()).filter(|start| build.as_bytes()[*start].is_ascii_digit());
    starts.filter_map(|start| version_at(&build[start..])).next()
}

fn version_at(text: &str) -> Option<BuildVersion> {
    let mut rest = text;
    let mut number = |last: bool| {
        let digits = rest.bytes().take_while(u8::is_ascii_digit).count();
        let number = rest[..digits].parse().ok()?;
        rest = if last { &rest[digits..] } else { rest[digits..].strip_prefix('.')? };
        Some(number)
    };
    Some(BuildVersion(number(false)?, number(false)?, number(true)?))
}

/// Returns a server's member name in the WAN gossip pool, which connects the servers of all datacenters.
pub fn wan_name(node: &str, datacenter: &str) -> String {
    format!("{node}.{datacenter}")
}

/// Returns the member's datacenter if it is a Consul client agent, and `None` for any other member, such as a server.
pub fn client_datacenter(member: &Member) -> Option<&str> {
    (member.tag("role") == "node").then(|| member.tag("dc"))
}

/// Returns true if `text` has the form `host:port` with a numeric port. An IPv6 host must be in brackets.
fn is_address(text: &str) -> bool {
    let Some((host, port)) = text.rsplit_once(':') else { return false };
    let is_bracketed = host.starts_with('[') && host.ends_with(']');
    port.parse::<i64>().is_ok() && (is_bracketed || !host.contains(':'))
}

/// The metadata of a Consul server, parsed from the tags that it advertises through gossip.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServerMeta {
    /// The server's member name in its gossip pool. In the WAN pool, which spans datacenters, it has the form `NODE.DC`.
    pub name: String,
    /// The server's node name, without the datacenter suffix.
    pub short_name: String,
    /// The server's node ID.
    pub id: String,
    /// The name of the server's datacenter.
    pub datacenter: String,
    /// The server's network segment, which is empty for the default segment.
    pub segment: String,
    /// The IP address and port on which the server accepts RPC and Raft connections.
    pub address: SocketAddr,
    /// The server's gossip port in the pool from which this metadata was read.
    pub lan_join_port: u16,
    /// The server's gossip port in the WAN pool, which spans datacenters, or 0 if it advertises none.
    pub wan_join_port: u16,
    /// The server's plaintext gRPC port, or 0 if that port is disabled.
    pub grpc_port: u16,
    /// The server's gRPC port with TLS, or 0 if that port is disabled.
    pub grpc_tls_port: u16,
    /// True if the server runs in bootstrap mode, in which it may start a new Raft cluster by itself.
    pub bootstrap: bool,
    /// The number of servers that this server waits for before they bootstrap a Raft cluster together (`bootstrap_expect`), or 0 if that is
    /// not set.
    pub expect: i64,
    /// The Consul version that the server advertises.
    pub build: BuildVersion,
    /// The version of Consul's protocol between agents that the server uses, from its `vsn` tag.
    pub version: i64,
    /// The Raft protocol version that the server uses, or 0 if it advertises none.
    pub raft_version: i64,
    /// The server's gossip membership status, such as alive or failed.
    pub status: Status,
    /// True if the server is a read replica, which receives the Raft log but does not vote.
    pub read_replica: bool,
    /// True if the server advertises that its RPC port accepts TLS.
    pub use_tls: bool,
    /// The feature flags that the server advertises in its `ft_*` tags, keyed by their names without that prefix.
    pub features: BTreeMap<String, i64>,
}

impl ServerMeta {
    /// Parses a gossip member's tags. Returns `None` if the member is not a Consul server, or if its tags are invalid.
    pub fn of(member: &Member) -> Option<Self> {
        if member.tag("role") != "consul" {
            return None;
        }
        let tag = |name: &str| member.tags.get(name);
        let has = |name: &str| tag(name).is_some();
        // A missing numeric tag counts as 0. If the tag is present but is not a number, the member is not accepted as a server.
        let number = |name: &str| tag(name).map_or(Some(0), |value| value.parse::<i64>().ok());
        // A number outside the range of ports counts as 0.
        let port = |name: &str| Some(u16::try_from(number(name)?).unwrap_or_default());
        let loose_port = |name: &str| port(name).unwrap_or_default();
        let (grpc_port, grpc_tls_port) = (loose_port("grpc_port"), loose_port("grpc_tls_port"));
        if (has("grpc_port") || has("grpc_tls_port")) && grpc_port == 0 && grpc_tls_port == 0 {
            return None;
        }
        let features = member.tags.iter().filter_map(|(name, value)| {
            let name = name.strip_prefix("ft_")?;
            Some(value.parse().map(|value| (name.to_owned(), value)))
        });
        // The `sl_*` tags hold the server's addresses in network segments. Only Consul Enterprise uses them, so they are only validated.
        let segments = member.tags.iter().filter(|(name, _)| name.starts_with("sl_"));
        if !segments.map(|(_, address)| address).all(|address| is_address(address)) {
            return None;
        }
        let datacenter = member.tag("dc").to_owned();
        let suffix = format!(".{datacenter}");
        Some(Self {
            name: member.name.to_string(),
            short_name: member.name.strip_suffix(&suffix).unwrap_or(&member.name).to_owned(),
            id: member.tag("id").to_owned(),
            segment: member.tag("segment").to_owned(),
            address: SocketAddr::new(member.address, tag("port")?.parse().ok()?),
            lan_join_port: member.port,
            wan_join_port: port("wan_join_port")?,
            grpc_port,
            grpc_tls_port,
            bootstrap: has("bootstrap"),
            expect: number("expect")?,
            build: build_version(member.tag("build"))?,
            version: tag("vsn")?.parse().ok()?,
            raft_version: number("raft_vsn")?,
            status: member.status,
            read_replica: has("nonvoter") || has("read_replica"),
            use_tls: has("use_tls"),
            features: features.collect::<Result<_, _>>().ok()?,
            datacenter,
        })
    }

    /// Creates the metadata of a server that is known by its address and not through gossip. Its name has the WAN form `NODE.DC`, and the
    /// fields that gossip tags would supply are zero or empty.
    pub fn at(datacenter: &str, node: &str, address: SocketAddr) -> Self {
        Self {
            name: wan_name(node, datacenter),
            short_name: node.to_owned(),
            id: String::new(),
            datacenter: datacenter.to_owned(),
            segment: String::new(),
            address,
            lan_join_port: 0,
            wan_join_port: 0,
            grpc_port: 0,
            grpc_tls_port: 0,
            bootstrap: false,
            expect: 0,
            build: BuildVersion::default(),
            version: 0,
            raft_version: 0,
            status: Status::None,
            read_replica: false,
            use_tls: false,
            features: BTreeMap::new(),
        }
    }

    /// Returns the server's IP address.
    pub fn ip(&self) -> IpAddr {
        self.address.ip()
    }
}

impl fmt::Display for ServerMeta {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} (Addr: tcp/{}) (DC: {})", self.name, self.address, self.datacenter)
    }
}
