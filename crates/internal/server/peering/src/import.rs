//! Converts a peer's resources to log entries.
//!
//! Every entry names the stream's own peering, whatever the resource says, and a resource that changes nothing makes no entry.
mod catalog; // differences between a resource and the catalog
mod decode; // bounded decoding, and the checks of instances
mod quota; // bound on the size of a peer's catalog

use std::{collections::BTreeSet, fmt::Display, sync::Arc};

use proconsul_ca::Certificate;
use proconsul_proto::{
    pbpeering::{Peering, PeeringServerAddresses, PeeringTrustBundle},
    pbpeerstream::{Operation, replication_message::Response},
};
use proconsul_state::{Entry, Peer, PeeringFacts, Tables, WatchSet};
use proconsul_structs::connect_ca::CaRoot;
use proconsul_types::internal::{GoQuoted, fold::fold};

use crate::{
    Kind, addresses, entry,
    resource::{PROXY_SUFFIX, shortened},
};
pub use catalog::removal;
use quota::Quota;

/// Addresses that a peer may name.
const ADDRESSES_MAX: usize = 256;

/// Codes of gRPC.
const INVALID_ARGUMENT: i32 = 3;
const INTERNAL: i32 = 13;

/// Importer of one stream.
#[derive(Debug)]
pub struct Importer {
    /// Trust domain of this cluster.
    trust_domain: Option<String>,
    /// Folded names of the peer's last list; `None` before its first.
    listed: Option<BTreeSet<Vec<u8>>>,
    pub(crate) quota: Quota,
}

/// Effect of a resource.
#[derive(Debug)]
#[non_exhaustive]
pub struct Import {
    /// Entries to apply in order, before the next resource is planned.
    pub entries: Vec<Entry>,
    /// Names of the peer's services, if the resource is their list.
    pub names: Option<Arc<[String]>>,
}

/// Content of a NACK.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{text}")]
pub struct Refusal {
    pub(crate) code: i32,
    pub(crate) text: String,
}

impl Refusal {
    /// Refusal of a resource for its content.
    pub fn of_content(response: &Response, cause: impl Display) -> Self {
        let (url, id) = (quoted(&response.resource_url), quoted(&response.resource_id));
        Self {
            code: INTERNAL,
            text: shortened(&format!("upsert error, ResourceURL: {url}, ResourceID: {id}: {cause}")),
        }
    }
}

impl Importer {
    /// Creates an importer for a cluster with this trust domain.
    pub fn new(trust_domain: Option<String>) -> Self {
        Self { trust_domain, listed: None, quota: Quota::default() }
    }

    /// Plans the entries after which the tables hold a resource of this peering.
    ///
    /// # Errors
    /// The resource is malformed, exceeds a bound, or holds what the peer may not send.
    pub fn plan(&mut self, tables: &Tables, peering: &Peering, response: &Response) -> Result<Import, Refusal> {
        let (kind, resource) = envelope(response).map_err(|text| Refusal { code: INVALID_ARGUMENT, text })?;
        let (content, only) = (&resource.value, |entries| Import { entries, names: None });
        let planned = match kind {
            _ if resource.type_url != kind.url() => Err(format!(
                "mismatched resourceURL {} and Any typeUrl {}",
                quoted(kind.url()),
                quoted(&resource.type_url)
            )),
            _ if Peer::named(peering.name.as_bytes()).is_local() => Err("the peering has a reserved name".into()),
            Kind::ServiceList => self.list(tables, peering, content),
            Kind::Service => self.service(tables, peering, &response.resource_id, content).map(only),
            Kind::TrustBundle => self.trust_bundle(tables, peering, content).map(only),
            Kind::ServerAddresses => server_addresses(peering, content).map(only),
        };
        planned.map_err(|cause| Refusal::of_content(response, cause))
    }

    fn list(&mut self, tables: &Tables, peering: &Peering, content: &[u8]) -> Result<Import, String> {
        let names = decode::names(content)?;
        let listed = self.listed.insert(names.iter().map(|name| fold(name.as_bytes()).into_owned()).collect());
        let entries = catalog::retain(tables, Peer::named(peering.name.as_bytes()), |name| {
            let name = fold(name);
            listed.contains(&*name) || name.strip_suffix(PROXY_SUFFIX.as_bytes()).is_some_and(|of| listed.contains(of))
        });
        Ok(Import { entries, names: Some(names.into()) })
    }

