//! Formats the responses to gossip requests as Consul's commands print them.
use proconsul_admin::view::GossipAnswer;

use super::keyring::{Shown, listing};
pub(super) use crate::print::{columns, printable};

/// Text of an answer; `None`: there is nothing to say. `is_wan`: the pool between datacenters was asked.
pub(super) fn text(answer: &GossipAnswer, is_wan: bool) -> Option<String> {
    Some(match answer {
        GossipAnswer::Joined { nodes } => format!("Successfully joined cluster by contacting {nodes} nodes."),
        GossipAnswer::Left => "Graceful leave complete".to_owned(),
        GossipAnswer::ForcedLeave => return None,
        GossipAnswer::Keyring { pools } => {
            pools.iter().filter_map(|pool| listing(pool, Shown::Installed)).collect::<Vec<_>>().join("\n")
        }
        GossipAnswer::Event { id } => format!("Event ID: {}", printable(id)),
        GossipAnswer::Rtt { ms, from, to } => {
            let pool = if is_wan { "WAN" } else { "LAN" };
            let (from, to) = (printable(from), printable(to));
            format!("Estimated {from} <-> {to} rtt: {ms:.3} ms (using {pool} coordinates)")
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn answers_are_worded_as_consul_words_them() {
        let rtt = GossipAnswer::Rtt { ms: 0.6104, from: "a".into(), to: "b".into() };
        for (answer, is_wan, expected) in [
            (GossipAnswer::Joined { nodes: 2 }, false, Some("Successfully joined cluster by contacting 2 nodes.")),
            (GossipAnswer::Left, false, Some("Graceful leave complete")),
            (GossipAnswer::ForcedLeave, false, None),
            (GossipAnswer::Event { id: "1-2".into() }, false, Some("Event ID: 1-2")),
            (rtt.clone(), false, Some("Estimated a <-> b rtt: 0.610 ms (using LAN coordinates)")),
            (rtt, true, Some("Estimated a <-> b rtt: 0.610 ms (using WAN coordinates)")),
        ] {
            assert_eq!(text(&answer, is_wan).as_deref(), expected);
        }
    }

    #[test]
    fn columns_are_as_wide_as_their_widest_cell() {
        let rows = [vec!["Node", "Tags"], vec!["örtchen", "a=b"], vec!["x"], vec!["y", "", ""]];
        let rows = rows.map(|row| row.into_iter().map(str::to_owned).collect());
        assert_eq!(columns(&rows), "Node     Tags\nörtchen  a=b\nx\ny");
        assert_eq!(columns(&[]), "");
    }

    #[test]
    fn a_members_name_cannot_move_the_cursor() {
        assert_eq!(printable("a\x1b[2J\nb\u{202e}c"), "a\u{fffd}[2J\u{fffd}b\u{fffd}c");
    }
}
