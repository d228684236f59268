//! Translation of a [`Snapshot`] into Envoy's resources. It is pure: equal snapshots give equal bytes, on every server.
//!
//! [`translate`] runs once for all proxies that share a snapshot. [`Translation::for_instance`] then fills in the one thing in which
//! the sidecars of a service differ: the address of their inbound listeners.
//!
//! `sidecar` and `gateways` decide which resources a kind of proxy gets. The other modules build the parts that they have in common,
//! as methods of [`Context`] wherever a setting of the whole proxy applies.
mod access_logs; // access loggers
mod chains; // clusters, endpoints and routes of a discovery chain
pub(crate) mod clusters; // clusters and their settings
mod connection_age; // the age at which callers' connections are drained
mod context; // what applies to all resources of a proxy
pub(crate) mod deprecated; // replaces the fields that Envoy has deprecated
pub(crate) mod endpoints; // load assignments
mod gateways; // the four kinds of gateways
mod hatches; // resources that users write in Envoy's own JSON
mod instance; // inbound listeners, before they have the address of one sidecar
mod jwt; // JWT authentication
pub(crate) mod limits; // the size of a configuration, counted before it is built
pub(crate) mod listeners; // listeners and filter chains
pub(crate) mod names; // names of clusters, SNIs and SPIFFE IDs
mod newer; // settings of Consul 1.22 to 2.1 for every kind of proxy
pub(crate) mod proxying; // TCP proxies and HTTP connection managers
mod rbac; // intentions as RBAC filters
pub(crate) mod routes; // route configurations
pub(crate) mod secrets; // leaves and roots by SDS
pub(crate) mod settings; // keys of the opaque `Config` maps
mod sidecar; // sidecars
pub(crate) mod tls; // TLS contexts
mod validation; // leaves out what Envoy would reject
pub(crate) mod values; // durations, addresses and matchers

pub(crate) use context::{Context, Warnings};
pub(crate) use instance::bind_names;
use proconsul_envoy::{
    TopLevel,
    cluster::Cluster,
    endpoint::ClusterLoadAssignment,
    listener::Listener,
    route::RouteConfiguration,
    tls::{Secret, secret},
};
use proconsul_msgpack::GoStr;
use proconsul_structs::connect_ca::IssuedCert;
pub(crate) use rbac::connection_manager_of;

use self::instance::UnboundListener;
use crate::{
    Resource, ResourceType, Resources,
    needs::{Kind, Snapshot},
};

/// Why a snapshot gives no configuration. The proxy keeps the configuration that it has.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum TranslateError {
    /// The settings contradict each other, or an escape hatch is invalid. Consul's status for this is `Unavailable`.
    #[error("{0}")]
    Invalid(String),
    /// One service cannot be served. [`Messages::add_part`] leaves it out, so that its owner cannot stop a proxy's other updates.
    #[error("{0}")]
    Part(String),
    /// An extension with `Required` failed. Consul's status for this is `InvalidArgument`.
    #[error("{0}")]
    Extension(String),
}

impl TranslateError {
    /// Returns [`Self::Invalid`].
    pub(crate) fn new(cause: impl Into<String>) -> Self {
        Self::Invalid(cause.into())
    }
}

/// The resources of a proxy before they are encoded. Of two resources with the same type and name, the later one counts.
#[derive(Clone, Default)]
pub(crate) struct Messages {
    pub(crate) listeners: Vec<Listener>,
    pub(crate) routes: Vec<RouteConfiguration>,
    pub(crate) clusters: Vec<Cluster>,
    pub(crate) endpoints: Vec<ClusterLoadAssignment>,
    pub(crate) secrets: Vec<Secret>,
}

impl Messages {
    /// Adds the resources of one service, or none of them if `add` fails with [`TranslateError::Part`].
    fn add_part<T: Default>(
        &mut self,
        name: &dyn std::fmt::Display,
        warnings: &Warnings,
        add: impl FnOnce(&mut Self) -> Result<T, TranslateError>,
    ) -> Result<T, TranslateError> {
        let mut part = Self::default();
        let outcome = add(&mut part);
        if let Err(TranslateError::Part(cause)) = outcome {
            warnings.add(format!("\"{name}\" is left out: {cause}"));
            return Ok(T::default());
        }
        self.listeners.extend(part.listeners);
        self.routes.extend(part.routes);
        self.clusters.extend(part.clusters);
        self.endpoints.extend(part.endpoints);
        self.secrets.extend(part.secrets);
        outcome
    }
}

