//! Calls of net/rpc methods on behalf of a request, and the headers that describe their replies.
use std::time::Duration;

use bytes::Bytes;
use http::{HeaderName, HeaderValue};
use proconsul_backend::audit::may_change;
use proconsul_backend::{
    CacheReport, CacheStatus, CallError, Callable, EncodedBackend, EncodedCall, EncodedReply, could_overwrite,
};
use proconsul_msgpack::GoStr;
use proconsul_structs::{
    GoDuration, HasQueryMeta, HasQueryOptions, RpcInfo,
    query::{QueryBackend, QueryMeta, QueryOptions},
};
use proconsul_types::Operation;
use serde::de::DeserializeOwned;

use super::Request;
use crate::error::{Error, Result};

/// Duration of a hash-based blocking query without `?wait`, and the longest one.
const HASH_WAIT_MAX: Duration = Duration::from_secs(10 * 60);

impl Request {
    /// Calls a method. No header is set.
    pub(crate) fn call<M: Callable>(&self, args: M::Request) -> impl Future<Output = Result<M::Reply>> + Send {
        let reply = self.call_encoded::<M>(&args);
        async move { decode_reply(&reply.await?) }
    }

    /// Calls a method and returns its reply in msgpack. No header is set. The future holds only the encoded arguments.
    pub(crate) fn call_encoded<'a, M: Callable>(
        &'a self,
        args: &M::Request,
    ) -> impl Future<Output = Result<Bytes>> + Send + use<'a, M> {
        if const { may_change(M::ROW, M::INDEX) }
            && let Some(record) = &self.record
        {
            args.token().inspect(|token| record.note_token(token));
            record.note_request(M::INDEX, args, args.datacenter(), args.token());
        }
        self.reply_to(EncodedCall::new::<M>(self.origin(), args))
    }

    /// The part of [`Request::call_encoded`] that is the same for all methods.
    #[inline(never)]
    fn reply_to(&self, call: Result<EncodedCall, CallError>) -> impl Future<Output = Result<Bytes>> + Send {
        let reply = call.map(|call| self.send(call));
        async move {
            let reply = reply?.await?;
            self.report_cache_status();
            self.record.iter().for_each(|record| record.note_reply(&reply));
            Ok(reply)
        }
    }

    /// Starts an encoded call. After its reply, the caller [reports the cache status](Request::report_cache_status).
    pub(crate) fn send(&self, mut call: EncodedCall) -> EncodedReply<'_> {
        call.cache_report = self.cache_report.get().cloned();
        // A change of the keyring has the row of a read. It goes to every datacenter, and must not stop halfway.
        if call.method.operation != Operation::Write {
            return self.backend().call_encoded(call);
        }
        let (method, body) = (call.method, call.body.clone());
        let reply = async { self.backend().call_encoded(call).await };
        Box::pin(self.client.unless_given_up(reply, move || could_overwrite(method, &body)))
    }

    /// Sets `X-Cache` and `Age` as the backend's cache has reported them, if there is such a cache.
    pub(crate) fn report_cache_status(&self) {
        match self.cache_report.get().and_then(CacheReport::get) {
            Some(CacheStatus::Hit(age)) => self.set_cache_status(Some(age)),
            Some(_) => self.set_cache_status(None),
            None => {}
        }
    }

    /// Sets `X-Cache`, and `Age` for a hit.
    pub(crate) fn set_cache_status(&self, hit_age: Option<Duration>) {
        self.set_header("x-cache", if hit_age.is_some() { "HIT" } else { "MISS" });
        match hit_age {
            Some(age) => self.set_header("age", age.as_secs().to_string()),
            None => drop(self.response_headers.lock().remove("age")),
        }
    }

    /// Calls a query and sets the [headers](Request::set_meta) of its reply. After an error they have their zero values, as on most of
    /// Consul's routes; where Consul sends none, use [`Request::call`] and [`Request::set_meta`].
    pub(crate) fn read<M>(&self, args: M::Request) -> impl Future<Output = Result<M::Reply>> + Send
    where
        M: Callable<Reply: HasQueryMeta>,
    {
        let reply = self.call::<M>(args);
        async move {
            let reply = reply.await;
            self.set_meta(reply.as_ref().map_or(&QueryMeta::default(), HasQueryMeta::meta));
            reply
        }
    }

    /// As [`Request::read`], for the discovery routes. It honours `?cached`, repeats the query at the leader if the reply is staler than
    /// `?max_stale` allows, and sets `X-Consul-Effective-Consistency`. A route that ignores `?cached` clears `use_cache` first.
    pub(crate) async fn discover<M>(&self, mut args: M::Request) -> Result<M::Reply>
    where
        M: Callable<Request: HasQueryOptions, Reply: HasQueryMeta>,
    {
        let mut level = consistency_level(args.options());
        self.use_cache(args.options_mut());
        loop {
            let reply = self.call_encoded::<M>(&args).await.and_then(|reply| decode_reply::<M::Reply>(&reply));
            let mut reply = reply.inspect_err(|_| self.set_meta(&QueryMeta::default()))?;
            if retry_at_leader(args.options_mut(), reply.meta()) {
                level = consistency_level(args.options());
                continue;
            }
            reply.meta_mut().consistency_level = level;
            self.set_meta(reply.meta());
            return Ok(reply);
        }
    }

    /// Honours `?cached`, if the options have it: allows a stale read, and sets `X-Cache` and `Age`. A backend with a cache replaces
    /// these headers by its report.
    pub(crate) fn use_cache(&self, options: &mut QueryOptions) {
        if !options.use_cache {
            return;
        }
        let is_identifying = |name: &GoStr| !["index", "wait", "pretty"].iter().any(|other| name == other);
        let params: Vec<_> = self.params.iter().filter(|(name, _)| is_identifying(name)).collect();
        let was_known = self.state.cached_queries.insert((&self.path, params, &options.token));
        // Consul keeps its other cache entries current with a blocking query, so only prepared query results expire.
        let has_expired = options.must_revalidate && self.path.starts_with(b"/v1/query/");
        let is_hit = was_known && !has_expired && options.min_query_index == 0;
        self.set_cache_status(is_hit.then_some(Duration::ZERO));
        self.cache_report.get_or_init(CacheReport::default);
        options.allow_stale = true;
    }

    /// Sets `X-Consul-Index`, `X-Consul-KnownLeader`, `X-Consul-LastContact` and `X-Consul-Query-Backend`, and where they apply
    /// `X-Consul-Effective-Consistency` and `X-Consul-Results-Filtered-By-ACLs`.
    pub(crate) fn set_meta(&self, meta: &QueryMeta) {
        const KNOWN_LEADER: HeaderName = HeaderName::from_static("x-consul-knownleader");
        const LAST_CONTACT: HeaderName = HeaderName::from_static("x-consul-lastcontact");
        const QUERY_BACKEND: HeaderName = HeaderName::from_static("x-consul-query-backend");
        self.set_index(meta.index);
        self.set_header_value(KNOWN_LEADER, HeaderValue::from_static(if meta.known_leader { "true" } else { "false" }));
        let last_contact = match meta.last_contact.0 / 1_000_000 {
            ..=0 => HeaderValue::from_static("0"),
            milliseconds => milliseconds.into(),
        };
        self.set_header_value(LAST_CONTACT, last_contact);
        let backend = if meta.backend == QueryBackend::STREAMING { "streaming" } else { "blocking-query" };
        self.set_header_value(QUERY_BACKEND, HeaderValue::from_static(backend));
        if !meta.consistency_level.is_empty() {
            self.set_header("x-consul-effective-consistency", &meta.consistency_level);
        }
        self.set_filtered_by_acls(meta.results_filtered_by_acls);
    }

    /// Sets `X-Consul-Index`. Zero is sent as 1, because a client that sent 0 back would not block.
    pub(crate) fn set_index(&self, index: u64) {
        const INDEX: HeaderName = HeaderName::from_static("x-consul-index");
        self.set_header_value(INDEX, index.max(1).into());
    }

    /// Sets `X-Consul-Results-Filtered-By-ACLs` if results were left out. The anonymous token's well-known secret does not reveal that.
    pub(crate) fn set_filtered_by_acls(&self, is_filtered: bool) {
        if is_filtered && self.token().reveal() != proconsul_agent::host::ANONYMOUS_SECRET {
            self.set_header("x-consul-results-filtered-by-acls", "true");
        }
    }

    /// Runs a hash-based blocking query, and sets `X-Consul-ContentHash`.
    ///
    /// `evaluate` returns a hash and a value. It is repeated after each notification of `changes` for as long as the hash equals `?hash`
    /// and `?wait` has not passed.
    pub(crate) async fn block_on_hash<T, F>(
        &self,
        mut changes: tokio::sync::watch::Receiver<()>,
        mut evaluate: impl FnMut() -> F,
    ) -> Result<T>
    where
        F: Future<Output = Result<(String, T)>>,
    {
        let mut options = QueryOptions::default();
        self.parse_wait(&mut options)?;
        let wait = options.max_query_time.positive().map_or(HASH_WAIT_MAX, |wait| wait.min(HASH_WAIT_MAX));
        // The jitter spreads the clients that began together.
        let deadline = tokio::time::Instant::now() + wait + (wait / 16).mul_f64(fastrand::f64());
        loop {
            changes.mark_unchanged();
            let (hash, value) = evaluate().await?;
            let is_known = self.param("hash").is_some_and(|known| *known == *hash);
            if !is_known || !matches!(tokio::time::timeout_at(deadline, changes.changed()).await, Ok(Ok(()))) {
                self.set_header("x-consul-contenthash", hash);
                return Ok(value);
            }
        }
    }
}

/// Decodes a method's reply, or the part of the reply that `T` has.
pub(crate) fn decode_reply<T: DeserializeOwned>(reply: &Bytes) -> Result<T> {
    proconsul_msgpack::from_bytes(reply).map_err(|error| Error::other(error.to_string()))
}

/// The value of `X-Consul-Effective-Consistency` for a query.
pub(crate) fn consistency_level(options: &QueryOptions) -> GoStr {
    GoStr::from_static(match (options.require_consistent, options.allow_stale) {
        (true, _) => "consistent",
        (false, true) => "stale",
        (false, false) => "leader",
    })
}

/// Returns true if a reply is staler than the query allows. The options then ask for the leader.
fn retry_at_leader(options: &mut QueryOptions, meta: &QueryMeta) -> bool {
    let limit = options.max_stale_duration;
    let is_too_stale = options.allow_stale && limit > GoDuration::ZERO && limit < meta.last_contact;
    if is_too_stale {
        options.allow_stale = false;
        options.max_stale_duration = GoDuration::ZERO;
    }
    is_too_stale
}
