//! `proconsul doctor cluster`: asks a proconsul or Consul cluster about its servers and its data. It changes nothing.
mod diagnose; // from facts to findings
mod stored_only; // fields of config entries that have no effect
mod versions; // versions of Consul, and features of newer ones

use std::{
    collections::BTreeSet,
    io::{self, Read},
    time::Duration,
};

use anyhow::{Context, Result};
use clap::Args;
use proconsul_msgpack::GoStr;
use proconsul_netrpc::client::CallError;
use proconsul_services::{
    acl::spellings,
    duties::{self, Duty},
};
use proconsul_state::Snapshot;
use proconsul_structs::{
    acl::AclPolicyBatchGetRequest,
    catalog::ServiceSpecificRequest,
    methods::{acl, catalog, operator, status},
    operator::{AutopilotServerHealth, RaftServer},
    query::DcSpecificRequest,
    snapshot::SnapshotOp,
    status::EmptyReadRequest,
};
use proconsul_types::WireText;
use serde_json::{Value, json};
use tokio::runtime::{self, Runtime};

use self::versions::{Agent, NewerAddresses};
use super::{
    Unhealthy,
    finding::{Finding, Severity},
    records, report,
};
use crate::{operator::Remote, print, snapshot::stream::Stream};

/// Time limit for the question to a server that is not known to be healthy.
const PROBE_TIME_MAX: Duration = Duration::from_secs(3);

const HEADER: [&str; 8] = ["Node", "Address", "State", "Voter", "Healthy", "Last Contact", "Last Index", "Behind"];

/// Arguments of `proconsul doctor cluster`.
#[derive(Debug, Args)]
pub(crate) struct Arguments {
    #[command(flatten)]
    remote: Remote,
    /// The servers' primary_datacenter, which changes no finding.
    #[arg(long, value_name = "NAME")]
    primary_datacenter: Option<String>,
    /// Skip the search for unsupported leader tasks, features of newer versions and faulty records, which downloads all data into memory.
    #[arg(long, conflicts_with = "primary_datacenter")]
    no_leader_tasks: bool,
}

/// Answers of a cluster, without judgement.
#[derive(Default)]
struct Facts {
    peers: Vec<Peer>,
    /// Leader tasks that the cluster uses and proconsul lacks; `None`: not known.
    duties: Option<Vec<&'static Duty>>,
    /// Servers and client agents whose version is known.
    agents: Vec<Agent>,
    newer_addresses: NewerAddresses,
    /// Fields of config entries that have no effect.
    stored_only: Vec<String>,
    /// Spellings of each service name that has more than one.
    spellings: Vec<BTreeSet<GoStr>>,
    /// Findings about stored policies and JWT providers.
    of_records: Vec<Finding>,
    /// Failure of the question to the server of the command line, which is asked only if it knows no leader.
    own_failure: Option<Failure>,
    /// Errors of questions that were not answered.
    unanswered: Vec<String>,
}

/// A server of the Raft configuration.
#[derive(Default)]
struct Peer {
    server: RaftServer,
    /// The leader's opinion; `None`: it has none yet, or there is no leader.
    health: Option<AutopilotServerHealth>,
    /// Failure of the question to the server itself.
    failure: Option<Failure>,
    /// It has ACLs enabled; `None`: it did not answer.
    acls: Option<bool>,
}

enum Failure {
    Unreachable,
    /// It answered with this error.
    Refused(String),
}

impl Peer {
    /// True if it has a vote; `None`: only its address is known.
    fn votes(&self) -> Option<bool> {
        (!self.server.id.is_empty()).then_some(self.server.voter)
    }

    fn is_healthy(&self) -> bool {
        self.health.as_ref().is_some_and(|health| health.healthy)
    }

    /// Time since it heard the leader, in words.
    fn last_contact(&self) -> Option<String> {
        self.stats()
            .map(|stats| if self.never_heard_leader() { "never".to_owned() } else { stats.last_contact.to_string() })
    }

    /// Autopilot reports a negative time for a server that has heard no leader since its start.
    fn never_heard_leader(&self) -> bool {
        self.stats().is_some_and(|stats| stats.last_contact.0 < 0)
    }

    /// The leader's figures, if the server ever told it any.
    fn stats(&self) -> Option<&AutopilotServerHealth> {
        self.health.as_ref().filter(|health| health.last_index > 0)
    }
}

impl Facts {
    fn leader(&self) -> Option<&Peer> {
        self.peers.iter().find(|peer| peer.server.leader)
    }

    fn voters(&self) -> impl Iterator<Item = &Peer> {
        self.peers.iter().filter(|peer| peer.server.voter)
    }

    fn quorum(&self) -> usize {
        self.voters().count() / 2 + 1
    }

    /// Number of healthy voters that may fail.
    fn tolerance(&self) -> usize {
        self.voters().filter(|peer| peer.is_healthy()).count().saturating_sub(self.quorum())
    }

