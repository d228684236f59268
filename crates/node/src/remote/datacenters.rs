//! The agent's cache when it runs on a server. There it holds only the replies of other datacenters.
use std::{fmt, sync::Arc, time::Duration};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use proconsul_backend::{CallError, EncodedBackend, EncodedCall, EncodedReply, Origin, SharedBackend};
use proconsul_router::internal::{CALL_BACKOFF, TimeLimits};
use proconsul_services::{acl::Resolver, call::DatacenterCache};
use proconsul_structs::methods;
use tokio::time::Instant;

use crate::remote::{
    RateLimit, RemoteSettings,
    backend::{Queries, special_path},
    encoded::QueryKey,
    servers::{CallFailure, Request},
    tokens::Tokens,
    upstream::{OTHER_DATACENTER_REFRESH_WAIT, Upstream},
};

/// A server's cache of other datacenters, for [`ServerBackend::attach_cache`](proconsul_services::ServerBackend::attach_cache). It has the
/// rules and limits of a client agent's cache. Dropping it stops its tasks.
pub(crate) struct OtherDatacenters(Queries);

impl OtherDatacenters {
    /// Creates an empty cache in front of a server's backend and resolver. Must be called within a tokio runtime.
    pub(crate) fn new(settings: &RemoteSettings, backend: SharedBackend, resolver: Arc<Resolver>) -> Self {
        let upstream = Arc::new(Forwarded { backend, time_limits: settings.time_limits });
        Self(Queries::new(
            upstream,
            &Arc::new(Tokens::with_resolver(settings, resolver)),
            None,
            settings.entry_fetch_rate,
        ))
    }

    /// Replaces `cache.entry_fetch_rate` and `cache.entry_fetch_max_burst`.
    pub(crate) fn set_entry_fetch_rate(&self, limit: RateLimit) {
        self.0.cache.set_fetch_rate(limit);
    }

    /// Expires entries until the future is dropped.
    pub(crate) async fn run(&self) {
        self.0.cache.expire().await;
    }
}

impl DatacenterCache for OtherDatacenters {
    fn serve(self: Arc<Self>, call: &EncodedCall) -> Option<EncodedReply<'static>> {
        let (path, key, options) = special_path(call).filter(|(path, ..)| path.is_cached())?;
        let call = call.clone();
        Some(Box::pin(async move { self.0.query(path, key, options, call).await }))
    }
}

impl fmt::Debug for OtherDatacenters {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("OtherDatacenters").finish_non_exhaustive()
    }
}

/// The server's own backend. It forwards the cache's requests, because their options do not ask for the cache.
struct Forwarded {
    backend: SharedBackend,
    time_limits: TimeLimits,
}

impl Upstream for Forwarded {
    fn send<'a>(&'a self, request: Request<'a>) -> BoxFuture<'a, Result<Bytes, CallFailure>> {
        Box::pin(async move {
            let unknown =
                || CallFailure::of_forwarded(CallError::Failed("the method is not in the method table".into()));
            let index = methods::find(request.method.name).ok_or_else(unknown)?;
            let mut origin = Origin::local();
            origin.deadline = request.deadline.map(Instant::into_std);
            let call = EncodedCall::from_row(request.method, index, origin, Bytes::copy_from_slice(request.body));
            self.backend.call_encoded(call).await.map_err(CallFailure::of_forwarded)
        })
    }

    fn time_limits(&self) -> TimeLimits {
        self.time_limits
    }

    fn refresh_wait(&self, _: &QueryKey) -> Duration {
        OTHER_DATACENTER_REFRESH_WAIT
    }

    /// The router knows for each datacenter whether it is down, and then fails a call at once.
    fn outage_since(&self) -> Option<Instant> {
        None
    }

    fn retry_pause(&self, failures: u32) -> Duration {
        CALL_BACKOFF.pause(failures, fastrand::u64(..))
    }

    fn random_fraction(&self) -> f64 {
        fastrand::f64()
    }
}
