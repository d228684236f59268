//! The shared handler for the reads of keys, sessions, the catalog, health, coordinates, prepared queries and the UI.
//!
//! A route prepares a [`Read`] without waiting, and [`serve`] runs it. So a parked blocking query holds its encoded request and little
//! else, and the future is compiled once for all of these routes.
use bytes::Bytes;
use proconsul_backend::{Callable, EncodedCall, ErrorKind};
use proconsul_budget::{LARGE_REQUEST_BYTES, run_on_pool};
use proconsul_structs::{
    GoDuration, HasQueryOptions,
    query::{QueryBackend, QueryMeta},
};

use crate::{json, prelude::*, request::consistency_level};

/// The way from a reply to the response.
enum Respond {
    /// Responds with a part of the reply.
    Select(fn(Bytes) -> Document),
    /// Looks at the reply cheaply, and may set headers.
    Inspect(fn(&Request, Bytes) -> Result<Response>),
    /// Decodes the reply, which is done on the pool if the reply is large.
    Compute(Box<dyn FnOnce(Bytes, QueryMeta) -> Result<Response> + Send>),
}

/// A query, with the way from its reply to the response.
pub(super) struct Read {
    query: Query,
    respond: Respond,
}

/// A call, and the headers that describe its reply.
pub(super) struct Query {
    call: EncodedCall,
    retry: Option<Box<(Retry, EncodedCall)>>,
    /// Value of `X-Consul-Effective-Consistency`; empty if the route does not send it.
    level: GoStr,
    headers: Headers,
    /// True if an error of the kind [`ErrorKind::NotFound`] has status 404.
    not_found: bool,
}

/// Condition on which a second call is made.
#[derive(Clone, Copy)]
enum Retry {
    /// The server has not heard from the leader within this time. The second call goes to the leader.
    StalerThan(GoDuration),
    /// There is no leader. The second call is a stale read.
    NoLeader,
}

/// Responses that have the `X-Consul-*` headers of a query.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Headers {
    /// All; an error has their zero values.
    Always,
    /// Only successful ones.
    OnSuccess,
    /// Only successful ones, with the values of Consul's streaming backend, which knows nothing but the index.
    Streaming,
}

impl Query {
    /// A query that is made once.
    pub(super) fn plain<M: Callable>(request: &Request, args: &M::Request) -> Result<Self> {
        let call = EncodedCall::new::<M>(request.origin(), args)?;
        Ok(Self { call, retry: None, level: GoStr::EMPTY, headers: Headers::Always, not_found: false })
    }

    /// A query that reports its consistency, and is repeated at the leader if its reply is staler than `?max_stale`.
    pub(super) fn discovery<M>(request: &Request, mut args: M::Request) -> Result<Self>
    where
        M: Callable<Request: HasQueryOptions>,
    {
        args.options_mut().use_cache = false;
        Self::cacheable::<M>(request, args)
    }

    /// As [`Query::discovery`], on a route that honours `?cached`.
    pub(super) fn cacheable<M>(request: &Request, mut args: M::Request) -> Result<Self>
    where
        M: Callable<Request: HasQueryOptions>,
    {
        let level = consistency_level(args.options());
        request.use_cache(args.options_mut());
        let mut query = Self { level, ..Self::plain::<M>(request, &args)? };
        let options = args.options_mut();
        if options.allow_stale && options.max_stale_duration > GoDuration::ZERO {
            options.allow_stale = false;
            let condition = Retry::StalerThan(std::mem::take(&mut options.max_stale_duration));
            query.retry = Some(Box::new((condition, EncodedCall::new::<M>(request.origin(), &args)?)));
        }
        Ok(query)
    }

    /// As [`Query::cacheable`], for a query that Consul serves from a subscription. Any server serves a subscription, with or without a
    /// leader, so this is a stale read unless it asks for `?consistent`. It reports the consistency that the client asked for.
    pub(super) fn streamed<M>(request: &Request, mut args: M::Request) -> Result<Self>
    where
        M: Callable<Request: HasQueryOptions>,
    {
        let level = consistency_level(args.options());
        let options = args.options_mut();
        options.allow_stale |= !options.require_consistent;
        Ok(Self { level, headers: Headers::Streaming, ..Self::cacheable::<M>(request, args)? })
    }

