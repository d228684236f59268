//! Sums up the servers' replies, and finds the gaps that show only in the sum.
use std::collections::{BTreeMap, BTreeSet, btree_map::Entry};

use proconsul_backend::token_usage::{
    CountingServer, Gap, ONGOING, SeenAgent, SeenServer, TokenCounts, UnknownTokens, UsageReply, UsageReport,
};
use proconsul_budget::spend;
use proconsul_msgpack::GoStr;

/// Agents that a gap lists by name.
const NAMED_AGENTS_MAX: usize = 10;

/// The sum of the replies so far.
#[derive(Default)]
pub(super) struct Merged {
    servers: Vec<CountingServer>,
    tokens: BTreeMap<GoStr, TokenCounts>,
    unknown: BTreeMap<GoStr, UnknownTokens>,
    held: BTreeSet<GoStr>,
    gaps: BTreeMap<GoStr, u64>,
    cached_ms: u64,
    seen_servers: BTreeMap<GoStr, u64>,
    /// True for an agent that has reported its tokens to any server.
    agents: BTreeMap<GoStr, bool>,
}

impl Merged {
    pub(super) fn add(&mut self, reply: UsageReport) {
        self.servers.extend(reply.counts.servers);
        self.held.extend(reply.held.into_iter().inspect(|_| spend(1)));
        self.cached_ms = self.cached_ms.max(reply.cached_ms);
        reply.gaps.into_iter().for_each(|gap| keep_greatest(&mut self.gaps, gap.reason, gap.until));
        reply.seen_servers.into_iter().for_each(|seen| keep_greatest(&mut self.seen_servers, seen.name, seen.until));
        reply.agents.into_iter().for_each(|agent| keep_greatest(&mut self.agents, agent.name, agent.has_reported));
        for counts in reply.counts.tokens {
            spend(1);
            match self.tokens.entry(counts.accessor_id.clone()) {
                Entry::Vacant(first) => drop(first.insert(counts)),
                Entry::Occupied(sum) => add_counts(sum.into_mut(), counts),
            }
        }
        for UnknownTokens { address, calls, last_seen } in reply.counts.unknown {
            let sum = self.unknown.entry(address.clone()).or_default();
            *sum = UnknownTokens {
                address,
                calls: sum.calls.saturating_add(calls),
                last_seen: sum.last_seen.max(last_seen),
            };
        }
    }

    /// Replaces the lists of servers and agents by gaps, once every server has been asked.
    pub(super) fn find_gaps(&mut self) {
        for server in &self.servers {
            self.seen_servers.remove(format!("{}.{}", server.node, server.datacenter).as_bytes());
        }
        for (name, until) in std::mem::take(&mut self.seen_servers) {
            let state =
                if until == ONGOING { "is a member only for other servers" } else { "has gone with its counts" };
            self.gaps.insert(format!("{name} {state}").into(), until);
        }
        let mut silent = std::mem::take(&mut self.agents);
        silent.retain(|_, has_reported| !*has_reported);
        if !silent.is_empty() {
            let names: Vec<_> = silent.keys().take(NAMED_AGENTS_MAX).map(GoStr::to_str_lossy).collect();
            let reason = format!(
                "The tokens that {} of the agents hold are unknown ({}). Such an agent has failed or just started, or it or a server \
                 runs Consul",
                silent.len(),
                names.join(", "),
            );
            self.gaps.insert(reason.into(), ONGOING);
        }
    }

    /// Returns the reply, with the `busiest` tokens only unless that is zero.
    pub(super) fn finish(mut self, busiest: u64) -> UsageReport {
        self.servers.sort_by_key(|server| (server.datacenter.clone(), server.node.clone()));
        let mut tokens: Vec<_> = self.tokens.into_values().collect();
        if busiest > 0 {
            tokens.sort_by(|one, other| other.rate.total_cmp(&one.rate).then(other.last_used.cmp(&one.last_used)));
            tokens.truncate(usize::try_from(busiest).unwrap_or(usize::MAX));
            self.unknown.clear();
        }
        let mut report = UsageReport::default();
        report.counts = UsageReply { servers: self.servers, tokens, unknown: self.unknown.into_values().collect() };
        report.held = self.held.into_iter().collect();
        report.gaps = self.gaps.into_iter().map(|(reason, until)| Gap { reason, until }).collect();
        report.cached_ms = self.cached_ms;
        report.seen_servers = self.seen_servers.into_iter().map(|(name, until)| SeenServer { name, until }).collect();
        report.agents = self.agents.into_iter().map(|(name, has_reported)| SeenAgent { name, has_reported }).collect();
        report
    }
}

fn add_counts(sum: &mut TokenCounts, counts: TokenCounts) {
    sum.reads = sum.reads.saturating_add(counts.reads);
    sum.writes = sum.writes.saturating_add(counts.writes);
    sum.denied = sum.denied.saturating_add(counts.denied);
    sum.limited = sum.limited.saturating_add(counts.limited);
    sum.open = sum.open.saturating_add(counts.open);
    sum.rate += counts.rate;
    if !counts.last_address.is_empty() && (counts.last_used > sum.last_used || sum.last_address.is_empty()) {
        sum.last_address = counts.last_address;
    }
    sum.last_used = sum.last_used.max(counts.last_used);
}

fn keep_greatest<T: Ord + Copy>(values: &mut BTreeMap<GoStr, T>, key: GoStr, value: T) {
    spend(1);
    values.entry(key).and_modify(|known| *known = value.max(*known)).or_insert(value);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::token_usage::without_counts;

    #[test]
    fn a_server_that_nobody_has_asked_and_an_agent_that_has_reported_to_nobody_are_gaps() {
        let mut merged = Merged::default();
        for (node, gone_at, has_reported) in [("s1", 7, true), ("s2", 5, false)] {
            let servers = [("s1.dc1", 3), ("s3.dc1", gone_at), ("t1.dc2", ONGOING)];
            let agents = [("web.dc1", has_reported), ("db.dc1", false)];
            let mut report = without_counts(node.into(), "dc1".into(), GoStr::EMPTY);
            report.seen_servers = servers.map(|(name, until)| SeenServer { name: name.into(), until }).into();
            report.agents = agents.map(|(name, has_reported)| SeenAgent { name: name.into(), has_reported }).into();
            merged.add(report);
        }
        merged.find_gaps();
        let gaps = merged.finish(0).gaps;
        assert_eq!(gaps.len(), 3, "{gaps:?}");
        for (gap, (part, until)) in gaps.iter().zip([("(db.dc1)", ONGOING), ("s3.dc1", 7), ("t1.dc2", ONGOING)]) {
            assert!(gap.reason.to_str_lossy().contains(part) && gap.until == until, "{gap:?}");
        }
    }
}
