//! Human-readable explanations of why a member is unhealthy.
use std::{
    net::IpAddr,
    time::{Duration, Instant},
};

use crate::{FailedProbe, Member, Serf, Status, TcpProbe, Trouble};

impl Serf {
    /// Explains why a gossip member is unhealthy, with a sentence for its last failed probe and for each reason why its traffic was
    /// rejected, such as a wrong encryption key.
    ///
    /// For this member's own name, it lists the rejected senders that are not members.
    pub fn why(&self, name: &str, now: Instant) -> Vec<String> {
        let Some(member) = self.member(name) else { return Vec::new() };
        let is_own = self.is_own(name);
        let mut reasons = Vec::new();
        if let Some(probe) = self.failed_probe(name).filter(|_| member.status != Status::Left) {
            reasons.push(probe_reason(&member, probe, now));
        }
        if member.status == Status::Failed && reasons.is_empty() {
            reasons.push("other members report that it failed; this member has not probed it since".to_owned());
        }
        for trouble in self.troubles(now) {
            if !is_own && is_about(trouble, name, member.address) {
                reasons.push(trouble_reason(trouble, "it", now));
            } else if is_own && !self.nodes().any(|node| is_about(trouble, node.name(), node.socket().ip())) {
                reasons.push(trouble_reason(trouble, &stranger(trouble), now));
            }
        }
        reasons
    }
}

/// Returns whether a record of rejected gossip traffic concerns the member with this name and address.
///
/// A record that has a member's name is matched by that name alone. Others are matched by IP address, except on loopback, which many
/// members may share.
fn is_about(trouble: &Trouble, name: &str, address: IpAddr) -> bool {
    match &trouble.member {
        Some(about) => **about == *name,
        None => trouble.from == address && !trouble.from.is_loopback(),
    }
}

fn stranger(trouble: &Trouble) -> String {
    match &trouble.member {
        Some(name) => format!("{name} at {} is no member: it", trouble.from),
        None => format!("{} is no member: it", trouble.from),
    }
}

fn trouble_reason(trouble: &Trouble, who: &str, now: Instant) -> String {
    let ago = ago(now, trouble.last);
    let times = if trouble.count == 1 { "once".to_owned() } else { format!("{} times", trouble.count) };
    format!("{who} {} ({times}, last {ago})", trouble.refusal)
}

fn probe_reason(member: &Member, probe: &FailedProbe, now: Instant) -> String {
    let address = member.socket();
    let others = match (probe.asked, probe.confirmed) {
        (0, _) => String::new(),
        (asked, 0) => format!(", and none of {asked} other members reported back"),
        (asked, confirmed) => format!(", nor to {confirmed} of {asked} other members"),
    };
    let tcp = match &probe.tcp {
        TcpProbe::Answered => {
            let ago = ago(now, probe.at);
            return format!(
                "UDP is lost, TCP is answered ({ago}): let UDP through to {address} and back, in firewalls and security groups"
            );
        }
        TcpProbe::Off => "TCP was not tried".to_owned(),
        TcpProbe::Silent => {
            format!(
                "TCP got no response either: the machine is down, or nobody reaches the address {address} that it advertises"
            )
        }
        TcpProbe::Failed(error) => format!("TCP to {address} failed: {error}"),
    };
    format!("it did not answer over UDP{others}; {tcp} ({})", ago(now, probe.at))
}

fn ago(now: Instant, then: Instant) -> String {
    let passed = now.saturating_duration_since(then);
    if passed < Duration::from_secs(120) {
        format!("{} s ago", passed.as_secs())
    } else {
        format!("{} min ago", passed.as_secs() / 60)
    }
}
