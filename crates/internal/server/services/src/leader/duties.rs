//! Consul's leader tasks that this server lacks, and the records in the state store which show that a cluster uses them.
//!
//! Source: Consul 1.21.4, `agent/consul/leader*.go`; for later versions, their release notes.
use proconsul_ca::Certificate;
use proconsul_state::{Tables, WatchSet};
use proconsul_structs::{
    acl::AclAuthMethod,
    connect_ca::{CaConfiguration, CaRoot},
};

use crate::methods::connect;

/// Work of a leader: background tasks, and methods that followers forward to it.
#[derive(Debug)]
pub struct Duty {
    /// Name of the feature.
    pub name: &'static str,
    /// Effect on a cluster that uses the feature while a server without this leader task leads.
    pub consequence: &'static str,
    is_used: fn(&Tables) -> bool,
}

/// Leader tasks that this server lacks.
pub static LACKING: &[Duty] = &[
    Duty {
        name: "external certificate authority",
        consequence: "no certificate is signed, and the provider's token and intermediate certificate are not renewed",
        is_used: |tables| has_authority(tables, |config| !connect::has_provider(config)),
    },
    Duty {
        name: "certificate authority with unsupported keys",
        consequence: "no certificate is signed",
        is_used: |tables| {
            has_authority(tables, |config| connect::has_provider(config) && !connect::is_supported(config))
                || has_unsupported_root(tables)
        },
    },
    Duty {
        name: "cluster-wide rate limits",
        consequence: "the config entry rate-limit of Consul 2.0 is kept, and not enforced",
        is_used: |tables| has_entries(tables, "rate-limit"),
    },
    Duty {
        name: "inference gateways",
        consequence: "the config entries inference-gateway of Consul 2.1 are kept, and have no effect",
        is_used: |tables| has_entries(tables, "inference-gateway"),
    },
    Duty {
        name: "OIDC auth methods",
        consequence: "no login by them succeeds",
        is_used: |tables| {
            tables
                .records::<AclAuthMethod>(&mut WatchSet::off())
                .1
                .iter()
                .any(|method| method.method_type.to_string() == "oidc")
        },
    },
];

/// Lists the leader tasks that this server lacks and the cluster uses. They are the same in a secondary datacenter.
pub fn missing(tables: &Tables, _secondary: bool) -> Vec<&'static Duty> {
    LACKING.iter().filter(|duty| (duty.is_used)(tables)).collect()
}

/// True if the active root has a key whose signatures this server cannot verify. The configuration does not show that, as the root may
/// come from Vault's operator or from the primary datacenter.
fn has_unsupported_root(tables: &Tables) -> bool {
    let roots = tables.records::<CaRoot>(&mut WatchSet::off()).1;
    let active = roots.iter().filter(|root| root.active);
    active.filter_map(|root| Certificate::parse(&root.root_cert).ok()).any(|root| root.key_kind().is_err())
}

fn has_authority(tables: &Tables, matches: impl Fn(&CaConfiguration) -> bool) -> bool {
    tables.records::<CaConfiguration>(&mut WatchSet::off()).1.iter().any(|config| matches(config))
}

fn has_entries(tables: &Tables, kind: &str) -> bool {
    !tables.config_entries_of_kind(kind.as_bytes(), &mut WatchSet::off()).1.is_empty()
}

#[cfg(test)]
mod tests {
    use proconsul_msgpack::{from_slice, to_vec};
    use proconsul_state::Entry;
    use serde_json::json;

    use super::*;

    #[test]
    fn each_duty_is_found_by_its_own_sign() {
        for (provider, bits, login, expected) in [
            ("consul", 256, "aws", None),
            ("vault", 256, "cert", None),
            ("vault", 256, "aws", Some(0)),
            ("aws-pca", 256, "cert", Some(0)),
            ("consul", 224, "cert", Some(1)),
            ("vault", 224, "cert", Some(1)),
        ] {
            let config = json!({"Provider": provider, "Config": {
                "PrivateKeyType": "ec", "PrivateKeyBits": bits,
                "Address": "https://vault.example", "IntermediatePKIPath": "pki", "AuthMethod": {"Type": login},
            }});
            let request = to_vec(&json!({"Op": "set-config", "Config": config})).unwrap();
            let (tables, _) = Tables::default().apply(1, &Entry::ConnectCa(from_slice(&request).unwrap()));
            let names: Vec<_> = missing(&tables, false).iter().map(|duty| duty.name).collect();
            assert_eq!(names, Vec::from_iter(expected.map(|row: usize| LACKING[row].name)));
        }
    }
}
