//! Superseded items, which stay for the programs that use them.
use std::borrow::Cow;

use crate::WireText;

impl WireText {
    /// A refusal of a service's name that no server gives: Consul takes any text.
    #[deprecated = "Consul takes any text as a service's name"]
    pub fn invalid_service_name(name: &str) -> Self {
        Self(Cow::Owned(format!(
            "Service name {name} contains invalid characters. Valid characters include all alpha-numerics and dashes."
        )))
    }
}
