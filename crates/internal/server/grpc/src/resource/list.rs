//! List: lists resources of one type.
use std::sync::Arc;

use proconsul_proto::pbstorage;
use proconsul_proto_public::pbresource::{ListRequest, ListResponse, Resource};
use proconsul_state::WILDCARD;
use tonic::{Request, Status};

use super::{
    Resources,
    backend::Consistency,
    errors::{internal, required},
    registry::{Registration, Scope, full_name, resolve},
    rights::{rights_of, token_of},
    validate,
};

/// Returns true if a resource is stored in this version of its type.
pub(super) fn is_of_version(resource: &Resource, kind: &Registration) -> bool {
    let stored = resource.id.as_ref().and_then(|id| id.r#type.as_ref());
    stored.is_some_and(|stored| stored.group_version == kind.group_version)
}

impl Resources {
    pub(super) async fn list_all(&self, request: Request<ListRequest>) -> Result<ListResponse, Status> {
        let (metadata, _, ListRequest { r#type, tenancy, name_prefix }) = request.into_parts();
        let r#type = r#type.ok_or_else(|| required("type"))?;
        let mut tenancy = tenancy.ok_or_else(|| required("tenancy"))?;
        let kind = resolve(&r#type)?;
        validate::wildcard_tenancy(&tenancy, &name_prefix)?;
        if kind.scope == Scope::Partition && !matches!(&*tenancy.namespace, "" | WILDCARD) {
            return Err(validate::namespace_in_partition("type", &full_name(&r#type), &tenancy));
        }
        let rights = rights_of(&self.backend.context, &token_of(&metadata)).await?;
        kind.may_list(&rights)?;
        validate::fill_in(kind.scope, &mut tenancy);

        // The scan and the copies of its results grow with the state store.
        proconsul_budget::move_to_pool().await;
        let query = pbstorage::ListRequest { r#type: Some(r#type), tenancy: Some(tenancy), name_prefix };
        let found = self.backend.list(Consistency::requested(&metadata), query).await;
        let mut resources = Vec::new();
        for resource in found.map_err(|error| internal("failed list", error))? {
            if is_of_version(&resource, kind) && kind.is_visible(&rights, &resource)? {
                resources.push(Arc::unwrap_or_clone(resource));
            }
        }
        Ok(ListResponse { resources })
    }
}
