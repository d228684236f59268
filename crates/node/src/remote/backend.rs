//! Chooses the path of a call by its method and its query options.
use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use proconsul_backend::{CallError, EncodedBackend, EncodedCall, EncodedReply};
use proconsul_client::{internal::persistence_of, views::Source};
use proconsul_msgpack::from_slice;
use proconsul_structs::{GoDuration, query::QueryOptions};
use proconsul_trace::Span;
use proconsul_types::MethodRow;
use tokio::time::Instant;

use crate::remote::{
    RateLimit, Remote,
    cache::{Cache, Read},
    encoded::QueryKey,
    flights::Flights,
    servers::Request,
    tokens::Tokens,
    upstream::Upstream,
};

/// The method that a subscription can serve.
pub(crate) const HEALTH: &str = "Health.ServiceNodes";

/// Methods whose replies the cache keeps: those that Consul's agent caches for `?cached`, the lookups of DNS, and the servers' default
/// for intentions.
const CACHEABLE: [&str; 12] = [
    HEALTH,
    "Catalog.ListDatacenters",
    "Catalog.ListNodes",
    "Catalog.ListServices",
    "Catalog.NodeServices",
    "Catalog.ServiceNodes",
    "Catalog.VirtualIPForService",
    "ConnectCA.Roots",
    "DiscoveryChain.Get",
    "Intention.Check",
    "Intention.Match",
    "PreparedQuery.Execute",
];

/// Path of a query that is not simply sent to a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Path {
    /// A cache entry that is kept current.
    Followed,
    /// A cache entry that expires by the caller's `max-age`.
    Expiring,
    /// A call, or the last reply if no server responds.
    OrLastReply,
    /// A view if a subscription can serve the query, else a shared blocking query.
    Streamed,
    /// A shared blocking query.
    Shared,
}

impl Path {
    /// Returns true if the caller has asked for the cache.
    pub(crate) fn is_cached(self) -> bool {
        matches!(self, Self::Followed | Self::Expiring | Self::OrLastReply)
    }

    fn of(method: &MethodRow, options: &QueryOptions) -> Option<Self> {
        let blocks = method.blocking && options.min_query_index > 0;
        let may_cache = options.allow_stale && !options.require_consistent && CACHEABLE.contains(&method.name);
        if may_cache && options.use_cache {
            Some(if method.blocking { Self::Followed } else { Self::Expiring })
        } else if blocks {
            Some(if method.name == HEALTH && !options.require_consistent { Self::Streamed } else { Self::Shared })
        } else {
            (may_cache && options.stale_if_error.positive().is_some()).then_some(Self::OrLastReply)
        }
    }
}

pub(crate) struct RemoteBackend(pub(crate) Remote);

impl EncodedBackend for RemoteBackend {
    fn call_encoded(&self, call: EncodedCall) -> EncodedReply<'_> {
        let parts = &*self.0.0;
        match special_path(&call) {
            Some((path, key, options)) => {
                let mut span = Span::child(if options.min_query_index > 0 { "blocking query" } else { "agent cache" });
                span.set("rpc.method", call.method.name);
                Box::pin(span.instrument(parts.queries.query(path, key, options, call)))
            }
            None => Box::pin(async move { Ok(parts.servers.call(plain_request(&call)).await?) }),
        }
    }
}

pub(crate) fn special_path(call: &EncodedCall) -> Option<(Path, QueryKey, QueryOptions)> {
    if !call.method.changes_nothing() {
        return None;
    }
    let options = from_slice(&call.body).ok()?;
    Some((Path::of(call.method, &options)?, QueryKey::of(call.method, &call.body, &options)?, options))
}

fn plain_request(call: &EncodedCall) -> Request<'_> {
    let deadline = call.origin.deadline.map(Instant::from_std);
    Request { method: call.method, body: &call.body, waits: false, persistence: persistence_of(call.method), deadline }
}

/// The cache and the shared blocking queries in front of one source of replies.
pub(crate) struct Queries {
    upstream: Arc<dyn Upstream>,
    flights: Arc<Flights>,
    pub(crate) cache: Cache,
}

