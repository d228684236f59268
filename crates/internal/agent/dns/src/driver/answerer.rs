//! Resolves a query to its response, for the DNS ports and for gRPC.
use std::{
    fmt,
    net::SocketAddr,
    sync::Arc,
    time::{Instant, SystemTime, UNIX_EPOCH},
};

use arc_swap::ArcSwap;
use metrics::Histogram;
use proconsul_backend::Backend;
use proconsul_structs::{Token, query::QuerySource};
use proconsul_types::internal::{is_uuid, metric};

use super::{lookups::Lookups, recursors::Recursors};
use crate::{ListenerSettings, Moment, Request, Response, Settings, Transport, respond, respond_or_recurse};

/// Sender of a DNS query.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Client {
    /// Token of the lookups.
    pub token: Token,
    /// Address of the client, by which a prepared query may sort.
    pub address: Option<SocketAddr>,
    /// Transport by which the response travels.
    pub transport: Transport,
}

impl Client {
    /// Describes a client.
    pub fn new(token: Token, address: Option<SocketAddr>, transport: Transport) -> Self {
        Self { token, address, transport }
    }
}

/// The settings that one query sees from its start to its end.
pub(super) struct Configured {
    pub(super) answers: Settings,
    pub(super) listener: ListenerSettings,
    pub(super) recursors: Recursors,
}

/// Answers queries from the catalog behind a backend, and from recursors.
pub struct Answerer<B> {
    backend: B,
    agent: QuerySource,
    configured: ArcSwap<Configured>,
    domain_queries: Histogram,
    reverse_queries: Histogram,
}

impl<B: Backend> Answerer<B> {
    /// Creates an answerer without recursors. `agent` is this node, by which a prepared query may sort.
    pub fn new(backend: B, agent: QuerySource, settings: Settings) -> Self {
        Self {
            backend,
            agent,
            configured: ArcSwap::from_pointee(Configured {
                answers: settings,
                listener: ListenerSettings::default(),
                recursors: Recursors::default(),
            }),
            domain_queries: metrics::histogram!(metric::DNS_DOMAIN_QUERY.name),
            reverse_queries: metrics::histogram!(metric::DNS_PTR_QUERY.name),
        }
    }

    /// Returns the settings of responses that are in effect.
    pub fn settings(&self) -> Settings {
        self.configured.load().answers.clone()
    }

    /// Replaces the settings, from the next query on. The addresses in `listener` have no effect here.
    pub fn configure(&self, answers: Settings, listener: ListenerSettings) {
        let recursors = self.configured.load().recursors.reconfigured(&listener.recursors);
        self.configured.store(Arc::new(Configured { answers, listener, recursors }));
    }

    /// Returns the response to `request`, which was read from `query`. It is empty if it has no wire form.
    pub async fn answer(&self, client: &Client, query: &[u8], request: &Request) -> Vec<u8> {
        let (began, configured, now) = (Instant::now(), self.configured.load_full(), now());
        let Configured { answers, listener, recursors } = &*configured;
        let respond = |catalog: &Lookups<'_, B>| match listener.recursors.is_empty() {
            true => Response::Message(respond(answers, catalog, client.transport, request, now)),
            false => respond_or_recurse(answers, catalog, client.transport, request, now),
        };
        let lookups = Lookups::new(&self.backend, &configured, &self.agent, client);
        let response = match lookups.complete(respond).await {
            Response::Message(response) => response,
            Response::Recurse => {
                return Box::pin(recursors.forward(listener, client.transport, query, request)).await;
            }
        };
        if let Some(question) = &request.question {
            let is_reverse = question.name.rsplit('.').nth(1).is_some_and(|top| top.eq_ignore_ascii_case("arpa"));
            let histogram = if is_reverse { &self.reverse_queries } else { &self.domain_queries };
            histogram.record(began.elapsed().as_secs_f64() * 1000.0);
            tracing::debug!(name = with_short_ids(&question.name), r#type = question.record_type, client = ?client.address, "DNS query served");
        }
        response
    }
}

impl<B> fmt::Debug for Answerer<B> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Answerer").finish_non_exhaustive()
    }
}

/// Shortens each label that is a UUID to its first group, for the log. Whoever knows the ID of a prepared query may execute it, with the
/// query's own token.
pub(super) fn with_short_ids(name: &str) -> String {
    let shortened = |label: &str| match label.split_once('-') {
        Some((first_group, _)) if is_uuid(label.as_bytes()) => format!("{first_group}<hidden>"),
        _ => label.to_owned(),
    };
    name.split('.').map(shortened).collect::<Vec<_>>().join(".")
}

fn now() -> Moment {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    // The serial number of the SOA record has 32 bits and wraps.
    Moment { unix_seconds: since.as_secs() as u32, seed: fastrand::u64(..) }
}
