//! What a proxy needs, and the watching of it.
//!
//! A [`Snapshot`] is plain data. A gathering makes it from a [`Registration`] by asking a [`Reader`] for the values of queries. The
//! reader takes them from one table, which runs each distinct query once, however many proxies need it. Proxies with the same
//! registration and equal permissions form a group, which gathers and translates once for all of them. A stream follows its proxy
//! through a [`Subscription`].
mod address; // the address at which an instance is dialled
pub(crate) mod gateways; // what the four kinds of gateways need, and `gather(reader, registration) -> Option<Kind>`
mod queries; // the queries that several kinds of proxies make
mod reader; // gives a gathering its values, and records its reads
mod snapshot; // the input of translation
mod upstreams; // discovery chains and the instances behind them

pub(crate) use address::{best_address, with_hostnames};
pub(crate) use queries::InstanceQuery;
pub(crate) use reader::Reader;
pub(crate) use snapshot::{
    Destination, Environment, Instances, Intentions, JwtProviders, Kind, Registration, Sidecar, Snapshot, TrustBundles,
};
pub(crate) use upstreams::{PREPARED_QUERY, PeeredUpstream, UpstreamChain, UpstreamId, Upstreams, chain_id, is_explicit};
