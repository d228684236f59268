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

/// Reads the first `N.N.N` in a build tag.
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

/// Name of a server in the pool between datacenters.
pub fn wan_name(node: &str, datacenter: &str) -> String {
    format!("{node}.{datacenter}")
}

/// Datacenter of a member that is a client agent; `None`: it is none.
pub fn client_datacenter(member: &Member) -> Option<&str> {
    (member.tag("role") == "node").then(|| member.tag("dc"))
}

/// Returns whether this is `host:port`, the port a number.
fn is_address(text: &str) -> bool {
    let Some((host, port)) = text.rsplit_once(':') else { return false };
    let is_bracketed = host.starts_with('[') && host.ends_with(']');
    port.parse::<i64>().is_ok() && (is_bracketed || !host.contains(':'))
}

/// A server, from its tags.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServerMeta {
    /// Name in the pool; between datacenters `NODE.DC`.
    pub name: String,
    /// Name of the node.
    pub short_name: String,
    /// Id of the node.
    pub id: String,
    /// Datacenter.
    pub datacenter: String,
    /// Network segment; empty: the default one.
    pub segment: String,
    /// Address of the server port.
    pub address: SocketAddr,
    /// Port of the pool that the member was read from.
    pub lan_join_port: u16,
    /// Port of the pool between datacenters; 0: not told.
    pub wan_join_port: u16,
    /// gRPC port; 0: off.
    pub grpc_port: u16,
    /// gRPC port with TLS; 0: off.
    pub grpc_tls_port: u16,
    /// Founds a cluster alone.
    pub bootstrap: bool,
    /// Number of servers that found a cluster together; 0: not told.
    pub expect: i64,
    /// Version of Consul.
    pub build: BuildVersion,
    /// Version of Consul's own protocol.
    pub version: i64,
    /// Version of the raft protocol.
    pub raft_version: i64,
    /// State in the pool.
    pub status: Status,
    /// Never votes.
    pub read_replica: bool,
    /// Has a CA for the server port.
    pub use_tls: bool,
    /// Features by name.
    pub features: BTreeMap<String, i64>,
}

impl ServerMeta {
    /// Reads a member's tags. `None`: it is no server, or its tags are invalid.
    pub fn of(member: &Member) -> Option<Self> {
        if member.tag("role") != "consul" {
            return None;
        }
        let tag = |name: &str| member.tags.get(name);
        let has = |name: &str| tag(name).is_some();
        // A tag that is missing is 0; one that is no number makes the member no server.
        let number = |name: &str| tag(name).map_or(Some(0), |value| value.parse::<i64>().ok());
        // A number that is no port counts as 0.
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
        // Addresses in network segments, which only Consul Enterprise uses.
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

    /// Describes a server that is known without gossip, as a member between datacenters. What tags would tell is unknown.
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

    /// Address of the server.
    pub fn ip(&self) -> IpAddr {
        self.address.ip()
    }
}

impl fmt::Display for ServerMeta {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} (Addr: tcp/{}) (DC: {})", self.name, self.address, self.datacenter)
    }
}
