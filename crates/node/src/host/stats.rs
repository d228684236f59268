//! Statistics under the keys of `consul info`, and metrics of the cluster's size.
use std::collections::BTreeMap;

use proconsul_agent::host::{Host, Stats};
use proconsul_gossip::{Pool, Status};
use proconsul_server::{CONSUL_VERSION, internal::LocalServer};
use proconsul_state::WatchSet;
use proconsul_structs::GoDuration;
use proconsul_types::internal::metric::{self, Metric};
use tokio::runtime::Handle;

use super::{NodeHost, Servers};

type Section = BTreeMap<&'static str, String>;

impl NodeHost {
    pub(super) fn collect_stats(&self) -> Stats {
        let build = [
            ("prerelease", String::new()),
            ("revision", super::revision()),
            ("version", CONSUL_VERSION.to_owned()),
            ("version_metadata", String::new()),
        ];
        let mut stats = Stats::from([("build", build.into()), ("runtime", runtime_stats())]);
        let mut consul = Section::from([
            ("acl", if self.acl().enabled { "enabled" } else { "disabled" }.to_owned()),
            ("server", self.server().is_some().to_string()),
        ]);
        match &self.servers {
            Servers::Own(server) => {
                let leadership = &server.services().context.leadership;
                consul.extend([
                    ("bootstrap", self.local_member().tags.contains_key("bootstrap").to_string()),
                    ("known_datacenters", self.local.datacenter_count().to_string()),
                    ("leader", leadership.leads().to_string()),
                    ("leader_addr", leadership.facts().leader.to_string()),
                ]);
                stats.insert("raft", self.raft_stats(server));
            }
            Servers::Remote(_) => drop(consul.insert("known_servers", self.alive_members("consul").to_string())),
        }
        stats.insert("consul", consul);
        for (name, pool) in [("serf_lan", self.local.lan()), ("serf_wan", self.local.wan())] {
            stats.extend(pool.map(|pool| (name, serf_stats(pool))));
        }
        stats
    }

    /// A server in memory reports itself as the leader of a cluster of one.
    fn raft_stats(&self, server: &LocalServer) -> Section {
        let leadership = &server.services().context.leadership;
        let (facts, own_id) = (leadership.facts(), self.node().id.to_string());
        let (view, progress) = server.raft().map(|raft| (raft.view(), raft.progress())).unzip();
        let (view, progress) = (view.as_ref(), progress.as_ref());
        let servers = match view {
            Some(view) => view.configuration.servers.iter().map(|it| (it.voter, &*it.id, it.address.clone())).collect(),
            None => vec![(true, own_id.as_str(), self.addresses.advertised.to_string())],
        };
        let is_own = |id: &str| id.eq_ignore_ascii_case(&own_id);
        let has_vote = servers.iter().any(|(voter, id, _)| *voter && is_own(id));
        let peers = servers.iter().filter(|(voter, id, _)| has_vote && *voter && !is_own(id)).count();
        let describe = |(voter, id, address): &(bool, &str, String)| {
            format!("{{Suffrage:{} ID:{id} Address:{address}}}", if *voter { "Voter" } else { "Nonvoter" })
        };
        let last_contact = match leadership.last_contact() {
            _ if leadership.leads() => "0".to_owned(),
            None => "never".to_owned(),
            Some(since) => GoDuration::from(since).to_string(),
        };
        let applied = progress.map_or(facts.last_index, |it| it.applied.index);
        let committed = progress.map_or(facts.last_index, |it| it.committed);
        let numbers = [
            ("applied_index", applied),
            ("commit_index", committed),
            ("fsm_pending", committed.saturating_sub(applied)),
            ("last_log_index", facts.last_index),
            ("last_log_term", facts.last_term),
            ("last_snapshot_index", progress.map_or(0, |it| it.snapshot.index)),
            ("last_snapshot_term", progress.map_or(0, |it| it.snapshot.term)),
            ("latest_configuration_index", view.map_or(0, |it| it.configuration_index)),
            ("num_peers", peers as u64),
            ("protocol_version", 3),
            ("protocol_version_max", 3),
            ("protocol_version_min", 0),
            ("snapshot_version_max", 1),
            ("snapshot_version_min", 0),
            ("term", view.map_or(facts.last_term, |it| it.term)),
        ];
        let mut stats = section(&numbers);
        stats.extend([
            ("last_contact", last_contact),
            ("latest_configuration", format!("[{}]", servers.iter().map(describe).collect::<Vec<_>>().join(" "))),
            ("state", view.map_or("Leader", |it| it.role.as_str()).to_owned()),
        ]);
        stats
    }