    /// Number of the leader's entries that a peer lacks.
    fn behind(&self, peer: &Peer) -> Option<u64> {
        Some(self.leader()?.stats()?.last_index.saturating_sub(peer.stats()?.last_index))
    }
}

pub(super) fn run(arguments: &Arguments, json: bool) -> Result<()> {
    let runtime = runtime::Builder::new_current_thread().enable_all().build()?;
    let mut facts = runtime.block_on(examine(&arguments.remote))?;
    if !arguments.no_leader_tasks && facts.leader().is_some() {
        match download(&runtime, arguments) {
            Ok((snapshot, is_secondary)) => {
                facts.duties = Some(duties::missing(&snapshot.tables, is_secondary));
                facts.newer_addresses = NewerAddresses::of(&snapshot.tables);
                facts.stored_only = stored_only::fields(&snapshot.tables);
                facts.of_records = records::diagnose(&snapshot.tables);
                facts.spellings = spellings::conflicts(&snapshot.tables);
            }
            Err(error) => facts.unanswered.push(format!("the leader tasks in use are not known: {error:#}")),
        }
    }
    let findings = diagnose::diagnose(&facts);
    let server = format!("the cluster of {}", arguments.remote.at.address());
    let count = findings.iter().filter(|finding| finding.severity == Severity::Problem).count();
    if json {
        let report = json!({
            "ok": count == 0,
            "servers": facts.peers.iter().map(|peer| peer_json(&facts, peer)).collect::<Value>(),
            "failure_tolerance": facts.tolerance(),
            "missing_duties": facts.duties.as_ref().map(|duties| duties.iter().map(|duty| duty.name).collect::<Value>()),
            "versions": {"servers": versions::counts(&facts.agents, true), "agents": versions::counts(&facts.agents, false)},
            "findings": report::findings_json(&findings),
        });
        print::value(&report, true);
    } else {
        print::line(&text(&facts));
        report::print_findings(&server, &findings);
    }
    if count > 0 { Err(Unhealthy::Problems { server, count }.into()) } else { Ok(()) }
}

async fn examine(remote: &Remote) -> Result<Facts> {
    remote.at.require_server_port("`doctor cluster`")?;
    let peers = servers(remote).await?.into_iter().map(|server| Peer { server, ..Peer::default() }).collect();
    let mut facts = Facts { peers, ..Facts::default() };
    let mut health = Vec::new();
    if facts.leader().is_some() {
        match remote.call_server::<operator::ServerHealth>(&remote.query()).await {
            Ok(reply) => health = reply.servers.unwrap_or_default(),
            Err(error) => facts.unanswered.push(format!("the servers' health is not known: {error:#}")),
        }
        let nodes = remote.call_server::<catalog::ListNodes>(&remote.query()).await.unwrap_or_else(|error| {
            facts.unanswered.push(format!("the agents' versions are not known: {error:#}"));
            Default::default()
        });
        facts.agents = versions::agents(&health, nodes.nodes.iter().flatten().map(|node| &**node));
    } else {
        facts.own_failure = probe(remote, remote.at.address()).await;
    }
    let has_leader = facts.leader().is_some();
    for peer in &mut facts.peers {
        peer.health = health.iter().find(|health| health.id == peer.server.id).cloned();
        if !peer.is_healthy() {
            peer.failure = probe(remote, &peer.server.address.to_str_lossy()).await;
        }
        if has_leader && !matches!(peer.failure, Some(Failure::Unreachable)) {
            peer.acls = has_acls(remote, &peer.server.address.to_str_lossy()).await;
        }
    }
    Ok(facts)
}

/// Reads the server's own Raft configuration. One that has not heard a leader since its start tells only the addresses.
async fn servers(remote: &Remote) -> Result<Vec<RaftServer>> {
    let mut stale = remote.query();
    stale.query_options.allow_stale = true;
    match remote.call_server::<operator::RaftGetConfiguration>(&stale).await {
        Err(error) if error.to_string().contains("No cluster leader") => {
            let server = |address| RaftServer { address, node: "(unknown)".into(), ..RaftServer::default() };
            Ok(remote.call_server::<status::Peers>(&stale).await?.into_iter().map(server).collect())
        }
        reply => Ok(reply?.servers.unwrap_or_default()),
    }
}

/// Asks a server the question by which its leader judges it.
async fn probe(remote: &Remote, address: &str) -> Option<Failure> {
    let error =
        remote.call_at::<status::RaftStats>(address, PROBE_TIME_MAX, &EmptyReadRequest::default()).await.err()?;
    Some(match error.downcast_ref() {
        Some(CallError::Answered(text)) => Failure::Refused(text.to_string()),
        _ => Failure::Unreachable,
    })
}

