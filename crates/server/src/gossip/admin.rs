//! Requests to the pools through the admin listener.
use std::{collections::BTreeMap, sync::Arc, time::Instant};

use base64::{Engine, engine::general_purpose::STANDARD};
use proconsul_admin::view::{GossipAnswer, GossipRequest, KeyringOperation, KeyringView, MemberStatus, MemberView};
use proconsul_gossip::{KeyOperation, Member, Pool, Status, consul::USER_EVENT_PREFIX};
use proconsul_msgpack::{Wire, to_vec};
use tokio::{sync::Notify, task::JoinHandle};
use uuid::Uuid;

use super::Pools;
use crate::{admin::millis, cluster::Cluster};

/// Version of the form of a user event.
const EVENT_VERSION: i64 = 1;

/// A user event as agents read it.
#[derive(Wire, Default)]
struct UserEvent {
    #[wire("ID")]
    id: String,
    #[wire("n")]
    name: String,
    #[wire("p", omit_empty)]
    payload: Vec<u8>,
    #[wire("nf", omit_empty)]
    node_filter: String,
    #[wire("sf", omit_empty)]
    service_filter: String,
    #[wire("tf", omit_empty)]
    tag_filter: String,
    #[wire("v")]
    version: i64,
}

/// Pools of a server, for its admin listener.
pub(crate) struct AskedPools {
    pub(crate) pools: Arc<Pools>,
    /// Cluster that a leave also leaves.
    pub(crate) cluster: Option<Arc<Cluster>>,
    pub(crate) node: String,
    pub(crate) datacenter: String,
    /// Says that the server has left and is to stop.
    pub(crate) left: Arc<Notify>,
}

impl AskedPools {
    fn pool(&self, wan: bool) -> Result<&Pool, String> {
        if !wan {
            return Ok(&self.pools.lan);
        }
        self.pools
            .wan
            .as_ref()
            .ok_or_else(|| "this node has no WAN pool: only a server with ports.serf_wan has one".to_owned())
    }

    /// Members of a pool by name.
    pub(crate) fn members(&self, wan: bool) -> Result<Vec<MemberView>, String> {
        let (pool, now) = (self.pool(wan)?, Instant::now());
        Ok(pool.members().iter().map(|member| view(member, pool.why(&member.name), now)).collect())
    }

    /// Does what a request asks for. A leave goes on if the future is dropped.
    pub(crate) async fn answer(&self, request: GossipRequest) -> Result<GossipAnswer, String> {
        match request {
            GossipRequest::Join { wan: true, .. } if self.pools.through_gateways => {
                Err("WAN join is disabled when wan federation via mesh gateways is enabled".to_owned())
            }
            GossipRequest::Join { wan, addresses } => {
                let joined = self.pool(wan)?.join(&addresses, true).await;
                joined.map(|nodes| GossipAnswer::Joined { nodes: nodes as u64 }).map_err(|error| error.to_string())
            }
            GossipRequest::Leave => {
                let leaving =
                    leave_and_stop(Some(Arc::clone(&self.pools)), self.cluster.clone(), Arc::clone(&self.left));
                leaving.await.map(|()| GossipAnswer::Left).map_err(|error| error.to_string())
            }
            GossipRequest::ForceLeave { wan, node, prune } => {
                for pool in if wan { vec![self.pool(true)?] } else { self.both() } {
                    if pool.member(&node).is_none() && !wan {
                        continue;
                    }
                    pool.force_leave(&node, prune);
                }
                let is_known = self.both().iter().any(|pool| prune || pool.member(&node).is_some());
                if is_known {
                    Ok(GossipAnswer::ForcedLeave)
                } else {
                    Err(format!("agent: No node found with name '{node}'"))
                }
            }
            GossipRequest::Keyring { operation, key, relay_factor, local_only } => {
                let key = STANDARD.decode(&key).map_err(|error| format!("the key is not base64: {error}"))?;
                let mut answers = Vec::new();
                for wan in [true, false] {
                    if let Ok(pool) = self.pool(wan)
                        && !(wan && local_only)
                    {
                        answers.push(self.change_keys(pool, wan, operation, &key, relay_factor).await?);
                    }
                }
                Ok(GossipAnswer::Keyring { pools: answers })
            }
            GossipRequest::Event { name, payload, node_filter, service_filter, tag_filter } => {
                let payload =
                    STANDARD.decode(&payload).map_err(|error| format!("the payload is not base64: {error}"))?;
                let id = Uuid::new_v4().to_string();
                let event = UserEvent {
                    id: id.clone(),
                    name: name.clone(),
                    payload,
                    node_filter,
                    service_filter,
                    tag_filter,
                    version: EVENT_VERSION,
                };
                let event = to_vec(&event).map_err(|error| error.to_string())?;
                let name = format!("{USER_EVENT_PREFIX}{name}");
                self.pools.lan.fire_event(&name, &event, false).map_err(|error| error.to_string())?;
                Ok(GossipAnswer::Event { id })
            }
            GossipRequest::Rtt { wan, from, to } => self.round_trip(wan, from, to),
        }
    }

