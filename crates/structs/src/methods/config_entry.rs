//! Methods of the `ConfigEntry` RPC service. Config entries hold central configuration, mostly for the service mesh, and are identified by
//! kind and name.

use super::methods;
use crate::{
    config_entry::{
        ConfigEntryDeleteResponse, ConfigEntryListAllRequest, ConfigEntryQuery, ConfigEntryRequest,
        ConfigEntryResponse, IndexedConfigEntries, IndexedGenericConfigEntries,
    },
    service_config::{ServiceConfigRequest, ServiceConfigResponse},
};

methods! { "ConfigEntry" {
    /// Stores one config entry. The reply shows whether a check-and-set succeeded.
    Apply(ConfigEntryRequest) -> bool;
    /// Deletes one config entry.
    Delete(ConfigEntryRequest) -> ConfigEntryDeleteResponse;
    /// Reads one config entry.
    Get(ConfigEntryQuery) -> ConfigEntryResponse;
    /// Lists all config entries of one kind.
    List(ConfigEntryQuery) -> IndexedConfigEntries;
    /// Lists all config entries of the given kinds.
    ListAll(ConfigEntryListAllRequest) -> IndexedGenericConfigEntries;
    /// Merges the config entries that apply to one service's proxies.
    ResolveServiceConfig(ServiceConfigRequest) -> ServiceConfigResponse;
} }
