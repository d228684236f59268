//! Turns the facts about a caller and its upstream into findings. It does no I/O.
//!
//! Envoy's counters only grow, so a failure in them may be long past. They count as evidence only while nothing has ever succeeded.
mod proxies; // certificates, updates, streams, resources and connections
mod services; // instances, checks, intentions and protocols

use super::{
    envoy::Envoy,
    finding::Finding,
    mesh::{Fact, Mesh},
    path::Path,
    streams::Streams,
};

pub(super) struct Facts {
    /// The caller's service.
    pub(super) source: String,
    /// The upstream's service, or else the address that was asked about.
    pub(super) upstream: String,
    /// The caller's Envoy.
    pub(super) envoy: Envoy,
    pub(super) path: Path,
    pub(super) mesh: Mesh,
    /// `None`: it was not asked for.
    pub(super) upstream_envoy: Option<Fact<Envoy>>,
    /// `None`: no admin listener was asked for.
    pub(super) streams: Option<Fact<Streams>>,
    /// The time, in the form of Envoy's `/certs`.
    pub(super) now: String,
}

pub(super) fn findings(facts: &Facts) -> Vec<Finding> {
    let mut all = services::findings(facts);
    all.extend(proxies::findings(facts));
    all
}
