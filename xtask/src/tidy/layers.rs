//! Dependencies between the workspace's crates: a crate may use crates of lower layers only.
use anyhow::Result;

use super::{Checkout, Complaints};
use crate::metadata::Package;

/// A crate and its layer. `None` marks crates for tests and tools: they may use every crate, and none may use them.
type Crate = (&'static str, Option<u8>);

/// Every crate of the workspace, by family.
const FAMILIES: &[(&str, &[Crate])] = &[
    (
        "rpc",
        &[
            ("proconsul-mesh", Some(8)),
            ("proconsul-demo", Some(8)),
            ("proconsul-rpc", Some(7)),
            ("proconsul-connections", Some(6)),
            ("proconsul-client", Some(6)),
            ("proconsul-router", Some(5)),
            ("proconsul-decode", Some(5)),
            ("proconsul-mux", Some(4)),
            ("proconsul-netrpc", Some(4)),
            ("proconsul-grpc-server", Some(4)),
            ("proconsul-stream", Some(4)),
            ("proconsul-layers", Some(3)),
            ("proconsul-http2", Some(3)),
            ("proconsul-yamux", Some(3)),
            ("proconsul-tls", Some(3)),
            ("proconsul-convert", Some(3)),
            ("proconsul-otlp", Some(5)),
            ("proconsul-trace", Some(2)),
            ("proconsul-compact", Some(2)),
            ("proconsul-proto", Some(2)),
            ("proconsul-proto-public", Some(2)),
            ("proconsul-structs", Some(2)),
            ("proconsul-members", Some(2)),
            ("proconsul-msgpack", Some(1)),
            ("proconsul-msgpack-derive", Some(1)),
            ("proconsul-rpc-macros", Some(1)),
            ("proconsul-types", Some(1)),
            ("proconsul-budget", Some(0)),
            ("proconsul-flow", Some(0)),
        ],
    ),
    (
        "model",
        &[
            ("proconsul-rights", Some(5)),
            ("proconsul-entries", Some(4)),
            ("proconsul-backend", Some(3)),
            ("proconsul-go-json", Some(3)),
            ("proconsul-acl", Some(2)),
            ("proconsul-envoy", Some(2)),
            ("proconsul-ca", Some(2)),
            ("proconsul-hil", Some(2)),
            ("proconsul-os", Some(2)),
            ("proconsul-http-client", Some(4)),
            ("proconsul-bexpr", Some(1)),
            ("proconsul-hcl", Some(1)),
        ],
    ),
    (
        "server",
        &[
            ("proconsul-server", Some(8)),
            ("proconsul-grpc", Some(7)),
            ("proconsul-services", Some(6)),
            ("proconsul-admin", Some(6)),
            ("proconsul-raft", Some(5)),
            ("proconsul-peering", Some(5)),
            ("proconsul-gossip", Some(5)),
            ("proconsul-discover", Some(5)),
            ("proconsul-vault", Some(5)),
            ("proconsul-login", Some(5)),
            ("proconsul-snapshot", Some(3)),
            ("proconsul-state", Some(3)),
        ],
    ),
    (
        "agent",
        &[
            ("proconsul-http", Some(7)),
            ("proconsul-xds", Some(7)),
            ("proconsul-agent", Some(6)),
            ("proconsul-dns", Some(5)),
            ("proconsul-xds-stream", Some(2)),
        ],
    ),
    (
        "program",
        &[
            ("proconsul", Some(12)),
            ("proconsul-node", Some(10)),
            ("proconsul-config", Some(9)),
            ("proconsul-telemetry", Some(7)),
        ],
    ),
    (
        "tests",
        &[
            ("proconsul-documented", None),
            ("proconsul-fuzzing", None),
            ("proconsul-testkit", None),
            ("proconsul-tests", None),
            ("proconsul-tonic-tests", None),
            ("xtask", None),
            ("xtask-pins", None),
        ],
    ),
];

/// Lists every crate with its family and its layer.
pub(super) fn crates() -> impl Iterator<Item = (&'static str, &'static str, Option<u8>)> {
    FAMILIES.iter().flat_map(|(family, crates)| crates.iter().map(|(name, layer)| (*name, *family, *layer)))
}

/// A crate, and a part of it that cargo requires to be a crate of its own. The first may use the second in the same layer.
const PARTS: &[(&str, &str)] =
    &[("proconsul-msgpack", "proconsul-msgpack-derive"), ("proconsul-proto", "proconsul-proto-public")];

pub(super) fn check(checkout: &Checkout) -> Result<Complaints> {
    let mut complaints: Complaints = checkout.members.iter().flat_map(complain).collect();
    for (name, ..) in crates() {
        if !checkout.members.iter().any(|package| package.name == name) {
            complaints.push(format!("{name} has a layer in xtask/src/tidy/layers.rs and is no crate of the workspace"));
        }
    }
    Ok(complaints)
}

fn complain(package: &Package) -> Complaints {
    let Some(layer) = layer_of(&package.name) else {
        return vec![format!("{} has no layer: add it to FAMILIES in xtask/src/tidy/layers.rs", package.name)];
    };
    let ours = package.depends_on.iter().filter_map(|name| Some((name, layer_of(name)?)));
    ours.filter(|(name, other)| match (layer, other) {
        (None, _) => false,
        (Some(_), None) => true,
        (Some(mine), Some(theirs)) => theirs >= &mine && !PARTS.contains(&(package.name.as_str(), name)),
    })
    .map(|(name, other)| {
        let (mine, theirs) = (written(layer), written(other));
        format!("{} (layer {mine}) may not use {name} (layer {theirs}): dependencies point down", package.name)
    })
    .collect()
}

/// Layer of a crate in [`FAMILIES`]; `None` for a crate from outside the workspace.
fn layer_of(name: &str) -> Option<Option<u8>> {
    crates().find(|(crate_, ..)| *crate_ == name).map(|(.., layer)| layer)
}

/// Text of a layer; a dash for none.
pub(super) fn written(layer: Option<u8>) -> String {
    layer.map_or_else(|| "–".to_owned(), |layer| layer.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn complaints(name: &str, uses: &[&str]) -> usize {
        let depends_on = uses.iter().map(|name| (*name).to_owned()).collect();
        complain(&Package { name: name.to_owned(), depends_on, ..Package::default() }).len()
    }

    #[test]
    fn dependencies_point_down() {
        assert_eq!(complaints("proconsul-mux", &["proconsul-types", "serde", "tokio"]), 0);
        assert_eq!(complaints("proconsul-mux", &["proconsul-netrpc"]), 1, "the same layer");
        assert_eq!(complaints("proconsul-yamux", &["proconsul-mux", "proconsul-server"]), 2, "upwards");
        assert_eq!(complaints("proconsul-server", &["proconsul-testkit"]), 1, "a crate for tests");
        assert_eq!(complaints("proconsul-tests", &["proconsul", "proconsul-testkit"]), 0);
        assert_eq!(complaints("proconsul-msgpack", &["proconsul-msgpack-derive"]), 0, "a part of it");
        assert_eq!(complaints("proconsul-msgpack-derive", &["proconsul-msgpack"]), 1);
        assert_eq!(complaints("proconsul-proto", &["proconsul-proto-public"]), 0, "a part of it, in that way only");
        assert_eq!(complaints("proconsul-proto-public", &["proconsul-proto"]), 1);
        assert_eq!(complaints("proconsul-new", &[]), 1, "no layer");
    }
}
