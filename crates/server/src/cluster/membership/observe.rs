//! Facts for autopilot: members from gossip, the configuration from Raft, and stats from each server.
use std::{
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, SystemTime},
};

use futures_util::future::join_all;
use proconsul_gossip::{Status, consul::ServerMeta, internal::PoolInternals};
use proconsul_raft::{Role, View};
use proconsul_router::{Destination, ErrorChain, Outgoing};
use proconsul_services::autopilot::{Member, Observation, Peer, Presence, ready_servers};
use proconsul_state::WatchSet;
use proconsul_structs::{
    GoDuration, Method,
    methods::status::RaftStats,
    operator::{AutopilotConfig, ServerStats},
    query::DcSpecificRequest,
};
use proconsul_types::internal::metric;
use serde::de::DeserializeOwned;
use tokio::time::Instant;

use super::Membership;
use crate::cluster::{VERSION_TAG, canonical_id};

/// Time that a server has to answer a method of `Status`: Consul's for stats.
const STATUS_TIMEOUT: Duration = Duration::from_secs(1);

/// Time without an answer to heartbeats from which on a follower counts as silent.
const SILENCE_MIN: Duration = Duration::from_secs(2);

/// Last contact of a server that never had one.
const NEVER: GoDuration = GoDuration(-1);

/// Autopilot's members, with the list of gossip that they were read from.
#[derive(Default)]
pub(super) struct CachedMembers {
    servers: Arc<[proconsul_gossip::Member]>,
    members: Arc<[Member]>,
}

impl Membership {
    /// Makes one observation, and publishes autopilot's state.
    pub(super) async fn observe(&self) {
        let stats = self.fetch_stats().await;
        let view = self.parts.raft.view();
        let seen = self.observation(&view, &stats);
        let state = Arc::new(self.autopilot.lock().observe(&seen));
        metrics::gauge!(metric::AUTOPILOT_HEALTHY.name).set(u8::from(state.healthy));
        metrics::gauge!(metric::AUTOPILOT_FAILURE_TOLERANCE.name).set(state.failure_tolerance as f64);
        self.state.send_if_modified(|published| {
            let earlier = std::mem::replace(published, state);
            ready_servers(&earlier).ne(ready_servers(published))
        });
        self.observed.send_replace(Some(Arc::new((view, seen))));
    }

    /// Lists this datacenter's servers in gossip, by id. Of a renamed server's members, the most present one counts.
    pub(super) fn members(&self) -> Arc<[Member]> {
        let servers = self.parts.lan.servers();
        let mut cached = self.cached_members.lock();
        if !Arc::ptr_eq(&cached.servers, &servers) {
            let local = servers.iter().filter(|server| server.tag("dc") == self.parts.datacenter);
            let mut members: Vec<_> = local.filter_map(member).collect();
            members.sort_by(|one, other| (&one.id, one.presence).cmp(&(&other.id, other.presence)));
            members.dedup_by(|one, other| one.id == other.id);
            *cached = CachedMembers { servers, members: members.into() };
        }
        Arc::clone(&cached.members)
    }

    /// Returns true if gossip reports the server with this ID as failed or left.
    pub(crate) fn is_lost(&self, id: &str) -> bool {
        self.members().iter().any(|member| member.id == id && member.presence > Presence::Leaving)
    }

    pub(super) fn stored_config(&self) -> Option<AutopilotConfig> {
        self.parts.store.snapshot().record(&[], &mut WatchSet::off()).1.map(Arc::unwrap_or_clone)
    }

