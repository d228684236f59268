//! The system metadata that turns virtual IPs on. Source: `catalog.go`, `leader_connect.go`.
//!
//! Consul's servers assign no virtual IP until their leader has set `virtual-ips`, and none for a terminating gateway's entry until it
//! has set `virtual-ips-term-gateway`. With the mesh disabled that never happens. One address that is assigned too early shifts all
//! later ones, so this store waits for the flags too.
//!
//! A stored log may come from a leader that did not wait, and must still give the same addresses. An entry does not say who
//! appended it, but the order of a new cluster's first entries does:
//!
//! | leader | order |
//! |---|---|
//! | Consul | autopilot's configuration; then the CA's roots; then both flags |
//! | proconsul, without waiting | autopilot's configuration and `virtual-ips` at once; then the other flag; then the CA's roots |
//! | proconsul | both flags ahead of any entry that may assign an address, see [`Tables::missing_virtual_ip_flags`] |
//!
//! So a missing flag prevents an assignment only if the store already has the record that Consul's leader writes before that flag.

use proconsul_structs::connect_ca::CaRoot;
use proconsul_structs::operator::AutopilotConfig;
use proconsul_structs::system_metadata::{SystemMetadataEntry, SystemMetadataOp, SystemMetadataRequest};

use crate::Entry;
use crate::tables::Tables;
use crate::watch::WatchSet;

/// Flag for the virtual IPs of mesh services.
const SERVICES_FLAG: &str = "virtual-ips";
/// Flag for the virtual IPs of services behind terminating gateways.
const GATEWAYS_FLAG: &str = "virtual-ips-term-gateway";

impl Tables {
    /// Entries that set the flags `virtual-ips` and `virtual-ips-term-gateway`, as far as these are missing. A cluster's leader appends
    /// them ahead of any entry that [may assign a virtual IP](Entry::may_assign_virtual_ip), so that Consul's servers assign it too.
    pub fn missing_virtual_ip_flags(&self) -> Vec<Entry> {
        let upsert = |key: &str| {
            let entry = Some(SystemMetadataEntry { key: key.into(), value: "true".into(), ..Default::default() });
            let request = SystemMetadataRequest { op: SystemMetadataOp::Upsert, entry, ..Default::default() };
            Entry::SystemMetadata(Box::new(request))
        };
        [SERVICES_FLAG, GATEWAYS_FLAG].into_iter().filter(|key| !self.has_flag(key)).map(upsert).collect()
    }

    /// True if other servers, which may be Consul's, compute the same addresses.
    pub(in crate::tables) fn shares_virtual_ips(&self) -> bool {
        self.has_flag(SERVICES_FLAG)
    }

    /// True if mesh services get virtual IPs. A store that has assigned one without the flag is not Consul's, and goes on doing so.
    pub(in crate::tables) fn assigns_virtual_ips(&self) -> bool {
        self.is_unreplicated
            || self.virtual_ips.counter != 0
            || self.has_flag(SERVICES_FLAG)
            || !self.has_autopilot_config()
    }

    /// True if the services of a terminating gateway get virtual IPs, and keep them because of the gateway.
    pub(in crate::tables) fn assigns_gateway_virtual_ips(&self) -> bool {
        if self.is_unreplicated || !self.has_flag(SERVICES_FLAG) {
            return self.assigns_virtual_ips();
        }
        self.has_flag(GATEWAYS_FLAG) || self.records.in_order::<CaRoot>().next().is_none()
    }

    /// True if a cluster's leader has set this store up, so that Consul's servers may apply the same log.
    pub(in crate::tables) fn is_of_cluster(&self) -> bool {
        !self.is_unreplicated && (self.has_flag(SERVICES_FLAG) || self.has_autopilot_config())
    }

    fn has_autopilot_config(&self) -> bool {
        self.records.in_order::<AutopilotConfig>().next().is_some()
    }

    fn has_flag(&self, key: &str) -> bool {
        let (_, flag) = self.record::<SystemMetadataEntry>(&[key.as_bytes()], &mut WatchSet::off());
        flag.is_some_and(|flag| !flag.value.is_empty())
    }
}

impl Entry {
    /// True for the types of entries whose outcome depends on the flags of [`Tables::missing_virtual_ip_flags`].
    pub fn may_assign_virtual_ip(&self) -> bool {
        matches!(self, Self::Register(_) | Self::Txn(_) | Self::ConfigEntry(_) | Self::Intention(_))
    }
}
