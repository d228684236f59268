//! Supplies the router with the servers of the gossip pools, so that calls can be forwarded to them.
use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use parking_lot::Mutex;
use proconsul_gossip::{Event, Member, MemberChange, Pool, Status, consul::USER_EVENT_PREFIX};
use proconsul_router::{
    Area, Directory, Order, Policy, Router, RouterOptions,
    internal::{PolicyExt, TcpConnectExt},
};
use proconsul_tls::Tls;
use tokio::sync::mpsc::{Receiver, Sender};

use super::{locator::Locator, pools::Own};
use crate::forwarding::to_other_servers;

/// Listener of user events. It gets their Lamport time, their name without Consul's prefix, and their payload.
pub(crate) type UserEventListener = Arc<Mutex<Option<Box<dyn Fn(u64, &str, &Bytes) + Send>>>>;

/// Creates the router of a server. `locator`: other datacenters are reached through mesh gateways.
pub(super) fn router(own: &Own<'_>, tls: &Tls, locator: Option<&Arc<Locator>>, hold: Duration) -> Router {
    let directory = Directory::new(own.datacenter, own.node, Order::Balanced, fastrand::u64(..)).with_leader_checks();
    let connect = to_other_servers(own.datacenter, own.bind_addr, tls, own.cluster);
    let connect = match locator {
        Some(locator) => connect.through(Arc::clone(locator)),
        None => connect,
    };
    Router::with_policy(directory, connect, RouterOptions { hold, ..RouterOptions::default() }, Policy::CONSUL_SERVER)
}

/// What chooses the server that a node calls in its own datacenter.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ChosenBy {
    /// A client agent calls any server that gossip reports as alive.
    Gossip,
    /// A server calls only its leader and the other voters. Raft knows better than gossip whether they work and belong to this cluster,
    /// so a server that gossip has lost stays in the router.
    Raft,
}

/// Tells the router of the members of a pool and of their changes, until the pool ends. Every event goes on to `next`, and user
/// events also to `listener`.
pub(super) async fn follow(
    pool: Pool,
    area: Area,
    chosen_by: ChosenBy,
    router: Router,
    mut events: Receiver<Event>,
    next: Option<Sender<Event>>,
    listener: UserEventListener,
) {
    let report = |change, member: &Member| match (change, chosen_by) {
        (MemberChange::Failed, ChosenBy::Raft) => router.failed(area, member.tag("dc"), &member.name),
        _ => router.member_changed(area, change, member),
    };
    // These members were there before the first event.
    for member in pool.members().iter().filter(|member| !matches!(member.status, Status::Leaving | Status::Left)) {
        report(MemberChange::Joined, member);
        if member.status == Status::Failed {
            report(MemberChange::Failed, member);
        }
    }
    while let Some(event) = events.recv().await {
        if let Event::Member(change, member) = &event {
            report(*change, member);
            router.set_members(area, pool.member_count());
        }
        if let Event::User { time, name, payload } = &event
            && let Some(name) = name.strip_prefix(USER_EVENT_PREFIX)
            && let Some(listener) = &*listener.lock()
        {
            listener(*time, name, payload);
        }
        if let Some(next) = &next {
            // A receiver that is gone has no use for events.
            let _gone = next.send(event).await;
        }
    }
}