/// Asks a server whether it has ACLs enabled; `None`: it does not answer. A server without them rejects every ACL method before it
/// forwards anything, and one with them answers this stale read itself.
async fn has_acls(remote: &Remote, address: &str) -> Option<bool> {
    let mut request =
        AclPolicyBatchGetRequest { datacenter: remote.datacenter(), ..AclPolicyBatchGetRequest::default() };
    request.query_options.allow_stale = true;
    let Err(error) = remote.call_at::<acl::PolicyBatchRead>(address, PROBE_TIME_MAX, &request).await else {
        return Some(true);
    };
    match error.downcast_ref()? {
        CallError::Answered(text) if *text == WireText::ACL_DISABLED.as_str() => Some(false),
        // Any other error, such as a rate limit error, may have come before the server looked at its ACLs.
        CallError::Answered(text) => {
            ["ACL", "Permission denied"].iter().any(|word| text.to_string().contains(word)).then_some(true)
        }
        _ => None,
    }
}

/// Reads a snapshot as it arrives, and returns it with whether the datacenter is a secondary one. It holds the cluster's secrets, so
/// it is never written to disk.
fn download(runtime: &Runtime, arguments: &Arguments) -> Result<(Snapshot, bool)> {
    let remote = &arguments.remote;
    let datacenter = runtime.block_on(datacenter(remote))?;
    let is_secondary = arguments.primary_datacenter.as_ref().is_some_and(|name| datacenter != *name.to_lowercase());
    let stale = remote.query().query_options.allow_stale;
    let mut stream = runtime.block_on(Stream::open_in(datacenter, &remote.at, SnapshotOp::SAVE, stale))?;
    runtime.block_on(stream.finish())?;
    let (_, first) = runtime.block_on(stream.answer())?;
    let archive = first.as_slice().chain(Download { runtime, stream });
    let (_, snapshot) = proconsul_server::internal::read_snapshot(archive).map_err(anyhow::Error::msg)?;
    Ok((snapshot, is_secondary))
}

/// Name of the datacenter, which a request for a snapshot must have: from the flag, or from the servers in the catalog.
async fn datacenter(remote: &Remote) -> Result<GoStr> {
    let DcSpecificRequest { datacenter, query_options, .. } = remote.query();
    if !datacenter.is_empty() {
        return Ok(datacenter);
    }
    let request =
        ServiceSpecificRequest { service_name: "consul".into(), query_options, ..ServiceSpecificRequest::default() };
    let servers = remote.call_server::<catalog::ServiceNodes>(&request).await?.service_nodes.unwrap_or_default();
    Ok(servers.first().context("the catalog shows no server: give --token, or --dc")?.datacenter.clone())
}

/// Blocking reader of a snapshot's stream.
struct Download<'a> {
    runtime: &'a Runtime,
    stream: Stream,
}

impl Read for Download<'_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        self.runtime.block_on(self.stream.read(into)).map_err(io::Error::other)
    }
}

fn text(facts: &Facts) -> String {
    fn known(value: Option<impl ToString>) -> String {
        value.map_or_else(|| "-".to_owned(), |value| value.to_string())
    }
    let row = |peer: &Peer| {
        [
            peer.server.node.to_string(),
            peer.server.address.to_string(),
            if peer.server.leader { "leader" } else { "follower" }.to_owned(),
            known(peer.votes()),
            known(peer.health.as_ref().map(|health| health.healthy)),
            known(peer.last_contact()),
            known(peer.stats().map(|stats| stats.last_index)),
            known(facts.behind(peer)),
        ]
    };
    let table = print::columns_under(HEADER, facts.peers.iter().map(row));
    if facts.leader().is_none() {
        return table;
    }
    let duties = match facts.duties.as_deref() {
        None => "not known".to_owned(),
        Some([]) => "none".to_owned(),
        Some(duties) => duties.iter().map(|duty| duty.name).collect::<Vec<_>>().join(", "),
    };
    let versions = |of_servers| {
        let counts = versions::counts(&facts.agents, of_servers);
        let counts: Vec<_> =
            counts.iter().map(|(version, count)| format!("{} ({count})", print::printable(version))).collect();
        if counts.is_empty() { "none".to_owned() } else { counts.join(", ") }
    };
    format!(
        "{table}\n\nVoters: {}, quorum: {}, failure tolerance: {}\nVersions of servers: {}; of agents: {}\n\
         Leader tasks in use that proconsul lacks: {duties}",
        facts.voters().count(),
        facts.quorum(),
        facts.tolerance(),
        versions(true),
        versions(false),
    )
}

fn peer_json(facts: &Facts, peer: &Peer) -> Value {
    json!({
        "id": peer.server.id.to_string(),
        "node": peer.server.node.to_string(),
        "address": peer.server.address.to_string(),
        "leader": peer.server.leader,
        "voter": peer.votes(),
        "healthy": peer.health.as_ref().map(|health| health.healthy),
        "last_contact": peer.last_contact(),
        "acls": peer.acls,
        "last_index": peer.stats().map(|stats| stats.last_index),
        "behind": facts.behind(peer),
    })
}
