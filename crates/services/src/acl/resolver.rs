//! From a token to its rights.
use std::sync::Arc;

use arc_swap::ArcSwap;

use super::{AclSettings, AclTokens};

/// Resolver of tokens.
pub struct Resolver {
    tokens: ArcSwap<AclTokens>,
}

impl Resolver {
    pub(crate) fn new(settings: &AclSettings) -> Arc<Self> {
        Arc::new(Self { tokens: ArcSwap::from_pointee(settings.tokens.clone()) })
    }

    /// Current `acl.tokens`.
    pub fn tokens(&self) -> Arc<AclTokens> {
        self.tokens.load_full()
    }
}
