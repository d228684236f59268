//! The settings of a discovery chain that a request overrides, and the customization hash that identifies them.

use proconsul_msgpack::GoStr;
use proconsul_structs::GoDuration;
use proconsul_structs::discovery_chain::DiscoveryChainRequest;
use proconsul_structs::proxy::MeshGatewayMode;

use crate::tables::records::entry_hash::{field, fnv};

/// Hexadecimal digits of the customization hash.
const HASH_DIGITS: usize = 8;

/// Overrides of a request.
pub(super) struct Overrides {
    pub(super) protocol: Override<GoStr>,
    pub(super) connect_timeout: Override<GoDuration>,
    pub(super) mesh_gateway: Override<MeshGatewayMode>,
}

/// One override.
pub(super) struct Override<T> {
    /// `None`: the request leaves the setting as it is.
    pub(super) value: Option<T>,
    /// True once it has changed anything.
    pub(super) has_effect: bool,
}

impl<T: Clone + Default + PartialEq> Override<T> {
    fn new(value: &T) -> Self {
        Self { value: (*value != T::default()).then(|| value.clone()), has_effect: false }
    }

    /// Returns the value that holds in place of a configured one.
    pub(super) fn over(&mut self, configured: T) -> T {
        self.has_effect |= self.value.as_ref().is_some_and(|value| *value != configured);
        self.value.clone().unwrap_or(configured)
    }

    fn effective(&self) -> T {
        self.value.clone().filter(|_| self.has_effect).unwrap_or_default()
    }
}

impl Overrides {
    pub(super) fn of(request: &DiscoveryChainRequest) -> Self {
        Self {
            protocol: Override::new(&request.override_protocol),
            connect_timeout: Override::new(&request.override_connect_timeout.max(GoDuration::ZERO)),
            mesh_gateway: Override::new(&request.override_mesh_gateway.mode),
        }
    }

    /// Hash of the overrides that had an effect; empty without any. Proxies put it into the names of their clusters.
    pub(super) fn hash(&self) -> GoStr {
        if !(self.protocol.has_effect || self.connect_timeout.has_effect || self.mesh_gateway.has_effect) {
            return GoStr::EMPTY;
        }
        let mesh_gateway = fnv("MeshGatewayConfig") ^ field("Mode", fnv(GoStr::from(&self.mesh_gateway.effective())));
        // Consul hashes a structure without a name.
        let hash = fnv("")
            ^ field("OverrideMeshGateway", mesh_gateway)
            ^ field("OverrideProtocol", fnv(self.protocol.effective()))
            ^ field("OverrideConnectTimeout", fnv(self.connect_timeout.effective().0.to_le_bytes()));
        let mut digits = format!("{hash:x}");
        digits.truncate(HASH_DIGITS);
        digits.into()
    }
}