/// The configuration of all proxies that share a snapshot.
#[derive(Clone, Debug)]
pub(crate) struct Translation {
    /// The resources that are equal for all of these proxies.
    pub(crate) shared: Resources,
    unbound: Vec<UnboundListener>,
    /// The settings that were ignored, each with the reason.
    pub(crate) warnings: Vec<String>,
}

/// Translates a snapshot. A sidecar's `address` and `port` are not read here, but given to [`Translation::for_instance`].
pub(crate) fn translate(snapshot: &Snapshot) -> Result<Translation, TranslateError> {
    let mut context = Context::new(snapshot);
    let mut messages = Messages::default();
    match &snapshot.kind {
        Kind::Sidecar(needs) => {
            context.leaf = Some(&needs.leaf);
            sidecar::translate(&context, needs, &mut messages)?;
        }
        _ => gateways::translate(&mut context, &mut messages)?,
    }
    crate::extensions::apply(&context, &mut messages)?;
    validation::leave_out_invalid(&mut messages, &context.warnings);
    if deprecated::gets_successors(snapshot.envoy_version) {
        messages.clusters.iter_mut().for_each(deprecated::use_dns_cluster_type);
    }
    // They come last, so that no `file-system-certificate` entry can replace one of them by its name.
    messages.secrets.extend(context.secrets.into_messages());
    Ok(Translation::encode(messages, &snapshot.kind, context.warnings))
}

impl Translation {
    fn encode(messages: Messages, kind: &Kind, warnings: Warnings) -> Self {
        let (unbound, listeners): (Vec<_>, Vec<_>) = messages.listeners.into_iter().partition(instance::is_unbound);
        let encoded = encode_all(ResourceType::Listener, &listeners)
            .chain(encode_all(ResourceType::Route, &messages.routes))
            .chain(encode_all(ResourceType::Cluster, &messages.clusters))
            .chain(encode_all(ResourceType::Endpoints, &messages.endpoints))
            .chain(encode_all(ResourceType::Secret, &messages.secrets));
        // If the only listener is left out, its earlier version must not stay with outdated intentions.
        let may_be_empty: &[ResourceType] = match kind {
            Kind::Sidecar(_) => &[ResourceType::Listener],
            Kind::MeshGateway(_) | Kind::TerminatingGateway(_) => &[ResourceType::Cluster, ResourceType::Listener],
            Kind::IngressGateway(_) | Kind::ApiGateway(_) => {
                &[ResourceType::Cluster, ResourceType::Listener, ResourceType::Route]
            }
        };
        let shared = may_be_empty.iter().copied().fold(Resources::new(encoded), Resources::allowing_empty);
        Self { shared, unbound: unbound.into_iter().map(UnboundListener::new).collect(), warnings: warnings.into_vec() }
    }

    /// Replaces the secret of the earlier leaf for the same identity, if the configuration has one.
    pub(crate) fn renew(&mut self, leaf: &IssuedCert) {
        let name = secrets::leaf_name(leaf);
        if self.shared.get(ResourceType::Secret, &name).is_some() {
            let secret = Secret { name, r#type: Some(secret::Type::TlsCertificate(tls::leaf_certificate(leaf))) };
            self.shared = self.shared.clone().with(encode_all(ResourceType::Secret, &[secret]));
        }
    }

    /// Returns all resources of the proxy that is registered with this address and port. Only a sidecar's inbound listeners are new
    /// bytes; all other resources are shared.
    pub(crate) fn for_instance(&self, address: &GoStr, port: i64) -> Resources {
        self.shared.clone().with(self.unbound.iter().map(|listener| listener.bind(&address.to_str_lossy(), port)))
    }
}

fn encode_all<M: TopLevel>(kind: ResourceType, messages: &[M]) -> impl Iterator<Item = Resource> {
    messages.iter().map(move |message| Resource::from_encoded(kind, &message.to_bytes()))
}
