//! The connections to a Consul agent, and the watches of its resources, that all tasks of one tokio runtime share.
//!
//! By default an agent accepts 200 connections from one IP address, for all programs on that host together. Without [HTTP/2](super::http2),
//! each blocking query (long poll) occupies one connection. To save connections, identical watches share one query, at most
//! [`BLOCKING_WATCHES_MAX`] watches of called services use blocking queries, and non-blocking requests queue for a few connections.
use std::{
    collections::HashMap,
    sync::{Arc, Weak},
    time::Duration,
};

use parking_lot::Mutex;
use tokio::{
    runtime::{self, Handle},
    sync::{Semaphore, watch},
    time::Instant,
};

use super::{Reply, Request, Session, http2::Http2Connections, watch::Shared};
use crate::{Agent, Error};

/// The maximum number of watches of upstream services that each run their own blocking query (long poll) to the Consul agent.
///
/// Further watches share blocking queries on a few summary lists, such as the list of all services, and reread their data when one changes.
const BLOCKING_WATCHES_MAX: usize = 32;

/// The maximum number of non-blocking requests in flight to one datacenter. The limit is per datacenter, so that a datacenter that is down
/// does not delay requests to the others.
const REQUESTS_MAX: usize = 8;

/// The maximum number of idle connections to the agent that are kept for reuse.
const IDLE_MAX: usize = 8;

/// A connection that has been idle for this long is not reused, because it may have died without being closed.
const IDLE_TIME_MAX: Duration = Duration::from_secs(5);

/// All connection pools of this process. Each pool belongs to one tokio runtime, because its tasks and sockets stop working when that
/// runtime shuts down.
static POOLS: Mutex<Vec<(runtime::Id, Weak<Pool>)>> = Mutex::new(Vec::new());

pub(super) struct Pool {
    pub(super) agent: Agent,
    /// The running watches. The key is the request's path and query, and a flag that is true if the watch always needs its own blocking
    /// query.
    pub(super) watches: Mutex<HashMap<(String, bool), Weak<Shared>>>,
    pub(super) blocking_watches: Semaphore,
    /// Tells every watch to abandon its blocking query in flight, and to read its resource again on a new connection.
    pub(super) restarts: watch::Sender<()>,
    pub(super) http2: Arc<Http2Connections>,
    turns: Mutex<HashMap<String, Weak<Semaphore>>>,
    idle: Mutex<Vec<(Instant, Session)>>,
}

impl Agent {
    pub(super) fn pool(&self) -> Arc<Pool> {
        let runtime = Handle::current().id();
        let mut pools = POOLS.lock();
        pools.retain(|(_, pool)| pool.strong_count() > 0);
        let mut of_runtime = pools.iter().filter(|(id, _)| *id == runtime).filter_map(|(_, pool)| pool.upgrade());
        of_runtime.find(|pool| Arc::ptr_eq(&pool.agent.0, &self.0)).unwrap_or_else(|| {
            let pool = Arc::new(Pool {
                agent: self.clone(),
                watches: Mutex::default(),
                blocking_watches: Semaphore::new(BLOCKING_WATCHES_MAX),
                restarts: watch::Sender::new(()),
                http2: Arc::default(),
                turns: Mutex::default(),
                idle: Mutex::default(),
            });
            pools.push((runtime, Arc::downgrade(&pool)));
            pool
        })
    }

    /// Sends a non-blocking request to the agent. It first waits if too many requests to the same datacenter are in flight.
    pub(crate) async fn send(&self, request: &Request) -> Result<Reply, Error> {
        self.pool().send(request).await
    }

    /// Makes the watches abandon their blocking queries, and read their values again on new connections.
    ///
    /// Until its wait time is over, a blocking query does not notice a dead connection. With Consul, it does not notice a deleted ACL token
    /// either.
    pub(crate) fn restart_watches(&self) {
        let pool = self.pool();
        pool.idle.lock().clear();
        pool.http2.discard_all();
        pool.restarts.send_replace(());
    }
}

impl Pool {
    pub(super) async fn send(&self, request: &Request) -> Result<Reply, Error> {
        let turns = self.turns_of(&request.datacenter);
        let _turn = turns.acquire().await;
        let mut session = self.session();
        let reply = session.send(request).await?;
        let mut idle = self.idle.lock();
        if idle.len() < IDLE_MAX {
            idle.push((Instant::now(), session));
        }
        Ok(reply)
    }

    /// Returns a `Session` for sending requests to the agent. It reuses an idle connection if there is one.
    pub(super) fn session(&self) -> Session {
        let mut idle = self.idle.lock();
        idle.retain(|(since, _)| since.elapsed() < IDLE_TIME_MAX);
        idle.pop().map_or_else(|| Session::of(self), |(_, session)| session)
    }

    fn turns_of(&self, datacenter: &str) -> Arc<Semaphore> {
        let mut all = self.turns.lock();
        all.retain(|_, turns| turns.strong_count() > 0);
        all.get(datacenter).and_then(Weak::upgrade).unwrap_or_else(|| {
            let turns = Arc::new(Semaphore::new(REQUESTS_MAX));
            all.insert(datacenter.to_owned(), Arc::downgrade(&turns));
            turns
        })
    }
}
