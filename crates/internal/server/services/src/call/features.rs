//! Settings of ACLs and of the service mesh.
use proconsul_backend::audit::AuditLog;
use proconsul_structs::config_entry::ConfigEntry;

use crate::acl::AclSettings;

/// Settings of the services beyond keys and catalog. The default matches Consul's `-dev`.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Features {
    /// `primary_datacenter`; empty: the server's own.
    pub primary_datacenter: String,
    /// The `acl` block.
    pub acl: AclSettings,
    /// The block `auto_config.authorization`.
    pub auto_config: crate::methods::auto_config::AutoConfigSettings,
    /// `connect.enabled = false`: there is no service mesh.
    pub connect_disabled: bool,
    /// Settings of the certificate authority.
    pub connect: crate::methods::connect::ConnectSettings,
    /// `peering.enabled = false`.
    pub peering_disabled: bool,
    /// `config_entries.bootstrap`, normalized and validated: entries that a leader creates if they are missing.
    pub bootstrap_entries: Vec<ConfigEntry>,
    /// `locality`: region and zone of this server, which peers are told.
    pub locality: Option<proconsul_structs::node::Locality>,
    /// `default_intention_policy`: true for `allow`; `None`: as `acl.default_policy`.
    pub default_intention_allow: Option<bool>,
    /// The audit log, if writes on the server port and the gRPC ports go into it: `audit.rpc_enabled`.
    pub rpc_audit: Option<AuditLog>,
    /// The audit log of the admin listeners: `audit.enabled`.
    pub admin_audit: Option<AuditLog>,
}

impl Features {
    /// True if a connection that no intention covers is allowed.
    pub fn intentions_allow_by_default(&self) -> bool {
        self.default_intention_allow.unwrap_or(!self.acl.enabled || self.acl.default_allow)
    }
}
