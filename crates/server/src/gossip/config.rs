//! Configuration of the gossip pools.
use std::{
    fmt,
    net::{IpAddr, Ipv4Addr},
    time::Duration,
};

use proconsul_discover::Entry;

use crate::PortAt;

/// Default of `ports.serf_lan`.
pub const SERF_LAN_PORT_DEFAULT: u16 = 8301;
/// Default of `ports.serf_wan`.
pub const SERF_WAN_PORT_DEFAULT: u16 = 8302;
/// Default of `reconnect_timeout` and `reconnect_timeout_wan`.
pub const RECONNECT_TIMEOUT_DEFAULT: Duration = Duration::from_secs(72 * 3600);
/// Shortest `reconnect_timeout` and `reconnect_timeout_wan`.
pub const RECONNECT_TIMEOUT_MIN: Duration = Duration::from_secs(8 * 3600);
/// Default of `retry_interval` and `retry_interval_wan`.
pub const RETRY_INTERVAL_DEFAULT: Duration = Duration::from_secs(30);

/// Gossip configuration of a server. Names follow Consul's configuration.
#[derive(Clone, Debug)]
pub struct GossipConfig {
    /// Pool of this datacenter: its servers and clients.
    pub lan: PoolConfig,
    /// Pool of the servers of all datacenters; `None`: `ports.serf_wan` is -1.
    pub wan: Option<PoolConfig>,
    /// `encrypt`; `None`: gossip in clear, unless a keyring file has keys.
    pub encrypt: Option<EncryptionKey>,
    /// `disable_keyring_file`: keys that are installed at run time are not kept.
    pub disable_keyring_file: bool,
    /// `rejoin_after_leave`: a server that left rejoins at its next start.
    pub rejoin_after_leave: bool,
    /// `bootstrap_expect`: number of servers that found a cluster together; 0: this server founds it alone.
    pub bootstrap_expect: u32,
    /// `connect.enable_mesh_gateway_wan_federation`: gossip with other datacenters goes through mesh gateways; `None`: it goes directly.
    pub mesh_gateways: Option<MeshGateways>,
}

/// Way through mesh gateways to other datacenters. It needs the certificates of `tls.internal_rpc`.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct MeshGateways {
    /// `primary_gateways`: gateways of the primary datacenter, `HOST:PORT` or `provider=…`, for a datacenter that has no gateway yet.
    pub primary_gateways: Vec<String>,
}

/// Configuration of one gossip pool.
#[derive(Clone, Debug)]
pub struct PoolConfig {
    /// `serf_lan`, `serf_wan` or `bind_addr`: address that the pool's port is bound to, for TCP and UDP.
    pub bind: IpAddr,
    /// `ports.serf_lan` or `ports.serf_wan`.
    pub port: PortAt,
    /// `advertise_addr` or `advertise_addr_wan`; `None`: the address that the port is bound to.
    pub advertise: Option<IpAddr>,
    /// `serf_lan_allowed_cidrs` or `serf_wan_allowed_cidrs`: networks that members may have addresses in; empty: all.
    pub allowed: Vec<Network>,
    /// `gossip_interval`: time between two rounds of gossip.
    pub gossip_interval: Duration,
    /// `gossip_nodes`: members that a round of gossip reaches.
    pub gossip_nodes: usize,
    /// `probe_interval`: time between two probes.
    pub probe_interval: Duration,
    /// `probe_timeout`: timeout of a direct probe.
    pub probe_timeout: Duration,
    /// `suspicion_mult`: factor of the time after which a suspected member counts as failed.
    pub suspicion_mult: u32,
    /// `retransmit_mult`: factor of the number of times that a message is gossiped.
    pub retransmit_mult: u32,
    /// `encrypt_verify_incoming`: refuses gossip in clear if there is a key.
    pub verify_incoming: bool,
    /// `encrypt_verify_outgoing`: encrypts gossip if there is a key.
    pub verify_outgoing: bool,
    /// `reconnect_timeout` or `reconnect_timeout_wan`: time after which a failed member is forgotten.
    pub reconnect_timeout: Duration,
    /// `retry_join` or `retry_join_wan`.
    pub retry_join: RetryJoin,
}

