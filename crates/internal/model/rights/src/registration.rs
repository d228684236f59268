//! Authorizes the registration of a service instance. `Catalog.Register`, transactions, the agent and sidecar registrations all use this
//! check.
use proconsul_msgpack::GoStr;
pub use proconsul_netrpc::Fault;
use proconsul_structs::service::{NodeService, ServiceKind};
use proconsul_types::internal::fold::same;

pub use crate::proxy_code::ProxyCode;
use crate::{
    Access, Rights,
    spellings::{Spellings, second_spelling},
};

/// The place in which an instance is to be stored: a node of the catalog, or an agent.
pub trait Registry {
    /// Requires a permission of the caller.
    ///
    /// # Errors
    /// The caller lacks it.
    fn demand(&mut self, access: Access<'_>) -> Result<(), Fault>;

    /// Requires `service:write` on the service of each instance that this ID replaces, unless `is_exempt` accepts its name.
    ///
    /// # Errors
    /// The caller lacks it.
    fn demand_replaced(&mut self, id: &GoStr, is_exempt: &dyn Fn(&GoStr) -> bool) -> Result<(), Fault>;

    /// True if the instance is stored already, with the same [`names`].
    fn is_update(&self, service: &NodeService) -> bool;

    /// Returns the spellings of a service name that are in use.
    fn spellings(&mut self, name: &GoStr) -> Spellings;

    /// Returns the code that the proxy has without this registration: from its stored instance, and from config entries.
    fn approved_code(&self, service: &NodeService) -> ProxyCode;
}

/// Requires the permissions to store an instance: for its names, for their other spellings, for the instance that it replaces, and for
/// new code in its proxy.
///
/// # Errors
/// The first permission that the caller lacks.
pub fn authorize(rights: &Rights, registry: &mut dyn Registry, service: &NodeService) -> Result<(), Fault> {
    let is_owner = |name: &GoStr| rights.owns_lower_case(Access::ServiceWrite(name));
    names(service).try_for_each(|name| registry.demand(Access::ServiceWrite(name)))?;
    if !registry.is_update(service) {
        for name in names(service).filter(|name| !is_owner(name)) {
            for other in registry.spellings(name).against_instance(name) {
                registry.demand(Access::ServiceWrite(other)).map_err(|denial| second_spelling(&denial))?;
            }
        }
    }
    let name = &service.service;
    registry.demand_replaced(&service.id, &|stored| stored != name && same(stored, name) && is_owner(name))?;
    let code = ProxyCode::of(&service.proxy);
    if code.is_empty() || code.is_within(registry.approved_code(service)) {
        return Ok(());
    }
    registry.demand(Access::MeshWrite)
}

/// Returns the name of an instance, and the name by which the mesh reaches it.
pub fn names(service: &NodeService) -> impl Iterator<Item = &GoStr> {
    let is_in_mesh = service.kind == ServiceKind::ConnectProxy || service.connect.native;
    [&service.service].into_iter().chain(is_in_mesh.then(|| identity(service)))
}

/// Returns the service whose certificate and config entries an instance gets.
pub(crate) fn identity(service: &NodeService) -> &GoStr {
    if service.kind == ServiceKind::ConnectProxy { &service.proxy.destination_service_name } else { &service.service }
}
