//! Duties of a Consul leader that this server lacks, and the signs by which a store shows that its cluster uses them.
//!
//! Every Consul cluster has a certificate authority, certificates for its servers and its own federation state. They are no signs.
//!
//! Source: Consul 1.21.4, `agent/consul/leader*.go`.
#[cfg(test)]
mod tests;

use proconsul_proto::pbpeering::Peering;
use proconsul_state::{Record, Tables, WatchSet};
use proconsul_structs::{
    acl::{AclPolicy, AclToken},
    config_entry::ConfigEntry,
    connect_ca::CaConfiguration,
    federation::FederationState,
    intention::Intention,
    prepared_query::PreparedQuery,
};

/// Work of a leader: background tasks, and methods that followers pass on to it.
#[derive(Debug)]
pub struct Duty {
    /// Name of the feature.
    pub name: &'static str,
    /// Effect on a cluster that uses the feature while a server without this duty leads.
    pub consequence: &'static str,
    /// Takes the arguments of [`missing`].
    is_used: fn(&Tables, bool) -> bool,
}

/// Duties that this server lacks.
pub static LACKING: &[Duty] = &[
    Duty {
        name: "ACLs",
        consequence: "rights are not enforced, and tokens are neither resolved, changed nor expired",
        is_used: |tables, _| any::<AclToken>(tables, |_| true) || any::<AclPolicy>(tables, |_| true),
    },
    Duty {
        name: "service mesh",
        consequence: "proxies and gateways get no certificates, roots or discovery chains",
        is_used: |tables, _| {
            let (_, usage) = tables.usage(&mut WatchSet::off());
            usage.connect_service_instances.iter().flatten().any(|(_, instances)| *instances > 0)
        },
    },
    Duty {
        name: "external certificate authority",
        consequence: "no certificate is signed, and the provider's token and intermediate certificate are not renewed",
        is_used: |tables, _| any::<CaConfiguration>(tables, |config| config.provider != "consul"),
    },
    Duty {
        name: "config entries",
        consequence: "config entries cannot be read or changed, and routes are not bound to API gateways",
        is_used: |tables, _| any(tables, |entry| !holds_intentions(entry)),
    },
    Duty {
        name: "intentions",
        consequence: "intentions cannot be read, checked or changed",
        is_used: |tables, _| any::<Intention>(tables, |_| true) || any(tables, holds_intentions),
    },
    Duty {
        name: "prepared queries",
        consequence: "prepared queries cannot be executed or changed",
        is_used: |tables, _| any::<PreparedQuery>(tables, |_| true),
    },
    Duty {
        name: "cluster peering",
        consequence: "nothing is exchanged with peers, and deleted peerings are not cleaned up",
        is_used: |tables, _| any::<Peering>(tables, |_| true),
    },
    Duty {
        name: "replication from the primary datacenter",
        consequence: "ACLs, config entries, roots and federation states of the primary datacenter do not arrive",
        is_used: |_, secondary| secondary,
    },
    Duty {
        name: "replication to secondary datacenters",
        consequence: "secondary datacenters get no ACLs, config entries, roots or intermediate certificates",
        // Each secondary datacenter stores its federation state in the primary one.
        is_used: |tables, secondary| !secondary && tables.records::<FederationState>(&mut WatchSet::off()).1.len() > 1,
    },
    Duty {
        name: "federation states",
        consequence: "datacenters do not learn of changes of each other's mesh gateways",
        is_used: |tables, _| {
            any::<FederationState>(tables, |state| state.mesh_gateways.iter().flatten().next().is_some())
        },
    },
];

/// Lists the duties that this server lacks and the cluster uses. `secondary`: the datacenter is not the primary one.
pub fn missing(tables: &Tables, secondary: bool) -> Vec<&'static Duty> {
    LACKING.iter().filter(|duty| (duty.is_used)(tables, secondary)).collect()
}

fn any<R: Record>(tables: &Tables, matches: impl Fn(&R) -> bool) -> bool {
    tables.records::<R>(&mut WatchSet::off()).1.iter().any(|record| matches(record))
}

fn holds_intentions(entry: &ConfigEntry) -> bool {
    matches!(entry, ConfigEntry::ServiceIntentions(_))
}
