//! The leader task that keeps the catalog's nodes in step with the members of the LAN pool.
use std::{collections::BTreeSet, sync::Arc, time::Duration};

use proconsul_gossip::{Event, Member, MemberChange, Pool, Status, consul::NEW_LEADER_EVENT, internal::PoolInternals};
use proconsul_services::{
    Log,
    members::{self, Here, reconcile, reconcile_reaped},
};
use proconsul_state::{Entry, Outcome, Store};
use proconsul_structs::coordinate::Coordinate;
use proconsul_types::internal::metric;
use tokio::{
    sync::mpsc::Receiver,
    time::{Instant, MissedTickBehavior, interval, sleep_until},
};

use super::{
    grace::{self, Graces},
    point::point,
    rumours::Rumours,
};
use crate::cluster::canonical_id;

/// Interval at which all members are compared with the catalog.
const RECONCILE_INTERVAL: Duration = Duration::from_secs(60);

/// Interval at which this server's network coordinate is written.
pub(crate) const COORDINATE_INTERVAL: Duration = Duration::from_secs(15);

/// Origin of the catalog at the start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CatalogOrigin {
    /// It is this cluster's own: agents that the pool does not know are removed.
    Own,
    /// It was restored for inspection, and keeps its agents. Only members change it.
    Restored,
    /// It came through Raft, and may know agents that gossip has not found again yet. They get one interval for that.
    Replicated,
}

/// Keeps the catalog up to date with the pool.
#[derive(Clone)]
pub(crate) struct Leader {
    pub(crate) pool: Pool,
    pub(crate) store: Arc<Store>,
    pub(crate) log: Arc<dyn Log>,
    pub(crate) here: Here,
    pub(crate) catalog_origin: CatalogOrigin,
}

impl Leader {
    /// Announces this leader, then follows the pool until the future is dropped.
    pub(crate) async fn run(self, mut events: Receiver<Event>) {
        if let Err(error) = self.pool.fire_event(NEW_LEADER_EVENT, self.here.node.as_bytes(), false) {
            tracing::warn!(%error, "this leader did not announce itself");
        }
        let mut compare = interval(RECONCILE_INTERVAL);
        let mut coordinate = interval(COORDINATE_INTERVAL);
        for ticks in [&mut compare, &mut coordinate] {
            ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        }
        let mut reaps = self.catalog_origin == CatalogOrigin::Own;
        let mut rumours = Rumours::default();
        let graces = &mut Graces::default();
        loop {
            let due = rumours.next_due().into_iter().chain(graces.next_due()).min();
            tokio::select! {
                event = events.recv() => match event {
                    Some(Event::Member(change, member)) => self.follow(change, &member, &mut rumours, graces).await,
                    Some(_) => {}
                    None => return,
                },
                () = sleep_until(due.unwrap_or_else(Instant::now)), if due.is_some() => {
                    for name in [rumours.take_due(Instant::now()), graces.take_due(Instant::now())].concat() {
                        if let Some(member) = self.pool.member(&name) {
                            self.reconcile(&member, status(member.status), graces).await;
                        }
                    }
                }
                _ = compare.tick() => {
                    self.compare_all(reaps, &rumours, graces).await;
                    reaps = self.catalog_origin != CatalogOrigin::Restored;
                }
                _ = coordinate.tick() => self.write_coordinate().await,
            }
        }
    }

    async fn follow(&self, change: MemberChange, member: &Member, rumours: &mut Rumours, graces: &mut Graces) {
        if change == MemberChange::Joined && member.tag("role") == "consul" && *member.name != *self.here.node {
            rumours.server_joined(Instant::now());
        }
        if change == MemberChange::Failed {
            let servers = self.pool.servers();
            let is_a_server_away = servers.iter().any(|it| it.status != Status::Alive && it.name != member.name);
            if rumours.defer(&member.name, is_a_server_away, Instant::now()) {
                return;
            }
        }
        let reaped = change == MemberChange::Reaped;
        self.reconcile(member, if reaped { members::Status::Reaped } else { status(member.status) }, graces).await;
    }

    async fn compare_all(&self, reaps: bool, rumours: &Rumours, graces: &mut Graces) {
        let began = Instant::now();
        let members = self.pool.members();
        for member in members.iter().filter(|member| !rumours.is_deferred(&member.name)) {
            self.reconcile(member, status(member.status), graces).await;
        }
        if reaps {
            let known: BTreeSet<String> = members.iter().map(|member| member.name.to_string()).collect();
            for entry in reconcile_reaped(&known, &self.store.snapshot(), &self.here) {
                self.append(entry).await;
            }
        }
        metrics::histogram!(metric::LEADER_RECONCILE.name).record(began.elapsed().as_secs_f64() * 1000.0);
    }

    async fn reconcile(&self, member: &Member, status: members::Status, graces: &mut Graces) {
        if status != members::Status::Failed {
            graces.release(&member.name, status == members::Status::Alive);
        } else if graces.holds(&member.name, member.tag(grace::TAG), Instant::now(), grace::unix_time()) {
            return;
        }
        if self.catalog_origin == CatalogOrigin::Restored && *member.name == *self.here.node {
            return;
        }
        let versions = member.versions;
        let mut tags = (*member.tags).clone();
        if let Some(id) = tags.get_mut("id") {
            *id = canonical_id(id);
        }
        let member = members::Member {
            name: member.name.to_string(),
            address: member.address,
            tags,
            status,
            protocol: [versions.min, versions.max, versions.current],
        };
        if let Some(entry) = reconcile(&member, &self.store.snapshot(), &self.here)
            && self.append(entry).await
        {
            tracing::info!(member = member.name, ?status, "a gossip member's state is in the catalog now");
        }
    }

    /// Writes this server's coordinate, once there is somebody to measure a distance to.
    async fn write_coordinate(&self) {
        let own = self.pool.coordinate(&self.here.node).filter(|_| self.catalog_origin == CatalogOrigin::Own);
        let Some(own) = own.filter(|own| own.vec.iter().any(|value| *value != 0.0)) else { return };
        let update =
            Coordinate { node: self.here.node.as_str().into(), coord: Some(point(own)), ..Coordinate::default() };
        self.append(Entry::Coordinates(Box::new(Some(vec![update])))).await;
    }

    /// Appends an entry, and returns whether it took effect.
    async fn append(&self, entry: Entry) -> bool {
        let fault = match self.log.append(entry).outcome().await {
            Ok(Outcome::Error(text)) => text.into(),
            Ok(_) => return true,
            Err(fault) => fault,
        };
        tracing::warn!(%fault, "a member's state was not written to the catalog; it is compared again in a minute");
        false
    }
}

fn status(status: Status) -> members::Status {
    match status {
        Status::None | Status::Alive => members::Status::Alive,
        Status::Leaving => members::Status::Leaving,
        Status::Left => members::Status::Left,
        Status::Failed => members::Status::Failed,
    }
}
