//! The connections and the watches that all users of one agent share.
//!
//! An agent accepts 200 connections from one address, for all programs of its host, and without [HTTP/2](super::http2) each blocking
//! query holds one. So identical watches share one query, at most [`BLOCKING_WATCHES_MAX`] watches of upstreams use blocking queries, and
//! all other requests queue for a few connections.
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

/// Most watches of upstreams that have a blocking query of their own. The others are read again when one of their signals changes.
const BLOCKING_WATCHES_MAX: usize = 32;

/// Most requests to one datacenter that are in flight and do not block. A datacenter that is down delays only the requests to it.
const REQUESTS_MAX: usize = 8;

/// Most connections that are kept between requests.
const IDLE_MAX: usize = 8;

/// Time after which an idle connection is not used again, because it may have fallen silent.
const IDLE_TIME_MAX: Duration = Duration::from_secs(5);

/// The pools of this process. Each has one runtime, because its tasks and sockets end with that runtime.
static POOLS: Mutex<Vec<(runtime::Id, Weak<Pool>)>> = Mutex::new(Vec::new());

pub(super) struct Pool {
    pub(super) agent: Agent,
    /// The watches by their requests' targets, and by whether they may do without a blocking query.
    pub(super) watches: Mutex<HashMap<(String, bool), Weak<Shared>>>,
    pub(super) blocking_watches: Semaphore,
    /// Interrupts the watches that are waiting.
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

    /// Makes a request that does not block, when it has its turn.
    pub(crate) async fn send(&self, request: &Request) -> Result<Reply, Error> {
        self.pool().send(request).await
    }

    /// Lets every watch read its value again on a new connection. By itself, a blocking query notices neither a silent connection nor, in
    /// Consul, a deleted token before its wait is over.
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

    /// Returns a session, with an idle connection if there is one.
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
