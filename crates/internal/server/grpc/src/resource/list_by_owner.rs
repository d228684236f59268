//! ListByOwner: lists the resources that one resource owns.
use std::sync::Arc;

use proconsul_proto_public::pbresource::{ListByOwnerRequest, ListByOwnerResponse, Type};
use tonic::{Request, Status};

use super::{
    Resources,
    errors::{invalid, required},
    registry::resolve,
    rights::{rights_of, token_of},
    validate,
};

impl Resources {
    pub(super) async fn list_owned(&self, request: Request<ListByOwnerRequest>) -> Result<ListByOwnerResponse, Status> {
        let (metadata, _, ListByOwnerRequest { owner }) = request.into_parts();
        let mut owner = owner.ok_or_else(|| required("owner"))?;
        validate::id(&mut owner, "owner")?;
        if owner.uid.is_empty() {
            return Err(invalid("owner uid is required"));
        }
        let kind = resolve(owner.r#type.as_ref().unwrap_or(&Type::default()))?;
        let tenancy = owner.tenancy.get_or_insert_default();
        validate::scoped_tenancy(kind.scope, &kind.r#type(), tenancy, true)?;
        let rights = rights_of(&self.backend.context, &token_of(&metadata)).await?;
        validate::fill_in(kind.scope, tenancy);
        kind.may_list(&rights)?;

        // The copies of the results grow with the state store.
        proconsul_budget::move_to_pool().await;
        let mut resources = Vec::new();
        for child in self.backend.list_by_owner(&owner) {
            let of = child.id.as_ref().and_then(|id| id.r#type.as_ref());
            if resolve(of.unwrap_or(&Type::default()))?.is_visible(&rights, &child)? {
                resources.push(Arc::unwrap_or_clone(child));
            }
        }
        Ok(ListByOwnerResponse { resources })
    }
}
