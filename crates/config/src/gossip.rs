//! Setters for the keys of gossip, and the resulting configuration of the pools.
//!
//! Source: Consul 1.21.4, `agent/config/builder.go` and `agent/keyring.go`.
use std::time::Duration;

use base64::{
    Engine,
    alphabet::STANDARD,
    engine::{GeneralPurpose, GeneralPurposeConfig},
};
use proconsul_server::{
    Config, EncryptionKey, GossipConfig, Network, PoolConfig, PortAt, RECONNECT_TIMEOUT_DEFAULT, RECONNECT_TIMEOUT_MIN,
    RETRY_INTERVAL_DEFAULT, SERF_LAN_PORT_DEFAULT,
};

use super::{
    duration,
    error::PlacedProblem,
    gateways::Gateways,
    settings::{Settings, int, named, port, text},
    tls::Placed,
    tree::Value,
};

/// Base64 with any trailing bits, as in Go.
const BASE64: GeneralPurpose =
    GeneralPurpose::new(&STANDARD, GeneralPurposeConfig::new().with_decode_allow_trailing_bits(true));

/// Signals on which a node leaves its cluster before it stops.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct LeaveOn {
    /// SIGTERM: `leave_on_terminate`.
    pub terminate: bool,
    /// SIGINT: the opposite of `skip_leave_on_interrupt`.
    pub interrupt: bool,
}

/// Configuration of gossip while it is being loaded.
pub(super) struct Gossip {
    pub(super) lan: PoolConfig,
    /// Kept while its port is off, as a later file may set one.
    pub(super) wan: PoolConfig,
    pub(super) disable_keyring_file: bool,
    pub(super) rejoin_after_leave: bool,
    pub(super) leave: LeaveOn,
    /// Way through mesh gateways to other datacenters.
    pub(super) gateways: Gateways,
    pub(super) bootstrap_expect: u32,
    /// `encrypt`, if it is a key.
    encrypt: Option<EncryptionKey>,
    /// `ports.serf_lan`, if it was set.
    lan_port: Option<Placed<PortAt>>,
    /// `ports.serf_wan`, if it was set.
    wan_port: Option<Placed<PortAt>>,
}

impl Gossip {
    /// Defaults of `server --dev`.
    pub(super) fn dev() -> Self {
        let GossipConfig { lan, wan, disable_keyring_file, rejoin_after_leave, bootstrap_expect, .. } =
            GossipConfig::dev();
        Self {
            lan,
            wan: wan.unwrap_or_else(PoolConfig::wan),
            disable_keyring_file,
            rejoin_after_leave,
            leave: LeaveOn::default(),
            gateways: Gateways::default(),
            bootstrap_expect,
            encrypt: None,
            lan_port: None,
            wan_port: None,
        }
    }

    /// Reports a pool's port that was set to the number of another port at the same address.
    pub(super) fn check_ports(&self, server: &Config, problems: &mut Vec<PlacedProblem>) {
        let rpc = (Some(server.server_port), server.advertise.lan.unwrap_or(server.bind_addr));
        let at = |pool: &PoolConfig| (number(pool.port), pool.advertise.unwrap_or(pool.bind));
        let (lan, wan) = (at(&self.lan), at(&self.wan));
        for (placed, own, others) in [
            (&self.lan_port, lan, [("ports.server", rpc), ("ports.serf_wan", wan)]),
            (&self.wan_port, wan, [("ports.server", rpc), ("ports.serf_lan", lan)]),
        ] {
            let (Some(placed), (Some(port), _)) = (placed, own) else { continue };
            if let Some((other, _)) = others.iter().find(|(_, taken)| *taken == own) {
                let text = format!("is {port}, and so is {other} at the same address: give one of them another port");
                return problems.push(PlacedProblem::new(&placed.place, &placed.key, text));
            }
        }
    }

    /// Returns the configuration.
    pub(super) fn build(self) -> GossipConfig {
        GossipConfig {
            lan: self.lan,
            wan: Some(self.wan).filter(|pool| pool.port != PortAt::Off),
            encrypt: self.encrypt,
            disable_keyring_file: self.disable_keyring_file,
            rejoin_after_leave: self.rejoin_after_leave,
            bootstrap_expect: self.bootstrap_expect,
            mesh_gateways: self.gateways.build(),
        }
    }
}

/// Number of a port that is on and known before the start.
fn number(port: PortAt) -> Option<u16> {
    match port {
        PortAt::Off | PortAt::At(0) => None,
        PortAt::At(port) => Some(port),
    }
}

/// Setter of `encrypt`. Whether the text is a key matters only if no later file replaces it.
pub(super) fn encrypt(to: &mut Settings, value: &Value) -> Result<(), String> {
    // Go's decoder skips line ends.
    let text: String = text(value).chars().filter(|c| !matches!(c, '\r' | '\n')).collect();
    let key = BASE64.decode(&text).ok().and_then(EncryptionKey::new);
    let reason = "is no gossip key: a key has 16, 24 or 32 bytes in base64; `proconsul keygen` makes one";
    to.invalid((key.is_none() && !text.is_empty()).then(|| reason.to_owned()));
    to.gossip.encrypt = key;
    Ok(())
}