/// Members that a server joins when it starts, until a member responds.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct RetryJoin {
    /// `retry_join` or `retry_join_wan`: host names or addresses, each with a port if it is not the pool's default. An entry
    /// `exec=COMMAND` is run at every attempt, and prints IP addresses; an entry `provider=…` is looked up at every attempt.
    pub addresses: Vec<String>,
    /// `retry_interval` or `retry_interval_wan`.
    pub interval: Duration,
    /// `retry_max` or `retry_max_wan`: attempts after which the server gives up and stops; 0: it never does.
    pub attempts_max: u32,
}

/// Returns members to join as they may be shown: without the arguments of a command, and without the secrets of a provider.
pub fn without_secrets(entries: &[String]) -> Vec<String> {
    let shown = |text: &String| match text {
        _ if text.starts_with("exec=") => "exec=hidden".to_owned(),
        _ if Entry::is_meant(text) => {
            Entry::parse(text).map_or("provider=hidden".to_owned(), |entry| entry.to_string())
        }
        _ => text.clone(),
    };
    entries.iter().map(shown).collect()
}

impl fmt::Debug for RetryJoin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RetryJoin")
            .field("addresses", &without_secrets(&self.addresses))
            .field("interval", &self.interval)
            .field("attempts_max", &self.attempts_max)
            .finish()
    }
}

impl fmt::Debug for MeshGateways {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MeshGateways").field("primary_gateways", &without_secrets(&self.primary_gateways)).finish()
    }
}

/// A network, as `10.0.0.0/8`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Network {
    /// An address in it.
    pub address: IpAddr,
    /// Length of its prefix in bits.
    pub prefix_bits: u8,
}

/// Gossip key of 16, 24 or 32 bytes. `Debug` hides it.
#[derive(Clone, PartialEq, Eq)]
pub struct EncryptionKey(Vec<u8>);

impl EncryptionKey {
    /// Returns `None` if the length is not 16, 24 or 32 bytes.
    pub fn new(bytes: Vec<u8>) -> Option<Self> {
        matches!(bytes.len(), 16 | 24 | 32).then_some(Self(bytes))
    }

    /// The key's bytes.
    pub fn reveal(&self) -> &[u8] {
        &self.0
    }
}

impl fmt::Debug for EncryptionKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("<hidden>")
    }
}

impl GossipConfig {
    /// Configuration of `server --dev`: both pools on the loopback, each without its port if another process has it.
    pub fn dev() -> Self {
        Self {
            lan: PoolConfig::lan(),
            wan: Some(PoolConfig::wan()),
            encrypt: None,
            disable_keyring_file: false,
            rejoin_after_leave: false,
            bootstrap_expect: 0,
            mesh_gateways: None,
        }
    }
}

impl PoolConfig {
    /// Defaults of the pool of a datacenter.
    pub fn lan() -> Self {
        Self {
            bind: IpAddr::V4(Ipv4Addr::LOCALHOST),
            port: PortAt::At(SERF_LAN_PORT_DEFAULT),
            advertise: None,
            allowed: Vec::new(),
            gossip_interval: Duration::from_millis(200),
            gossip_nodes: 3,
            probe_interval: Duration::from_secs(1),
            probe_timeout: Duration::from_millis(500),
            suspicion_mult: 4,
            retransmit_mult: 4,
            verify_incoming: true,
            verify_outgoing: true,
            reconnect_timeout: RECONNECT_TIMEOUT_DEFAULT,
            retry_join: RetryJoin { interval: RETRY_INTERVAL_DEFAULT, ..RetryJoin::default() },
        }
    }

    /// Defaults of the pool between datacenters.
    pub fn wan() -> Self {
        Self {
            port: PortAt::At(SERF_WAN_PORT_DEFAULT),
            gossip_interval: Duration::from_millis(500),
            gossip_nodes: 3,
            probe_interval: Duration::from_secs(5),
            probe_timeout: Duration::from_secs(3),
            suspicion_mult: 6,
            ..Self::lan()
        }
    }
}