    /// Calls a method of `Status` at a member, which answers it by itself.
    pub(super) async fn ask<M: Method<Reply: DeserializeOwned>>(&self, member: &Member) -> Result<M::Reply, String> {
        let datacenter = self.parts.datacenter.as_str();
        let address = member.address.parse().map_err(|_| format!("{} is no address", member.address))?;
        let request = DcSpecificRequest { datacenter: datacenter.into(), ..DcSpecificRequest::default() };
        let body = proconsul_msgpack::to_vec(&request).map_err(|error| error.to_string())?;
        let method = M::ROW.name;
        let call =
            Outgoing { method, body: &body, repeatable: true, timeout: Some(STATUS_TIMEOUT), ..Outgoing::default() };
        let reply = self.parts.router.call(Destination::Server { datacenter, address }, call).await;
        let reply = reply.map_err(|error| ErrorChain(&error).to_string())?;
        proconsul_msgpack::from_slice(&reply).map_err(|error| error.to_string())
    }

    /// Gathers the stats of the servers that answer, by id.
    async fn fetch_stats(&self) -> BTreeMap<String, ServerStats> {
        let raft = &self.parts.raft;
        // Read first, so that entries which a leader appends during the calls are not taken for lag.
        let last = raft.progress().last;
        let last_contact = raft.last_contact().map_or(NEVER, GoDuration::from);
        let own = (raft.id().to_owned(), ServerStats { last_contact, last_term: last.term, last_index: last.index });
        let members = self.members();
        let others = members.iter().filter(|member| member.id != raft.id() && member.presence <= Presence::Leaving);
        let fetched = join_all(others.map(|member| self.stats_of(member))).await;
        fetched.into_iter().flatten().chain([own]).collect()
    }

    async fn stats_of(&self, member: &Member) -> Option<(String, ServerStats)> {
        let stats = self.ask::<RaftStats>(member).await;
        let stats =
            stats.inspect_err(|error| tracing::debug!(server = member.name, error, "a server sent no stats")).ok()?;
        let last_contact = GoDuration::parse_as_go(&stats.last_contact).unwrap_or(NEVER);
        Some((
            member.id.clone(),
            ServerStats { last_contact, last_term: stats.last_term, last_index: stats.last_index },
        ))
    }

    fn observation(&self, view: &View, stats: &BTreeMap<String, ServerStats>) -> Observation {
        let (followers, snapshot) = (self.parts.raft.progress().followers, self.parts.store.snapshot());
        let peers = view.configuration.servers.iter().map(|server| {
            let contact = followers.iter().find(|it| it.id == server.id).and_then(|it| it.last_contact);
            let (_, node) = snapshot.node_by_id(
                proconsul_state::Peer::LOCAL,
                canonical_id(&server.id).as_bytes(),
                &mut WatchSet::off(),
            );
            Peer {
                id: server.id.clone(),
                address: server.address.clone(),
                voter: server.voter,
                stats: stats.get(&server.id).copied(),
                answers: server.id == self.parts.raft.id() || contact.is_some_and(|silence| silence < SILENCE_MIN),
                meta: node.and_then(|node| node.meta.clone()),
            }
        });
        Observation {
            now: Instant::now().into_std(),
            time: SystemTime::now().into(),
            config: self.stored_config().unwrap_or_else(|| self.parts.config.autopilot.clone()),
            leader: view.leader.as_ref().map(|leader| leader.id.clone()).unwrap_or_default(),
            leading: (view.role == Role::Leader).then_some(view.term),
            peers: peers.collect(),
            members: self.members().to_vec(),
        }
    }
}

fn member(member: &proconsul_gossip::Member) -> Option<Member> {
    let server = ServerMeta::of(member).filter(|server| !server.id.is_empty())?;
    Some(Member {
        id: server.id,
        name: server.name,
        address: server.address.to_string(),
        presence: match server.status {
            Status::None | Status::Alive => Presence::Alive,
            Status::Leaving => Presence::Leaving,
            Status::Failed => Presence::Failed,
            Status::Left => Presence::Left,
        },
        version: server.build.to_string(),
        raft_version: server.raft_version,
        bootstrap: server.bootstrap,
        expect: server.expect,
        read_replica: server.read_replica,
        is_consul: member.tag(VERSION_TAG).is_empty(),
    })
}