pub(super) fn verify_incoming(to: &mut Settings, value: &Value) -> Result<(), String> {
    (to.gossip.lan.verify_incoming, to.gossip.wan.verify_incoming) = (value.is_on(), value.is_on());
    Ok(())
}

pub(super) fn verify_outgoing(to: &mut Settings, value: &Value) -> Result<(), String> {
    (to.gossip.lan.verify_outgoing, to.gossip.wan.verify_outgoing) = (value.is_on(), value.is_on());
    Ok(())
}

pub(super) fn lan_port(to: &mut Settings, value: &Value) -> Result<(), String> {
    to.gossip.lan.port = PortAt::At(port(value, SERF_LAN_PORT_DEFAULT)?);
    to.gossip.lan_port = Some(Placed { value: to.gossip.lan.port, place: to.place.clone(), key: to.key.clone() });
    Ok(())
}

pub(super) fn wan_port(to: &mut Settings, value: &Value) -> Result<(), String> {
    to.gossip.wan.port = to.port_at(value)?;
    to.gossip.wan_port = Some(Placed { value: to.gossip.wan.port, place: to.place.clone(), key: to.key.clone() });
    Ok(())
}

pub(super) fn skip_leave_on_interrupt(to: &mut Settings, value: &Value) -> Result<(), String> {
    to.gossip.leave.interrupt = !value.is_on();
    Ok(())
}

/// Setter of a switch.
pub(super) fn switch(to: &mut Settings, value: &Value, field: fn(&mut Gossip) -> &mut bool) -> Result<(), String> {
    *field(&mut to.gossip) = value.is_on();
    Ok(())
}

/// Setter of a number.
pub(super) fn factor(to: &mut Settings, value: &Value, field: fn(&mut Gossip) -> &mut u32) -> Result<(), String> {
    *field(&mut to.gossip) = count(value)?;
    Ok(())
}

/// Setter of `gossip_nodes`.
pub(super) fn nodes(to: &mut Settings, value: &Value, pool: fn(&mut Gossip) -> &mut PoolConfig) -> Result<(), String> {
    pool(&mut to.gossip).gossip_nodes = count(value)?;
    Ok(())
}

/// Setter of a time.
pub(super) fn time(to: &mut Settings, value: &Value, field: fn(&mut Gossip) -> &mut Duration) -> Result<(), String> {
    *field(&mut to.gossip) = duration(value)?;
    Ok(())
}

/// Setter of `retry_interval` and `retry_interval_wan`. 0 means the default, as attempts without a pause would load the members.
pub(super) fn retry_interval(
    to: &mut Settings,
    value: &Value,
    pool: fn(&mut Gossip) -> &mut PoolConfig,
) -> Result<(), String> {
    let interval = duration(value)?;
    pool(&mut to.gossip).retry_join.interval = if interval.is_zero() { RETRY_INTERVAL_DEFAULT } else { interval };
    Ok(())
}

/// Setter of `reconnect_timeout` and `reconnect_timeout_wan`. 0 means the default, as in Consul.
pub(super) fn reconnect_timeout(
    to: &mut Settings,
    value: &Value,
    pool: fn(&mut Gossip) -> &mut PoolConfig,
) -> Result<(), String> {
    let timeout = duration(value)?;
    if !timeout.is_zero() && timeout < RECONNECT_TIMEOUT_MIN {
        to.note(format!("is {:?}, and counts as 8h, which is the shortest", text(value)));
    }
    pool(&mut to.gossip).reconnect_timeout =
        if timeout.is_zero() { RECONNECT_TIMEOUT_DEFAULT } else { timeout.max(RECONNECT_TIMEOUT_MIN) };
    Ok(())
}

/// Setter of `serf_lan_allowed_cidrs` and `serf_wan_allowed_cidrs`. The lists of all files are combined.
pub(super) fn allowed(
    to: &mut Settings,
    value: &Value,
    pool: fn(&mut Gossip) -> &mut PoolConfig,
) -> Result<(), String> {
    let Value::List(items) = value else { return Ok(()) };
    for written in items.iter().map(|item| text(&item.value)) {
        let network = network(written.trim())
            .ok_or_else(|| format!("has {written:?}, an invalid cidr: write a network such as \"10.0.0.0/8\""))?;
        pool(&mut to.gossip).allowed.push(network);
    }
    Ok(())
}

/// Parses an address with the length of its prefix, which Consul requires.
pub(super) fn network(text: &str) -> Option<Network> {
    let (_, prefix) = text.split_once('/')?;
    let network: proconsul_discover::sockaddr::Network = text.parse().ok()?;
    prefix
        .bytes()
        .all(|byte| byte.is_ascii_digit())
        .then(|| Network { address: network.ip(), prefix_bits: network.prefix() })
}

/// Reads a number of things. One below zero means zero, as in Consul.
fn count<N: TryFrom<i64>>(value: &Value) -> Result<N, String> {
    let number = int(value)?.max(0);
    N::try_from(number).map_err(|_| format!("is {number}, which is too many to count here"))
}

/// Reads a time. One below zero means zero, as in Consul.
fn duration(value: &Value) -> Result<Duration, String> {
    named(text(value), duration::parse_or_zero(text(value)))
}
