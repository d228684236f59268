//! State that all requests share.
use std::sync::{Arc, atomic::AtomicBool};

use http::{HeaderMap, HeaderName, HeaderValue, header::VARY};
use proconsul_agent::{Agent, Host};
use proconsul_backend::SharedBackend;
use proconsul_msgpack::GoStr;

use crate::{
    Settings,
    cache::CachedQueries,
    dispatch::{CompressedBodies, Router},
    request::header_value,
};

pub(crate) struct State {
    pub(crate) settings: Settings,
    pub(crate) datacenter: GoStr,
    pub(crate) node_name: GoStr,
    pub(crate) backend: SharedBackend,
    pub(crate) agent: Agent,
    pub(crate) host: Arc<dyn Host>,
    /// `None`: the audit log is off.
    pub(crate) auditor: Option<proconsul_backend::audit::Auditor>,
    pub(crate) router: Router,
    pub(crate) cached_queries: CachedQueries,
    pub(crate) compressed_bodies: CompressedBodies,
    /// `http_config.response_headers`.
    pub(crate) configured_headers: HeaderMap,
    /// [`Self::route_headers`] under the default policies `deny` and `allow`.
    route_headers: [HeaderMap; 2],
    /// `enable_debug`, which a reload changes.
    pub(crate) enable_debug: AtomicBool,
    /// True once the warning about `?token` has been logged.
    pub(crate) has_warned_of_query_token: AtomicBool,
}

impl State {
    pub(crate) fn new(agent: Agent, settings: Settings) -> Self {
        let host = Arc::clone(agent.host());
        let node = host.node();
        let configured_headers = configured_headers(&settings);
        let mut route_headers = configured_headers.clone();
        route_headers.entry(VARY).or_insert(HeaderValue::from_static("Accept-Encoding"));
        if settings.translate_wan_addrs {
            route_headers.insert("x-consul-translate-addresses", HeaderValue::from_static("true"));
        }
        let route_headers = ["deny", "allow"].map(|policy| {
            let mut headers = route_headers.clone();
            headers.insert("x-consul-default-acl-policy", HeaderValue::from_static(policy));
            headers
        });
        Self {
            datacenter: node.datacenter.clone(),
            node_name: node.name.clone(),
            backend: agent.backend().clone(),
            auditor: host.auditor(),
            router: Router::new(),
            cached_queries: CachedQueries::default(),
            compressed_bodies: CompressedBodies::default(),
            enable_debug: AtomicBool::new(settings.enable_debug),
            has_warned_of_query_token: AtomicBool::new(false),
            configured_headers,
            route_headers,
            settings,
            agent,
            host,
        }
    }

    /// Returns the headers of every response of a route, the configured ones included.
    pub(crate) fn route_headers(&self) -> &HeaderMap {
        &self.route_headers[usize::from(self.host.acl().default_allow)]
    }
}

/// Headers that delimit a body. A configured value would make every response unreadable.
const FRAMING_HEADERS: [&str; 2] = ["content-length", "transfer-encoding"];

fn configured_headers(settings: &Settings) -> HeaderMap {
    let mut headers = HeaderMap::new();
    for (name, value) in &settings.response_headers {
        let valid =
            HeaderName::from_bytes(name.as_bytes()).ok().filter(|name| !FRAMING_HEADERS.contains(&name.as_str()));
        if valid.is_none_or(|name| headers.try_insert(name, header_value(value.as_bytes())).is_err()) {
            tracing::warn!(?name, "http_config.response_headers has a header that cannot be set: remove it");
        }
    }
    headers
}
