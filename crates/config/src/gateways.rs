//! Setters and validation for WAN federation through mesh gateways.
//!
//! Source: Consul 1.21.4, `agent/config/builder.go`.
use proconsul_server::MeshGateways;

use super::{error::PlacedProblem, settings::Settings, tls::Placed, tree::Value};

/// Configuration of the way through mesh gateways while it is being loaded.
#[derive(Debug, Default)]
pub(super) struct Gateways {
    /// `connect.enable_mesh_gateway_wan_federation`, if it is on.
    enabled: Option<Placed<()>>,
    /// The gateways of the primary datacenter. They are complete once addresses are expanded.
    pub(super) config: MeshGateways,
}

impl Gateways {
    pub(super) fn is_enabled(&self) -> bool {
        self.enabled.is_some()
    }

    /// Returns the configuration, if the way is on.
    pub(super) fn build(self) -> Option<MeshGateways> {
        self.enabled.map(|_| self.config)
    }
}

/// Setter of `connect.enable_mesh_gateway_wan_federation`.
pub(super) fn enable(to: &mut Settings, value: &Value) -> Result<(), String> {
    let placed = || Placed { value: (), place: to.place.clone(), key: to.key.clone() };
    to.gossip.gateways.enabled = value.is_on().then(placed);
    Ok(())
}

/// Reports keys that contradict the way through mesh gateways. Consul does not start with them either.
pub(super) fn check(Settings { gossip, server, features, .. }: &Settings, problems: &mut Vec<PlacedProblem>) {
    let Some(Placed { place, key, .. }) = &gossip.gateways.enabled else { return };
    for (contradicts, text) in [
        (features.connect_disabled, "needs connect.enabled = true"),
        (server.node_name.contains('/'), "needs a node_name without slashes"),
        (
            !gossip.wan.retry_join.addresses.is_empty(),
            "is incompatible with retry_join_wan: a secondary datacenter joins its primary_datacenter through primary_gateways",
        ),
    ] {
        if contradicts {
            problems.push(PlacedProblem::new(place, key, text.to_owned()));
        }
    }
}
