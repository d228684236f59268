//! The admission rules that keep members of other pools from joining. Their error messages match Consul's, because both sides of a
//! refused join display them.
use std::{collections::HashMap, time::Duration};

use super::{BuildVersion, ServerMeta, build_version, client_datacenter};
use crate::{Member, Rules, Status};

/// Tag in which a member states how long the others keep it in their lists after it has failed, such as `72h0m0s`.
pub const RECONNECT_TIMEOUT_TAG: &str = "rc_tm";

/// First version of Consul that requires unique node ids.
const UNIQUE_IDS: BuildVersion = BuildVersion(0, 8, 5);

/// Decides who may join a datacenter's LAN gossip pool. It rejects members of another datacenter, conflicting node IDs, and members that
/// use Consul Enterprise features.
#[derive(Clone, Debug)]
pub struct LanRules {
    /// Datacenter.
    pub datacenter: String,
    /// Id of this node.
    pub node_id: String,
    /// Name of this node.
    pub node_name: String,
}

impl Rules for LanRules {
    fn admit(&self, members: &[Member]) -> Result<(), String> {
        let mut by_id: HashMap<&str, &str> = HashMap::new();
        for member in members {
            let (name, id) = (&*member.name, member.tag("id"));
            if !id.is_empty() {
                if member.status == Status::Left {
                    continue;
                }
                if id == self.node_id && !name.eq_ignore_ascii_case(&self.node_name) {
                    return Err(format!("Member '{name}' has conflicting node ID '{id}' with this agent's ID"));
                }
                if let Some(other) = by_id.get(id) {
                    return Err(format!("Member '{name}' has conflicting node ID '{id}' with member '{other}'"));
                }
                if build_version(member.tag("build")).is_some_and(|build| build >= UNIQUE_IDS) {
                    by_id.insert(id, name);
                }
            }
            let server = ServerMeta::of(member);
            let datacenter = client_datacenter(member).or(server.as_ref().map(|server| &*server.datacenter));
            if let Some(other) = datacenter.filter(|datacenter| *datacenter != self.datacenter) {
                return Err(format!("Member '{name}' part of wrong datacenter '{other}'"));
            }
            community_edition(member)?;
        }
        Ok(())
    }

    fn reconnect_timeout(&self, member: &Member, default: Duration) -> Duration {
        reconnect_timeout(member, default)
    }
}

/// Rejects a member whose tags show that it uses features of Consul Enterprise.
fn community_edition(member: &Member) -> Result<(), String> {
    let name = &member.name;
    if !member.tag("fips").is_empty() {
        return Err(format!("Member '{name}' is FIPS Consul; FIPS Consul is only available in Consul Enterprise"));
    }
    match (member.tag("ap"), member.tag("segment")) {
        ("", "") => Ok(()),
        ("", segment) => Err(format!(
            "Member '{name}' part of segment '{segment}'; Network Segments are a Consul Enterprise feature"
        )),
        (partition, _) => {
            Err(format!("Member '{name}' part of partition '{partition}'; Partitions are a Consul Enterprise feature"))
        }
    }
}

/// Decides who may join the WAN gossip pool, which connects datacenters. It admits only Consul servers.
#[derive(Clone, Copy, Debug, Default)]
pub struct WanRules;

impl Rules for WanRules {
    fn admit(&self, members: &[Member]) -> Result<(), String> {
        match members.iter().find(|member| ServerMeta::of(member).is_none()) {
            Some(stranger) => Err(format!("Member '{}' is not a server", stranger.name)),
            None => Ok(()),
        }
    }

    fn reconnect_timeout(&self, member: &Member, default: Duration) -> Duration {
        reconnect_timeout(member, default)
    }
}

fn reconnect_timeout(member: &Member, default: Duration) -> Duration {
    let told = go_duration(member.tag(RECONNECT_TIMEOUT_TAG));
    told.filter(|told| !told.is_zero()).unwrap_or(default)
}

/// Reads a duration as Go writes it, as `72h0m0.5s`.
fn go_duration(text: &str) -> Option<Duration> {
    let (mut rest, mut seconds) = (text, 0.0);
    while !rest.is_empty() {
        let digits = rest.find(|letter: char| !letter.is_ascii_digit() && letter != '.')?;
        let number: f64 = rest[..digits].parse().ok()?;
        rest = &rest[digits..];
        let unit = rest.find(|letter: char| letter.is_ascii_digit()).unwrap_or(rest.len());
        let scale = match &rest[..unit] {
            "h" => 3600.0,
            "m" => 60.0,
            "s" => 1.0,
            "ms" => 1e-3,
            _ => return None,
        };
        rest = &rest[unit..];
        seconds += number * scale;
    }
    if text.is_empty() { None } else { Duration::try_from_secs_f64(seconds).ok() }
}

#[cfg(test)]
pub(super) mod tests {
    use std::{net::IpAddr, time::Instant};

    use super::*;
    use crate::{Tags, Versions};

    pub(in crate::consul) fn member(name: &str, tags: Tags) -> Member {
        let address = IpAddr::from([127, 0, 0, 1]);
        let (versions, since) = (Versions::default(), Instant::now());
        Member { name: name.into(), address, port: 8301, tags: tags.into(), status: Status::None, versions, since }
    }

    fn client(name: &str, more: &[(&str, &str)]) -> Member {
        let tags = [("role", "node"), ("dc", "dc1"), ("build", "1.21.4"), ("id", name)];
        member(name, tags.iter().chain(more).map(|(name, value)| ((*name).into(), (*value).into())).collect())
    }

    #[test]
    fn strangers_are_kept_out_of_a_datacenter() {
        let rules = LanRules { datacenter: "dc1".into(), node_id: "own-id".into(), node_name: "own".into() };
        let refused = |members: &[Member]| rules.admit(members).err().unwrap_or_default();
        assert_eq!(refused(&[client("a", &[]), client("b", &[])]), "");
        for (members, reason) in [
            (vec![client("a", &[("dc", "dc2")])], "Member 'a' part of wrong datacenter 'dc2'"),
            (
                vec![client("a", &[("id", "own-id")])],
                "Member 'a' has conflicting node ID 'own-id' with this agent's ID",
            ),
            (
                vec![client("a", &[]), client("b", &[("id", "a")])],
                "Member 'b' has conflicting node ID 'a' with member 'a'",
            ),
            (
                vec![client("a", &[("ap", "x")])],
                "Member 'a' part of partition 'x'; Partitions are a Consul Enterprise feature",
            ),
            (
                vec![client("a", &[("segment", "x")])],
                "Member 'a' part of segment 'x'; Network Segments are a Consul Enterprise feature",
            ),
        ] {
            assert_eq!(refused(&members), reason);
        }
        assert_eq!(refused(&[client("OWN", &[("id", "own-id")])]), "", "an agent that comes back");
        assert_eq!(WanRules.admit(&[client("a", &[])]), Err("Member 'a' is not a server".into()));
    }

    #[test]
    fn a_member_tells_how_long_it_is_remembered() {
        let hour = Duration::from_secs(3600);
        for (tag, time) in [("2h0m0s", 2 * hour), ("1h30m", hour * 3 / 2), ("0s", hour), ("x", hour), ("", hour)] {
            let member = client("a", &[(RECONNECT_TIMEOUT_TAG, tag)]);
            assert_eq!(WanRules.reconnect_timeout(&member, hour), time, "{tag}");
        }
    }
}
