//! Tracks the tokens that agents and prepared queries hold. Such a token is needed even if it makes no call: for example, the token of a
//! healthy service is next used when its check fails.
use std::{
    collections::{BTreeSet, HashMap},
    sync::Arc,
};

use parking_lot::Mutex;
use proconsul_backend::token_usage::{Gap, HELD_TOKENS_MAX, HOLD_TTL, HoldRequest, ONGOING, SeenAgent, UsageReport};
use proconsul_gossip::Status;
use proconsul_msgpack::GoStr;
use proconsul_netrpc::Fault;
use proconsul_services::{Services, acl::usage::now_ms};
use proconsul_state::WatchSet;
use proconsul_structs::prepared_query::PreparedQuery;
use tokio::time::Instant;

use super::usage_of;
use crate::{cluster::VERSION_TAG, gossip::Pools};

/// Reports that are kept for one node. An agent that has restarted cannot replace the report of its former process.
const REPORTS_PER_NODE_MAX: usize = 4;

/// The reports of agents, by node name and with the latest last.
#[derive(Default)]
pub(super) struct HeldTokens(Mutex<HashMap<String, Vec<Arc<Report>>>>);

struct Report {
    process: u64,
    received: Instant,
    cached_ms: u64,
    accessors: Vec<GoStr>,
}

impl HeldTokens {
    /// Handles `ACL.HoldTokens`.
    pub(super) async fn hold(
        &self,
        services: &Services,
        pools: Option<&Pools>,
        request: HoldRequest,
    ) -> Result<(), Fault> {
        let Some(usage) = usage_of(&services.context) else { return Ok(()) };
        let HoldRequest { node, process, cached_ms, tokens, .. } = request;
        if tokens.len() > HELD_TOKENS_MAX {
            return Err(Fault::answer(format!("an agent can report at most {HELD_TOKENS_MAX} tokens")));
        }
        // This limits the table to the size of the cluster.
        if node != services.context.node && pools.is_none_or(|pools| pools.lan.member(&node.to_str_lossy()).is_none()) {
            return Err(Fault::answer("only a member of the LAN pool can report its tokens"));
        }
        let accessors = services.acl.accessors_of(&tokens).await?;
        let report = Arc::new(Report { process, received: Instant::now(), cached_ms, accessors });
        let replaced = self.insert(node.to_string(), Arc::clone(&report));
        // The time of the last use outlasts the report, and a restart of this server.
        let now = now_ms();
        replaced.iter().chain([&report]).flat_map(|report| &report.accessors).for_each(|id| usage.touch(id, now));
        Ok(())
    }

    /// Stores a report, and returns the valid report whose place it takes.
    fn insert(&self, node: String, report: Arc<Report>) -> Option<Arc<Report>> {
        let mut nodes = self.0.lock();
        if nodes.len() == nodes.capacity() && !nodes.contains_key(&node) {
            nodes.retain(|_, reports| retain_valid(reports));
        }
        let reports = nodes.entry(node).or_default();
        retain_valid(reports);
        let earlier = reports.iter().position(|earlier| earlier.process == report.process);
        let replaced = earlier.or((reports.len() >= REPORTS_PER_NODE_MAX).then_some(0)).map(|at| reports.remove(at));
        reports.push(report);
        replaced
    }

    fn valid_reports(&self) -> HashMap<String, Vec<Arc<Report>>> {
        let mut nodes = self.0.lock();
        nodes.retain(|_, reports| retain_valid(reports));
        nodes.clone()
    }

    /// Returns the tokens that agents, this server's configuration and prepared queries hold, and the agents that should report theirs.
    pub(super) async fn describe(&self, services: &Services, pools: Option<&Pools>) -> UsageReport {
        let context = &services.context;
        let mut reply = UsageReport::default();
        let own = services.acl.tokens();
        let configured = [&own.initial_management, &own.replication, &own.default, &own.agent, &own.dns];
        let queries = context.store.snapshot().records::<PreparedQuery>(&mut WatchSet::off()).1;
        let tokens: Vec<_> = configured.into_iter().chain(queries.iter().map(|query| &query.token)).cloned().collect();
        // Without a leader a lookup is held for seconds, and operators ask during incidents.
        let mut held = BTreeSet::new();
        match tokio::time::timeout(super::REPORT_TIME_MAX / 2, services.acl.accessors_of(&tokens)).await {
            Ok(Ok(accessors)) => held.extend(accessors),
            Ok(Err(_)) | Err(_) => {
                let name = format!("{}.{}", context.node, context.datacenter);
                let reason = format!("{name} cannot resolve the tokens of its configuration and of prepared queries");
                reply.gaps.push(Gap { reason: reason.into(), until: ONGOING });
            }
        }
        let reports = self.valid_reports();
        for report in reports.values().flatten() {
            proconsul_budget::spend(report.accessors.len());
            held.extend(report.accessors.iter().cloned());
            reply.cached_ms = reply.cached_ms.max(report.cached_ms);
        }
        reply.held = held.into_iter().collect();
        let agents = pools.map(|pools| pools.lan.members_with_tag("role", "node")).unwrap_or_default();
        for agent in agents.iter().filter(|agent| agent.status != Status::Left) {
            let node = &*agent.name;
            let has_reported = !agent.tag(VERSION_TAG).is_empty() && reports.contains_key(node);
            reply.agents.push(SeenAgent { name: format!("{node}.{}", context.datacenter).into(), has_reported });
        }
        reply
    }
}

/// Removes the reports that have expired, and returns true if any is left.
fn retain_valid(reports: &mut Vec<Arc<Report>>) -> bool {
    reports.retain(|report| report.received.elapsed() < HOLD_TTL);
    !reports.is_empty()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_report_lasts_until_its_process_replaces_it_or_it_expires() {
        let held = HeldTokens::default();
        let replaced_by = |process| {
            let report = Report { process, received: Instant::now(), cached_ms: 0, accessors: Vec::new() };
            held.insert("web".to_owned(), report.into()).map(|replaced| replaced.process)
        };
        assert_eq!([1, 2, 1, 3, 4, 5].map(replaced_by), [None, None, Some(1), None, None, Some(2)]);
        assert_eq!(held.valid_reports()["web"].len(), REPORTS_PER_NODE_MAX);
        tokio::time::advance(HOLD_TTL).await;
        assert!(held.valid_reports().is_empty());
    }
}