    fn service(
        &mut self,
        tables: &Tables,
        peering: &Peering,
        name: &str,
        content: &[u8],
    ) -> Result<Vec<Entry>, String> {
        // Consul sends proxies before their list, and leaves chains without instances off it.
        let is_unlisted = self.listed.as_ref().is_some_and(|listed| !listed.contains(&*fold(name.as_bytes())));
        if is_unlisted && !content.is_empty() && !name.ends_with(PROXY_SUFFIX) {
            return Err("the service is not on the peer's list of exported services".into());
        }
        let peer = Peer::named(peering.name.as_bytes());
        let entries = catalog::replace(tables, peer, name, decode::instances(content, name, &peering.name)?);
        self.quota.admit(tables, peer, &entries).map(|()| entries)
    }

    fn trust_bundle(&self, tables: &Tables, peering: &Peering, content: &[u8]) -> Result<Vec<Entry>, String> {
        let sent: PeeringTrustBundle = decode::record(content)?;
        self.check_roots(tables, &sent)?;
        let (peer_name, partition) = (peering.name.clone(), peering.partition.clone());
        let unindexed = |bundle| PeeringTrustBundle { create_index: 0, modify_index: 0, ..bundle };
        let bundle = unindexed(PeeringTrustBundle { peer_name, partition, ..sent });
        let (_, stored) = tables.record::<PeeringTrustBundle>(&[peering.name.as_bytes()], &mut WatchSet::off());
        let is_stored = stored.is_some_and(|stored| unindexed(Arc::unwrap_or_clone(stored)) == bundle)
            && peering
                .peer_ca_pems
                .iter()
                .map(|pem| pem.trim_end())
                .eq(bundle.root_pe_ms.iter().map(|pem| pem.trim_end()));
        Ok(if is_stored { Vec::new() } else { vec![entry::write_trust_bundle(bundle)] })
    }

    /// Refuses a bundle without roots, after which the peer would be dialled in clear, and one with which proxies would take the peer's
    /// certificates for this cluster's.
    fn check_roots(&self, tables: &Tables, bundle: &PeeringTrustBundle) -> Result<(), String> {
        if bundle.root_pe_ms.is_empty() || bundle.trust_domain.is_empty() {
            return Err("the trust bundle lacks its roots or its trust domain".into());
        }
        let is_own_domain =
            self.trust_domain.as_ref().is_some_and(|own| own.eq_ignore_ascii_case(&bundle.trust_domain));
        let (_, own) = tables.records::<CaRoot>(&mut WatchSet::off());
        for pem in bundle.root_pe_ms.iter().map(|pem| pem.as_bytes()) {
            Certificate::parse(pem).map_err(|cause| format!("invalid root: {cause}"))?;
            if is_own_domain && !own.iter().any(|root| root.root_cert.trim_ascii() == pem.trim_ascii()) {
                return Err("the trust bundle has a foreign root for this cluster's trust domain".into());
            }
        }
        Ok(())
    }
}

fn server_addresses(peering: &Peering, content: &[u8]) -> Result<Vec<Entry>, String> {
    let PeeringServerAddresses { addresses: sent } = decode::record(content)?;
    if !peering.dials() {
        Err("this cluster does not dial the peer".into())
    } else if !(1..=ADDRESSES_MAX).contains(&sent.len()) || !sent.iter().all(|address| addresses::is_valid(address)) {
        Err(format!("expected 1 to {ADDRESSES_MAX} addresses with ports"))
    } else if sent == peering.peer_server_addresses {
        Ok(Vec::new())
    } else {
        Ok(vec![entry::write(Peering { peer_server_addresses: sent, ..peering.clone() }, None)])
    }
}

/// Checks the fields around a resource. The texts are Consul's.
fn envelope(response: &Response) -> Result<(Kind, &prost_types::Any), String> {
    let url = &response.resource_url;
    let kind =
        Kind::of_url(url).ok_or_else(|| format!("received response for unknown resource type {}", quoted(url)))?;
    if response.nonce.is_empty() {
        return Err(format!("received response without a nonce for: {url}:{}", shortened(&response.resource_id)));
    }
    match Operation::try_from(response.operation) {
        Ok(Operation::Upsert) => {
            Ok((kind, response.resource.as_ref().ok_or("received upsert response with no content")?))
        }
        Ok(other) => Err(format!("unsupported operation: {}", quoted(other.as_str_name()))),
        Err(_) => Err(format!("unsupported operation: {}", response.operation)),
    }
}

fn quoted(text: &str) -> String {
    GoQuoted(&shortened(text)).to_string()
}