    /// A query that is repeated as a stale read if there is no leader, so that the UI works during an outage.
    pub(super) fn or_stale<M>(request: &Request, mut args: M::Request) -> Result<Self>
    where
        M: Callable<Request: HasQueryOptions>,
    {
        let mut query = Self::plain::<M>(request, &args)?;
        if !std::mem::replace(&mut args.options_mut().allow_stale, true) {
            query.retry = Some(Box::new((Retry::NoLeader, EncodedCall::new::<M>(request.origin(), &args)?)));
        }
        Ok(query)
    }

    pub(super) fn with_headers(self, headers: Headers) -> Self {
        Self { headers, ..self }
    }

    /// Gives status 404 to the error that the record does not exist.
    pub(super) fn or_not_found(self) -> Self {
        Self { not_found: true, ..self }
    }

    /// Responds with a part of the reply, which is not decoded.
    pub(super) fn select(self, document: fn(Bytes) -> Document) -> Read {
        Read { query: self, respond: Respond::Select(document) }
    }

    /// Responds with what a function makes of the reply. It runs on the connection's thread, so its work must be small.
    pub(super) fn respond(self, respond: fn(&Request, Bytes) -> Result<Response>) -> Read {
        Read { query: self, respond: Respond::Inspect(respond) }
    }

    /// As [`Query::select`], with the reply rewritten first if there is a function for that.
    pub(super) fn rewrite_and_select(
        self,
        rewrite: Option<fn(&Bytes) -> Result<Bytes>>,
        document: fn(Bytes) -> Document,
    ) -> Read {
        match rewrite {
            Some(rewrite) => self.compute(move |reply, _| Ok(Response::json(document(rewrite(&reply)?)))),
            None => self.select(document),
        }
    }

    /// Responds with what a function makes of the reply and of the facts in its headers.
    pub(super) fn compute(self, respond: impl FnOnce(Bytes, QueryMeta) -> Result<Response> + Send + 'static) -> Read {
        Read { query: self, respond: Respond::Compute(Box::new(respond)) }
    }
}

/// The handler of every route that prepares a [`Read`].
pub(super) async fn serve(request: &Request, prepare: fn(&Request) -> Result<Read>) -> Result<Response> {
    let Read { query: Query { call, retry, mut level, headers, not_found }, respond } = prepare(request)?;
    let mut outcome = with_meta(request.send(call).await);
    if let Some(retry) = retry.filter(|retry| retry.0.applies_to(&outcome)) {
        if let Retry::StalerThan(_) = retry.0 {
            level = GoStr::from_static("leader");
        }
        drop(outcome);
        outcome = with_meta(request.send(retry.1).await);
    }
    let (reply, mut meta) = outcome.map_err(|error| {
        // A query that failed is neither a hit nor a miss.
        for name in ["x-cache", "age"] {
            request.response_headers.lock().remove(name);
        }
        if headers == Headers::Always {
            request.set_meta(&QueryMeta::default());
        }
        if not_found && error.kind() == ErrorKind::NotFound { Error::not_found(error.text) } else { error }
    })?;
    request.report_cache_status();
    if headers == Headers::Streaming {
        meta = QueryMeta { index: meta.index, backend: QueryBackend::STREAMING, ..QueryMeta::default() };
    }
    meta.consistency_level = level;
    let response = match respond {
        Respond::Select(document) => Response::json(document(reply)),
        Respond::Inspect(respond) => {
            request.set_meta(&meta);
            return respond(request, reply);
        }
        Respond::Compute(respond) if reply.len() < LARGE_REQUEST_BYTES => respond(reply, meta.clone())?,
        Respond::Compute(respond) => {
            let meta = meta.clone();
            Box::pin(run_on_pool(move || respond(reply, meta))).await?
        }
    };
    // Consul's status 404 for an unknown node has none of these headers.
    if response.status == StatusCode::OK {
        request.set_meta(&meta);
    }
    Ok(response)
}

fn with_meta(reply: Result<Bytes, proconsul_backend::CallError>) -> Result<(Bytes, QueryMeta)> {
    let reply = reply?;
    let meta = json::query_meta(&reply)?;
    Ok((reply, meta))
}

impl Retry {
    fn applies_to(self, outcome: &Result<(Bytes, QueryMeta)>) -> bool {
        match (self, outcome) {
            (Self::StalerThan(limit), Ok((_, meta))) => meta.last_contact > limit,
            (Self::NoLeader, Err(error)) => error.kind() == ErrorKind::NoLeader,
            _ => false,
        }
    }
}
