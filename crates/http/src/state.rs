//! State that all requests share.
use std::sync::Arc;

use proconsul_agent::{Agent, Host};
use proconsul_backend::SharedBackend;
use proconsul_msgpack::GoStr;

use crate::{Settings, cache::CachedQueries};

pub(crate) struct State {
    pub(crate) settings: Settings,
    pub(crate) datacenter: GoStr,
    pub(crate) node_name: GoStr,
    pub(crate) backend: SharedBackend,
    pub(crate) agent: Agent,
    pub(crate) host: Arc<dyn Host>,
    pub(crate) cached_queries: CachedQueries,
}
