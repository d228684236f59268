//! What an API gateway needs.
//!
//! The leader decides which routes and certificates belong to which listener, and writes that to the `bound-api-gateway` entry.
use std::{collections::BTreeMap, sync::Arc};

use proconsul_msgpack::GoStr;
use proconsul_structs::{
    List, Shared,
    config_entry::{
        self, ApiGatewayListener, BoundApiGatewayListener, ConditionStatus, ConfigEntry, ConfigEntryKind,
        FileSystemCertificate, HttpRoute, InlineCertificate, ResourceReference,
    },
    connect_ca::IssuedCert,
};

use super::add_upstream;
use crate::needs::{Reader, Upstreams};

/// What an API gateway needs. The default is a gateway without an `api-gateway` entry.
#[derive(Clone, Debug, Default)]
pub(crate) struct ApiGateway {
    /// The listeners that have a route to a service and no conflict, in the entry's order.
    pub(crate) listeners: Vec<ApiListener>,
    /// The `file-system-certificate` entries of all listeners, by name.
    pub(crate) file_certificates: BTreeMap<GoStr, Shared<FileSystemCertificate>>,
    /// The gateway's leaf.
    pub(crate) leaf: Arc<IssuedCert>,
    /// The discovery chains of the listeners' services.
    pub(crate) upstreams: Upstreams,
}

/// A listener of an API gateway.
#[derive(Clone, Debug, Default)]
pub(crate) struct ApiListener {
    pub(crate) listener: ApiGatewayListener,
    /// The listener's certificates. If it has any, at least one could be read.
    pub(crate) certificates: Vec<ListenerCertificate>,
    /// The HTTP routes, in the order in which they were bound.
    pub(crate) http_routes: Vec<Shared<HttpRoute>>,
    /// The services that the routes lead to. There is at least one.
    pub(crate) services: Vec<GoStr>,
}

/// A certificate that a listener presents.
#[derive(Clone, Debug)]
pub(crate) enum ListenerCertificate {
    Inline(Shared<InlineCertificate>),
    /// The name of a `file-system-certificate` entry.
    File(GoStr),
}

pub(super) fn gather(reader: &mut Reader<'_>, name: &GoStr) -> Option<ApiGateway> {
    let entry = reader.entry(ConfigEntryKind::ApiGateway, name);
    let bound = reader.entry(ConfigEntryKind::BoundApiGateway, name);
    let (Some(ConfigEntry::ApiGateway(entry)), Some(ConfigEntry::BoundApiGateway(bound))) = (entry?, bound?) else {
        return Some(ApiGateway::default());
    };
    let leaf = reader.leaf(name, Vec::new());
    let mut gateway = ApiGateway::default();
    for listener in entry.listeners.iter().flatten() {
        let Some(bound) = bound.listeners.iter().flatten().find(|bound| bound.name == listener.name) else { continue };
        let mut found = ApiListener { listener: listener.clone(), ..ApiListener::default() };
        found.read_routes(reader, name, bound);
        for reference in bound.certificates.iter().flatten() {
            match reader.entry(reference.kind.clone(), &reference.name).flatten() {
                Some(ConfigEntry::InlineCertificate(inline)) => {
                    found.certificates.push(ListenerCertificate::Inline(inline))
                }
                Some(ConfigEntry::FileSystemCertificate(files)) => {
                    found.certificates.push(ListenerCertificate::File(reference.name.clone()));
                    gateway.file_certificates.insert(reference.name.clone(), files);
                }
                _ => {}
            }
        }
        let lacks_certificate = found.certificates.is_empty() && bound.certificates.iter().flatten().next().is_some();
        if found.services.is_empty() || lacks_certificate || is_conflicted(&entry, &listener.name) {
            continue;
        }
        for service in &found.services {
            add_upstream(&mut gateway.upstreams, reader, service);
        }
        gateway.listeners.push(found);
    }
    Some(ApiGateway { leaf: leaf?, ..gateway })
}

impl ApiListener {
    /// Reads the bound routes. A route that no longer names the listener is left out at once, before the leader has unbound it.
    fn read_routes(&mut self, reader: &mut Reader<'_>, gateway: &GoStr, bound: &BoundApiGatewayListener) {
        let names_listener = |parents: &List<ResourceReference>| {
            parents.iter().flatten().any(|parent| {
                let is_gateway =
                    parent.kind == ConfigEntryKind::ApiGateway || parent.kind == ConfigEntryKind::default();
                is_gateway
                    && parent.name == *gateway
                    && (parent.section_name.is_empty() || parent.section_name == bound.name)
            })
        };
        for reference in bound.routes.iter().flatten() {
            match reader.entry(reference.kind.clone(), &reference.name).flatten() {
                Some(ConfigEntry::HttpRoute(route)) if names_listener(&route.parents) => {
                    let services = route.rules.iter().flatten().flat_map(|rule| rule.services.iter().flatten());
                    let known = self.services.len();
                    self.services.extend(services.map(|service| service.name.clone()));
                    if self.services.len() > known {
                        self.http_routes.push(route);
                    }
                }
                Some(ConfigEntry::TcpRoute(route)) if names_listener(&route.parents) => {
                    self.services.extend(route.services.iter().flatten().map(|service| service.name.clone()));
                }
                _ => {}
            }
        }
    }
}

/// Returns true if the leader has found routes on the listener that exclude each other, such as two TCP routes.
fn is_conflicted(entry: &config_entry::ApiGateway, listener: &GoStr) -> bool {
    entry.status.conditions.iter().flatten().any(|condition| {
        let is_about_listener = condition.resource.as_ref().is_some_and(|about| {
            about.kind == ConfigEntryKind::ApiGateway && about.name == entry.name && about.section_name == *listener
        });
        is_about_listener && condition.condition == "Conflicted" && condition.status == ConditionStatus::True
    })
}
