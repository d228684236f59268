//! Keeps intentions and certificates current while a proxy's own settings cannot be translated.
//!
//! The last snapshot that could be translated is translated again, with the intentions and certificates of the latest snapshot.
use std::{collections::BTreeSet, sync::Arc};

use proconsul_entries::guards::is_required_callout;
use proconsul_structs::{connect_ca::IssuedCert, proxy::ConnectProxyConfig};
use proconsul_xds_stream::internal::is_inbound;

use super::{Kind, Snapshot, group::Published};
use crate::{ResourceType, translate::translate};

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
                needs.default_allow = latest.default_allow;
                needs.denies_all = false;
                needs.inbound_bundles = Arc::clone(&latest.inbound_bundles);
                (&mut needs.leaf, &latest.leaf)
            }
            (Kind::IngressGateway(needs), Kind::IngressGateway(latest)) => {
                (&mut Arc::make_mut(needs).leaf, &latest.leaf)
            }
            (Kind::ApiGateway(needs), Kind::ApiGateway(latest)) => {
                let needs = Arc::make_mut(needs);
                // The old listeners and routes have no place for a new guard, so it covers all of them.
                let added = latest.partial_guards().difference(&needs.partial_guards()).next().cloned();
                needs.guard = latest.guard.clone().or(added);
                (&mut needs.leaf, &latest.leaf)
            }
            // The other gateways leave out what they cannot translate.
            _ => return None,
        };
        if leaf.service != latest_leaf.service {
            return None;
        }
        *leaf = Arc::clone(latest_leaf);
        let denial = deny_without_authorization(&mut snapshot, &latest.proxy);
        let mut translation = translate(&snapshot).ok()?;
        translation.warnings.extend(denial);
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
        listeners.filter(|listener| !is_inbound(listener)).map(|listener| listener.name().to_owned()).collect()
    }
}

/// Makes a proxy deny all callers if `fallback` lacks a required authorization that the `wanted` settings have, and returns the reason.
/// An earlier version of the extension still guards the service, so a faulty edit of an extension denies nothing.
pub(super) fn deny_without_authorization(fallback: &mut Snapshot, wanted: &ConnectProxyConfig) -> Option<String> {
    let proxy_type = fallback.kind.service_kind().to_string();
    let count = |settings: &ConnectProxyConfig| {
        settings.envoy_extensions.iter().flatten().filter(|it| is_required_callout(it, &proxy_type)).count()
    };
    if count(&fallback.proxy) >= count(wanted) {
        return None;
    }
    match &mut fallback.kind {
        Kind::Sidecar(needs) => Arc::make_mut(needs).denies_all = true,
        Kind::ApiGateway(needs) => Arc::make_mut(needs).guard = Some("a required extension".to_owned()),
        _ => return None,
    }
    Some("every caller is denied, because a required extension for external authorization is not in effect".to_owned())
}