    fn both(&self) -> Vec<&Pool> {
        [Some(&self.pools.lan), self.pools.wan.as_ref()].into_iter().flatten().collect()
    }

    async fn change_keys(
        &self,
        pool: &Pool,
        wan: bool,
        operation: KeyringOperation,
        key: &[u8],
        relay_factor: u8,
    ) -> Result<KeyringView, String> {
        let operation = match operation {
            KeyringOperation::List => KeyOperation::List,
            KeyringOperation::Install => KeyOperation::Install,
            KeyringOperation::Use => KeyOperation::Use,
            KeyringOperation::Remove => KeyOperation::Remove,
        };
        let summary = pool.change_keys(operation, key, relay_factor).await.map_err(|error| error.to_string())?;
        let counts =
            |counts: &BTreeMap<String, usize>| counts.iter().map(|(key, count)| (key.clone(), *count as u64)).collect();
        Ok(KeyringView {
            wan,
            datacenter: self.datacenter.clone(),
            segment: String::new(),
            keys: counts(&summary.keys),
            primary_keys: counts(&summary.primary_keys),
            num_nodes: summary.nodes as u64,
            error: summary.error().unwrap_or_default(),
            messages: summary.messages,
        })
    }

    fn round_trip(&self, wan: bool, from: String, to: String) -> Result<GossipAnswer, String> {
        let pool = self.pool(wan)?;
        let own = if wan { format!("{}.{}", self.node, self.datacenter) } else { self.node.clone() };
        let to = if to.is_empty() { own } else { to };
        let coordinate = |name: &String| {
            pool.coordinate(name).ok_or_else(|| format!("Could not find a coordinate for node {name:?}"))
        };
        let distance = coordinate(&from)?.distance(&coordinate(&to)?);
        let ms = distance.ok_or("their coordinates cannot be compared")?.as_secs_f64() * 1e3;
        Ok(GossipAnswer::Rtt { ms, from, to })
    }
}

/// Leaves the cluster and the pools in a separate task, then notifies `left`.
pub(crate) fn leave_and_stop(
    pools: Option<Arc<Pools>>,
    cluster: Option<Arc<Cluster>>,
    left: Arc<Notify>,
) -> JoinHandle<()> {
    tokio::spawn(async move {
        match (cluster, pools) {
            (Some(cluster), _) => cluster.leave().await,
            (None, Some(pools)) => pools.leave().await,
            (None, None) => {}
        }
        left.notify_one();
    })
}

fn view(member: &Member, why: Vec<String>, now: Instant) -> MemberView {
    MemberView {
        name: member.name.to_string(),
        address: member.socket().to_string(),
        status: match member.status {
            Status::None | Status::Alive => MemberStatus::Alive,
            Status::Leaving => MemberStatus::Leaving,
            Status::Left => MemberStatus::Left,
            Status::Failed => MemberStatus::Failed,
        },
        tags: (*member.tags).clone(),
        protocol: member.versions.current,
        protocol_min: member.versions.min,
        protocol_max: member.versions.max,
        since_ms: millis(now.saturating_duration_since(member.since)),
        why,
    }
}
