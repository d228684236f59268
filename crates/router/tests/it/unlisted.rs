//! Calls to one server each, which show what the pool does without a directory's choices.
use std::{ops::Deref, sync::Arc};

use bytes::Bytes;
use proconsul_router::{
    Cause, Connect, Directory, Order, Outgoing, Peer, Policy, Pool, PoolOptions, Router, RouterOptions, SendOptions,
    internal::{PolicyExt, RouterExt, RpcRequest, Target},
};

pub(crate) const READ: Outgoing<'_> =
    Outgoing { method: "Test.Call", body: &[0xc0], repeatable: true, waits: false, timeout: None, caller: None };
pub(crate) const WRITE: Outgoing<'_> = Outgoing { repeatable: false, ..READ };

/// A follower's router, which lists no server. It dereferences to its pool.
#[derive(Clone)]
pub(crate) struct Unlisted(Router);

impl Unlisted {
    pub(crate) fn new(connect: impl Connect, pool: PoolOptions) -> Self {
        let options = RouterOptions { pool, ..RouterOptions::default() };
        Self(Router::with_policy(Directory::new("dc1", "", Order::Consul, 0), connect, options, Policy::CONSUL_LEADER))
    }

    pub(crate) async fn call(&self, to: &Arc<Peer>, call: Outgoing<'_>) -> Result<Bytes, Cause> {
        let request = RpcRequest::new(Target::Peer(to), call, SendOptions::default());
        self.0.send_request(&request).await.map_err(|error| error.cause)
    }
}

impl Deref for Unlisted {
    type Target = Pool;

    fn deref(&self) -> &Pool {
        self.0.pool()
    }
}
