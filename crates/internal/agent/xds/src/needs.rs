//! Watches the data that a proxy needs.
//!
//! A [`Snapshot`] is all the data for one proxy's configuration. A *gathering* is one run of the function that builds it from a
//! [`Registration`], by asking a [`Reader`] for the results of queries. The reader takes them from one table, which runs each distinct
//! query once, however many proxies need it. Proxies with the same registration and equal permissions form a *group*, which builds and
//! translates one snapshot for all of them. A stream follows its proxy through a [`ProxyWatch`].
mod address; // the address at which an instance is dialled
mod alternatives; // fallbacks for listeners that Envoy has rejected
mod fallback; // current intentions and certificates while a change cannot be translated
mod fetch; // the ways in which a query is made
pub(crate) mod gateways; // what the four kinds of gateways need
mod gather; // the snapshot of any kind of proxy
mod group; // proxies that share one snapshot and one translation
mod principal; // the token with which a shared query runs
mod probe; // reports about a proxy
mod process; // the trait through which the watcher uses the agent
mod proxy_watch; // follows one proxy for its stream
mod queries; // the queries that several kinds of proxies make
mod reader; // supplies query results to a snapshot, and records what was read
mod registration; // finds a proxy at the agent or in the catalog
mod registry; // a map of shared values
mod sidecar; // what a sidecar needs
mod snapshot; // the input of translation
mod sources; // the config entries behind a resource
mod table; // the queries in flight
#[cfg(test)]
mod tests;
mod upstreams; // discovery chains and the instances behind them
mod watcher; // creates the watch of each proxy

pub(crate) use address::{best_address, with_hostnames};
pub(crate) use alternatives::{Alternative, Alternatives};
pub(crate) use probe::ProxyProbe;
pub(crate) use proxy_watch::ProxyWatch;
pub(crate) use queries::InstanceQuery;
pub(crate) use reader::Reader;
pub(crate) use snapshot::{
    Destination, Environment, EnvoyVersion, Instances, Intentions, JwtProviders, Kind, Registration, Sidecar, Snapshot,
    TrustBundles,
};
#[cfg(test)]
pub(crate) use upstreams::PREPARED_QUERY;
pub(crate) use upstreams::{PeeredUpstream, UpstreamChain, UpstreamId, Upstreams, chain_id, is_explicit};
pub(crate) use watcher::{ProxyRequest, Watcher};
