//! The mesh's leaves and roots as secrets, which Envoy fetches by SDS on the stream that it already has.
//!
//! Envoy drains the connections of a listener or a cluster that changes. So these contain only the names of secrets, and a name stays
//! the same through renewals and root rotations.
use std::{cell::RefCell, collections::BTreeMap};

use aws_lc_rs::digest::{Context as Digest, SHA256};
use proconsul_envoy::{
    core::{ApiVersion, ConfigSource, config_source::ConfigSourceSpecifier},
    tls::{SdsSecretConfig, Secret, secret},
};
use proconsul_proto::pbpeering::PeeringTrustBundle;
use proconsul_structs::connect_ca::IssuedCert;

/// Start of the name of a leaf's secret.
pub(crate) const LEAF: &str = "mesh-leaf";
/// Name of the secret with this cluster's roots, and start of the names of the secrets with the roots of peers.
pub(crate) const ROOTS: &str = "mesh-roots";

/// The secrets that the resources of one proxy refer to. Each is built once, however many resources use it.
#[derive(Default)]
pub(super) struct Secrets(RefCell<BTreeMap<String, secret::Type>>);

impl Secrets {
    /// Adds a secret unless there is one with this name, and returns the reference to it.
    ///
    /// The source is the same in every reference, and so does not follow `xds_fetch_timeout_ms`. Envoy keeps a separate copy of a secret
    /// for each source, but subscribes to a name only once, so the copy for a changed source would stay empty. Envoy's default timeout
    /// also ends the wait of a cluster that is still warming when its proxy moves to a Consul server, which never sends the secret.
    pub(super) fn refer_to(&self, name: String, content: impl FnOnce() -> secret::Type) -> SdsSecretConfig {
        self.0.borrow_mut().entry(name.clone()).or_insert_with(content);
        let source = ConfigSource {
            config_source_specifier: Some(ConfigSourceSpecifier::Ads(Default::default())),
            resource_api_version: ApiVersion::V3.into(),
            ..Default::default()
        };
        SdsSecretConfig { name, sds_config: Some(source) }
    }

    pub(super) fn into_messages(self) -> impl Iterator<Item = Secret> {
        self.0.into_inner().into_iter().map(|(name, content)| Secret { name, r#type: Some(content) })
    }
}

/// Returns the name of a leaf's secret. A mesh gateway's leaf has no service.
pub(super) fn leaf_name(leaf: &IssuedCert) -> String {
    if leaf.service.is_empty() { LEAF.to_owned() } else { format!("{LEAF}/{}", leaf.service) }
}

/// Returns the name of the secret with the roots of one peer.
pub(super) fn peer_roots_name(peer: &PeeringTrustBundle) -> String {
    format!("{ROOTS}/peer/{}", peer.peer_name)
}

/// Returns the name of the secret with the roots of this cluster and of `peers`, each for its trust domain.
///
/// The name depends on who the peers are, and not on their roots. So a peer is first trusted by the same listener that has the
/// intentions for it, and the connections of a peer that is no longer trusted are drained.
pub(super) fn domain_roots_name(peers: &[&PeeringTrustBundle]) -> String {
    let mut digest = Digest::new(&SHA256);
    for text in peers.iter().flat_map(|peer| [&peer.peer_name, &peer.trust_domain]) {
        digest.update(&(text.len() as u64).to_be_bytes());
        digest.update(text.as_bytes());
    }
    let hash = u128::from_be_bytes(digest.finish().as_ref().first_chunk().copied().unwrap_or_default());
    format!("{ROOTS}/domains/{hash:032x}")
}
