//! Keeps intentions and certificates current while a proxy's own settings cannot be translated, or are rejected by Envoy.
//!
//! The last snapshot that could be translated is translated again, with the intentions and certificates of the latest snapshot.
use std::{collections::BTreeSet, sync::Arc};

use proconsul_structs::{connect_ca::IssuedCert, proxy::ConnectProxyConfig, service::NodeService};

use super::{Kind, Snapshot, group::Published};
use crate::{ResourceType, Resources, translate::translate};

/// A snapshot whose translation failed.
pub(super) struct Untranslated {
    pub(super) snapshot: Snapshot,
    pub(super) leaves: Vec<Arc<IssuedCert>>,
}

impl Untranslated {
    /// Returns `last` with the intentions and certificates of this snapshot; `None`: `last` is for another service or kind of proxy.
    pub(super) fn refresh(&self, last: &Published) -> Option<Arc<Published>> {
        let latest = &self.snapshot;
        let mut snapshot = Snapshot {
            roots: Arc::clone(&latest.roots),
            jwt_providers: Arc::clone(&latest.jwt_providers),
            mesh: latest.mesh.clone(),
            ..last.snapshot.clone()
        };
        let (leaf, latest_leaf) = match (&mut snapshot.kind, &latest.kind) {
            (Kind::Sidecar(needs), Kind::Sidecar(latest)) => {
                let needs = Arc::make_mut(needs);
                needs.intentions = Arc::clone(&latest.intentions);
                needs.inbound_bundles = Arc::clone(&latest.inbound_bundles);
                (&mut needs.leaf, &latest.leaf)
            }
            (Kind::IngressGateway(needs), Kind::IngressGateway(latest)) => {
                (&mut Arc::make_mut(needs).leaf, &latest.leaf)
            }
            (Kind::ApiGateway(needs), Kind::ApiGateway(latest)) => (&mut Arc::make_mut(needs).leaf, &latest.leaf),
            // The other gateways leave out what they cannot translate.
            _ => return None,
        };
        if leaf.service != latest_leaf.service {
            return None;
        }
        *leaf = Arc::clone(latest_leaf);
        let mut translation = translate(&snapshot).ok()?;
        translation.shared = translation.shared.sharing_with(&last.translation.shared);
        Some(Arc::new(Published { translation, snapshot, leaves: self.leaves.clone() }))
    }

    /// Returns the names that the proxy's outbound listeners have without its escape hatches and extensions.
    pub(super) fn outbound_listeners(&self) -> BTreeSet<String> {
        let mut plain = ConnectProxyConfig { config: None, envoy_extensions: None, ..(*self.snapshot.proxy).clone() };
        plain.upstreams.iter_mut().flatten().for_each(|upstream| upstream.config = None);
        let Ok(translation) = translate(&Snapshot { proxy: Arc::new(plain), ..self.snapshot.clone() }) else {
            return BTreeSet::new();
        };
        let listeners = translation.shared.of(ResourceType::Listener).iter();
        listeners.filter(|listener| !listener.is_inbound()).map(|listener| listener.name().to_owned()).collect()
    }
}

/// Other configurations for a proxy that has rejected a listener. They have the current intentions and certificates.
#[derive(Default)]
pub(crate) struct Alternatives {
    /// The best comes first.
    pub(crate) configurations: Vec<Resources>,
    /// The proxy has extensions or escape hatches. They may guard the service, so no alternative simply leaves them out.
    pub(crate) has_custom_filters: bool,
}

impl Alternatives {
    /// Translates a snapshot with the settings that the proxy `accepted` last, and without access logs.
    pub(super) fn of(snapshot: &Snapshot, accepted: Option<&ConnectProxyConfig>, instance: &NodeService) -> Self {
        let current = &*snapshot.proxy;
        let earlier = accepted.map(|accepted| ConnectProxyConfig {
            config: accepted.config.clone(),
            access_logs: accepted.access_logs.clone(),
            envoy_extensions: accepted.envoy_extensions.clone(),
            ..current.clone()
        });
        let without_logs = ConnectProxyConfig { access_logs: Default::default(), ..current.clone() };
        let settings = earlier.into_iter().chain([without_logs]).filter(|settings| settings != current);
        let translations =
            settings.filter_map(|settings| translate(&Snapshot { proxy: Arc::new(settings), ..snapshot.clone() }).ok());
        let has_hatch = current.config.iter().flatten().any(|(key, _)| {
            ["envoy_public_listener_json", "envoy_listener_tracing_json"]
                .iter()
                .any(|hatch| key.eq_ignore_ascii_case(hatch.as_bytes()))
        });
        Self {
            configurations: translations
                .map(|translation| translation.for_instance(&instance.address, instance.port))
                .collect(),
            has_custom_filters: has_hatch || current.envoy_extensions.iter().flatten().next().is_some(),
        }
    }
}