    /// Sets the gauges of the version and of the runtime's tasks; on a server also of the catalog's size and of the members.
    pub(super) fn record_usage(&self, runtime: &Handle) {
        metrics::gauge!(metric::RUNTIME_NUM_GOROUTINES.name).set(runtime.metrics().num_alive_tasks() as f64);
        metrics::gauge!(metric::VERSION.name, "version" => CONSUL_VERSION, "pre_release" => "").set(1);
        let Some(server) = self.server() else { return };
        let context = &server.services().context;
        let datacenter = context.datacenter.to_string();
        let set = |row: &Metric, value: f64| metrics::gauge!(row.name, "datacenter" => datacenter.clone()).set(value);
        let state = context.store.snapshot();
        let (_, usage) = state.usage(&mut WatchSet::off());
        set(&metric::STATE_KV_ENTRIES, state.kv_len() as f64);
        set(&metric::STATE_NODES, usage.nodes as f64);
        set(&metric::STATE_SERVICES, usage.services as f64);
        set(&metric::STATE_SERVICE_INSTANCES, usage.service_instances as f64);
        set(&metric::STATE_BILLABLE_SERVICE_INSTANCES, usage.billable_service_instances as f64);
        for (kind, instances) in usage.connect_service_instances.iter().flatten() {
            let labels = [("datacenter", datacenter.clone()), ("kind", kind.to_string())];
            metrics::gauge!(metric::STATE_CONNECT_INSTANCES.name, &labels).set(*instances as f64);
        }
        if server.raft().is_none() {
            // A server in memory has neither elections nor autopilot. It is the healthy leader of a cluster of one.
            metrics::gauge!(metric::SERVER_IS_LEADER.name).set(1);
            metrics::gauge!(metric::AUTOPILOT_HEALTHY.name).set(1);
            metrics::gauge!(metric::AUTOPILOT_FAILURE_TOLERANCE.name).set(0);
        }
        if self.local.lan().is_some() {
            for (row, role) in [(&metric::MEMBERS_CLIENTS, "node"), (&metric::MEMBERS_SERVERS, "consul")] {
                set(row, self.alive_members(role) as f64);
            }
        }
    }

    /// Counts the members of the LAN pool that are alive and have this role.
    fn alive_members(&self, role: &str) -> usize {
        let members = self.local.lan().map(|pool| pool.members_with_tag("role", role)).unwrap_or_default();
        members.iter().filter(|member| member.status == Status::Alive).count()
    }
}

fn section(numbers: &[(&'static str, u64)]) -> Section {
    numbers.iter().map(|(key, number)| (*key, number.to_string())).collect()
}

fn serf_stats(pool: &Pool) -> Section {
    let stats = pool.stats();
    let [intents, events, queries, _] = stats.queued;
    let mut section = section(&[
        ("coordinate_resets", stats.coordinate_resets),
        ("event_queue", events as u64),
        ("event_time", stats.event_time),
        ("failed", stats.failed as u64),
        ("health_score", stats.health_score.into()),
        ("intent_queue", intents as u64),
        ("left", stats.left as u64),
        ("member_time", stats.member_time),
        ("members", stats.members as u64),
        ("query_queue", queries as u64),
        ("query_time", stats.query_time),
    ]);
    section.insert("encrypted", stats.encrypted.to_string());
    section
}

/// The runtime under Go's words: tasks count as goroutines, and worker threads as `GOMAXPROCS`.
fn runtime_stats() -> Section {
    let runtime = Handle::try_current().map(|runtime| runtime.metrics()).ok();
    let mut section = section(&[
        ("cpu_count", std::thread::available_parallelism().map_or(1, usize::from) as u64),
        ("goroutines", runtime.as_ref().map_or(0, |it| it.num_alive_tasks()) as u64),
        ("max_procs", runtime.as_ref().map_or(0, |it| it.num_workers()) as u64),
    ]);
    let arch = match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    };
    section
        .extend([("arch", arch), ("os", std::env::consts::OS), ("version", "rust")].map(|(key, it)| (key, it.into())));
    section
}
