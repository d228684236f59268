//! Reasons why no server can be chosen.
use proconsul_types::WireText;

/// There is no server to call in a datacenter. The texts are Consul's.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NoRoute {
    /// The datacenter is unknown.
    #[error("{}", self.text())]
    NoPath,
    /// The datacenter is known, and none of its servers can be called.
    #[error("{}", self.text())]
    NoServer,
}

impl NoRoute {
    /// Returns the error text that Consul's agents and servers expect for this reason.
    pub const fn text(self) -> WireText {
        match self {
            Self::NoPath => WireText::NO_PATH_TO_DATACENTER,
            Self::NoServer => WireText::DATACENTER_NOT_AVAILABLE,
        }
    }
}
