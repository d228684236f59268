//! Keeps intentions and certificates current while a proxy's own settings cannot be translated.
//!
//! The last snapshot that could be translated is translated again, with the intentions and certificates of the latest snapshot.
use std::sync::Arc;

use proconsul_structs::connect_ca::IssuedCert;

use super::{Kind, Snapshot, group::Published};
use crate::translate::translate;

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
}
