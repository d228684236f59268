//! Findings about the gossip ports. A failure is less severe if no flag names the port, because a program that only calls the server may
//! not need gossip.
use proconsul_gossip::Reply;

use super::View;
use crate::doctor::{
    certificate::printable,
    facts::{GossipFacts, Heard, Pool, Unconnected},
    finding::{Cause, Finding, Severity, problem},
    reading::OtherProtocol,
};

pub(super) fn findings(view: &View<'_>) -> Vec<Finding> {
    view.facts.gossip.iter().flat_map(|port| of_port(view, port)).collect()
}

fn of_port(view: &View<'_>, port: &GossipFacts) -> Vec<Finding> {
    let other_datacenter = other_datacenter(view, port);
    // Behind mesh gateways, a server answers packets only if they name its datacenter.
    let explains = |finding: &Finding| finding.cause == Cause::GossipNoUdp && port.pool == Pool::Wan;
    let unanswered = unanswered(view, port).filter(|finding| other_datacenter.is_none() || !explains(finding));
    unanswered.into_iter().chain(other_datacenter).collect()
}

/// Name of the port in findings.
fn name(port: &GossipFacts) -> String {
    format!("the {} gossip port {}", port.pool.name(), port.port)
}

/// Reports why a ping is not answered as it should be.
fn unanswered(view: &View<'_>, port: &GossipFacts) -> Option<Finding> {
    let (name, number, key) = (name(port), port.port, port.pool.key());
    let wrong_key = if port.key_given { Severity::Problem } else { Severity::Warning };
    let (unasked, cause, what, change) = match (&port.tcp, &port.udp) {
        (Heard::Reply(Reply::Ack), Some(Heard::Reply(_))) => return None,
        (Heard::Reply(Reply::Ack), _) => (
            Severity::Warning,
            Cause::GossipNoUdp,
            format!("{name} answers over TCP and not over UDP: most gossip gets lost"),
            to_have_udp(view, port),
        ),
        (Heard::Unconnected(Unconnected::Refused), _) => (
            Severity::Note,
            Cause::GossipNotListening,
            format!("nothing listens on {name}: no agent joins there"),
            format!("check {key} of the server, or name the port with {}", port.pool.flag()),
        ),
        (Heard::Unconnected(_), Some(Heard::Reply(_))) => (
            Severity::Warning,
            Cause::GossipNoTcp,
            format!("{name} answers over UDP and not over TCP: no agent joins there"),
            format!("let TCP through to port {number}, in firewalls and security groups"),
        ),
        (Heard::Unconnected(_), _) => (
            Severity::Note,
            Cause::GossipUnreachable,
            format!("{name} answers neither over TCP nor over UDP"),
            format!("agents need both: let them through to port {number}, in firewalls and security groups"),
        ),
        (Heard::Reply(Reply::Encrypted), _) => (
            Severity::Note,
            Cause::GossipEncrypted,
            format!("the pool of {name} is encrypted, and no key was given"),
            "give the server's encrypt key with --gossip-key or PROCONSUL_GOSSIP_KEY; agents need it, too".to_owned(),
        ),
        (Heard::Reply(Reply::OtherKey), udp) => (
            wrong_key,
            Cause::GossipOtherKey,
            match udp {
                Some(Heard::Reply(_)) => {
                    format!("the pool of {name} knows the given key, and encrypts with a newer one")
                }
                _ => format!("the pool of {name} does not know the given key"),
            },
            "give the key that `proconsul keyring --list-primary` shows, and compare encrypt of the agents".to_owned(),
        ),
        (Heard::Reply(Reply::InClear), _) => (
            wrong_key,
            Cause::GossipInClear,
            format!("the pool of {name} has no key, and one was given"),
            "set encrypt on all agents, or give no key".to_owned(),
        ),
        (heard, _) => (
            Severity::Note,
            Cause::GossipWrongPort,
            format!("{name} {}", instead(heard)),
            format!("another program may have the port: check {key} of the server"),
        ),
    };
    Some(rated(port, unasked, problem(cause, what, change)))
}

/// Lowers the severity if no flag names the port.
fn rated(port: &GossipFacts, unasked: Severity, finding: Finding) -> Finding {
    Finding { severity: if port.given { finding.severity } else { unasked }, ..finding }
}

fn to_have_udp(view: &View<'_>, port: &GossipFacts) -> String {
    let mut change = format!(
        "let UDP through to port {} and back, in firewalls and security groups; a container must publish the port for UDP, too",
        port.port
    );
    if port.pool == Pool::Wan && view.expected.datacenter.is_none() {
        change.push_str("; if gossip between datacenters goes through mesh gateways, give --dc");
    }
    change
}

/// Describes the answer of a port that does not speak gossip.
fn instead(heard: &Heard) -> String {
    match heard {
        Heard::Silent => "accepts connections and does not answer a ping".to_owned(),
        Heard::Other(bytes) => format!("speaks another protocol: {}", OtherProtocol::classify(bytes).words()),
        Heard::Reply(Reply::Error(told)) => format!("refuses a ping: {}", printable(told)),
        _ => "closes the connection after a ping".to_owned(),
    }
}

/// Reports a pool without members of the expected datacenter.
fn other_datacenter(view: &View<'_>, port: &GossipFacts) -> Option<Finding> {
    let expected = view.expected.datacenter.as_deref()?;
    if port.datacenters.is_empty() || port.datacenters.iter().any(|one| one.eq_ignore_ascii_case(expected)) {
        return None;
    }
    let present: Vec<String> = port.datacenters.iter().map(|datacenter| printable(datacenter)).collect();
    let finding = problem(
        Cause::GossipDatacenter,
        format!("the pool of {} has members of {}, and none of {expected}", name(port), present.join(", ")),
        format!("give the address of a server of {expected}, or the right --dc"),
    );
    Some(rated(port, Severity::Warning, finding))
}

impl Pool {
    /// Name of the pool, as Consul's documents have it.
    pub(in crate::doctor) fn name(self) -> &'static str {
        match self {
            Self::Lan => "LAN",
            Self::Wan => "WAN",
        }
    }

    /// Configuration key of its port, with the default.
    fn key(self) -> &'static str {
        match self {
            Self::Lan => "ports.serf_lan (8301)",
            Self::Wan => "ports.serf_wan (8302)",
        }
    }

    fn flag(self) -> &'static str {
        match self {
            Self::Lan => "--serf-lan-port",
            Self::Wan => "--serf-wan-port",
        }
    }
}

#[cfg(test)]
mod tests;