impl Queries {
    pub(crate) fn new(
        upstream: Arc<dyn Upstream>,
        tokens: &Arc<Tokens>,
        subscriptions: Option<Arc<dyn Source>>,
        fetch_rate: RateLimit,
    ) -> Self {
        let flights = Flights::new(&upstream);
        let cache = Cache::new(&upstream, &flights, tokens, subscriptions, fetch_rate);
        Self { upstream, flights, cache }
    }

    /// The parts are boxed, so that a query that waits holds only the state of its own path.
    pub(crate) async fn query(
        &self,
        path: Path,
        key: QueryKey,
        options: QueryOptions,
        call: EncodedCall,
    ) -> Result<Bytes, CallError> {
        let until = Instant::now() + self.wait_of(&options, &call);
        let read = Read { key: &key, options: &options, until };
        let cached = match path {
            Path::Followed => Box::pin(self.cache.followed(read)).await?,
            Path::Expiring => Box::pin(self.cache.expiring(read)).await?,
            Path::OrLastReply => Box::pin(self.cache.call_or_last_reply(read)).await?,
            Path::Streamed => Box::pin(self.cache.streamed(read)).await,
            Path::Shared => None,
        };
        if let Some((reply, status)) = cached {
            call.cache_report.iter().for_each(|report| report.set(status));
            return Ok(reply);
        }
        call.cache_report.iter().for_each(|report| report.set(proconsul_backend::CacheStatus::Miss));
        // On a server, a request that still asked for the cache would come back here.
        let options = QueryOptions { use_cache: false, stale_if_error: GoDuration::ZERO, ..options };
        if !call.method.blocking || options.min_query_index == 0 {
            return Ok(self.upstream.send(Request { body: &key.request(&options), ..plain_request(&call) }).await?);
        }
        drop(call);
        // A wait of zero would mean the server's default.
        let left = until.saturating_duration_since(Instant::now()).max(Duration::from_nanos(1));
        Ok(self.flights.wait(&key, &options, left).await?)
    }

    /// Returns the time for which a blocking query may wait.
    fn wait_of(&self, options: &QueryOptions, call: &EncodedCall) -> Duration {
        let limits = self.upstream.time_limits();
        let wait = options.max_query_time.positive().unwrap_or(limits.default_query_time).min(limits.max_query_time);
        let left = |deadline| Instant::from_std(deadline).saturating_duration_since(Instant::now());
        call.origin.deadline.map_or(wait, |deadline| wait.min(left(deadline)))
    }
}

#[cfg(test)]
mod tests {
    use proconsul_structs::METHODS;

    use super::*;

    fn row(name: &str) -> &'static MethodRow {
        METHODS.iter().find(|row| row.name == name).unwrap()
    }

    #[test]
    fn every_cacheable_method_only_reads() {
        assert!(CACHEABLE.iter().all(|name| row(name).changes_nothing()));
    }

    #[test]
    fn the_method_and_the_options_choose_the_path() {
        for (method, wishes, expected) in [
            (HEALTH, "", None),
            (HEALTH, "stale cached", Some(Path::Followed)),
            (HEALTH, "stale cached index", Some(Path::Followed)),
            (HEALTH, "cached", None),
            (HEALTH, "index", Some(Path::Streamed)),
            (HEALTH, "index consistent", Some(Path::Shared)),
            (HEALTH, "stale if-error", Some(Path::OrLastReply)),
            (HEALTH, "if-error", None),
            ("PreparedQuery.Execute", "stale cached", Some(Path::Expiring)),
            ("PreparedQuery.Execute", "index", None),
            ("KVS.Get", "stale cached if-error", None),
            ("KVS.Get", "stale cached index", Some(Path::Shared)),
        ] {
            let options = QueryOptions {
                allow_stale: wishes.contains("stale"),
                use_cache: wishes.contains("cached"),
                require_consistent: wishes.contains("consistent"),
                min_query_index: wishes.contains("index").into(),
                stale_if_error: GoDuration(wishes.contains("if-error").into()),
                ..QueryOptions::default()
            };
            assert_eq!(Path::of(row(method), &options), expected, "{method} {wishes}");
        }
    }
}
