//! Methods that read and change roles.
use std::sync::Arc;

use proconsul_msgpack::GoStr;
use proconsul_netrpc::Fault;
use proconsul_state::{Entry, Tables, WatchSet, ids::check_id};
use proconsul_structs::{
    Shared,
    acl::{
        AclRole, AclRoleBatchDeleteRequest, AclRoleBatchGetRequest, AclRoleBatchResponse, AclRoleBatchSetRequest,
        AclRoleDeleteRequest, AclRoleGetRequest, AclRoleListRequest, AclRoleListResponse, AclRoleResponse,
        AclRoleSetRequest,
    },
    methods::acl::{RoleBatchRead, RoleList, RoleRead},
};

use super::{
    gate::{apply, not_found},
    grants,
    names::{is_role_name, is_uuid, new_id, quoted},
    stored::{Named, Stored, found},
};
use crate::{
    Access, Failure, Rights, Services, View,
    blocking::{Found, Query},
    call::faults::require,
};

pub(super) async fn set(
    services: Arc<Services>,
    rights: Rights,
    request: AclRoleSetRequest,
) -> Result<AclRole, Failure> {
    rights.demand(Access::AclWrite)?;
    let (store, mut role) = (&services.context.store, request.role);
    identify(&store.snapshot(), &mut role)?;
    grants::complete_role(&store.snapshot(), &mut role)?;
    let id = role.id.clone();
    let batch = AclRoleBatchSetRequest { roles: Some(vec![role.into()]), allow_missing_links: false };
    apply(&services, Entry::AclRoleSet(Box::new(batch)), "Failed to apply role upsert request").await?;
    Ok(AclRole::by_id(&store.snapshot(), &id)?.map(Arc::unwrap_or_clone).unwrap_or_default())
}

pub(super) async fn delete(
    services: Arc<Services>,
    rights: Rights,
    request: AclRoleDeleteRequest,
) -> Result<GoStr, Failure> {
    rights.demand(Access::AclWrite)?;
    let role = AclRole::by_id(&services.context.store.snapshot(), &request.role_id)?;
    let role = role.ok_or_else(|| not_found("role does not exist"))?;
    apply(&services, deletion(vec![request.role_id]), "Failed to apply role delete request").await?;
    Ok(role.name.clone())
}

/// Entry that deletes roles.
pub(super) fn deletion(ids: Vec<GoStr>) -> Entry {
    Entry::AclRoleDelete(Box::new(AclRoleBatchDeleteRequest { role_ids: Some(ids) }))
}

/// Checks the name and the id against the store. A new role gets its id.
fn identify(at: &Tables, AclRole { id, name, .. }: &mut AclRole) -> Result<(), Fault> {
    require!(!name.is_empty(), "Invalid Role: no Name is set");
    require!(is_role_name(name), "Invalid Role: invalid Name. Only alphanumeric characters, '-' and '_' are allowed");
    let is_free = AclRole::named(at, name, &mut WatchSet::off()).is_none();
    if id.is_empty() {
        require!(is_free, "Invalid Role: A Role with Name {} already exists", quoted(name));
        *id = new_id();
        return Ok(());
    }
    require!(is_uuid(id), "Role ID invalid UUID");
    let old = AclRole::by_id(at, id)?.ok_or_else(|| Fault::answer(format!("cannot find role {id}")))?;
    require!(is_free || old.name == *name, "Invalid Role: A role with name {} already exists", quoted(name));
    Ok(())
}

pub(super) struct Read;

impl Query for Read {
    type Method = RoleRead;

    fn evaluate(
        &self,
        View { at, rights, .. }: View<'_>,
        request: &AclRoleGetRequest,
        watches: &mut WatchSet,
    ) -> Result<Found<AclRoleResponse>, Fault> {
        rights.demand(Access::AclRead)?;
        let role = AclRole::either(at, &request.role_id, &request.role_name, watches)?.map(Shared);
        Ok(Found { something: role.is_some(), ..found(AclRoleResponse { role, query_meta: AclRole::meta(at) }) })
    }
}

pub(super) struct BatchRead;

impl Query for BatchRead {
    type Method = RoleBatchRead;

    fn evaluate(
        &self,
        View { at, rights, .. }: View<'_>,
        request: &AclRoleBatchGetRequest,
        watches: &mut WatchSet,
    ) -> Result<Found<AclRoleBatchResponse>, Fault> {
        let mut roles = AclRole::batch(at, &request.role_ids, watches)?;
        rights.filter(&mut roles, |rights, _| rights.allows(Access::AclRead));
        Ok(found(AclRoleBatchResponse { roles: Some(roles), query_meta: AclRole::meta(at) }))
    }
}

pub(super) struct List;

impl Query for List {
    type Method = RoleList;

    /// Orders all roles by name, and the roles of one policy by id.
    fn evaluate(
        &self,
        View { at, rights, .. }: View<'_>,
        request: &AclRoleListRequest,
        watches: &mut WatchSet,
    ) -> Result<Found<AclRoleListResponse>, Fault> {
        rights.demand(Access::AclRead)?;
        let roles = if request.policy.is_empty() {
            at.roles_by_name(watches).1
        } else {
            check_id(&request.policy).map_err(AclRole::lookup_failed)?;
            at.roles_with_policy(&request.policy, watches).1
        };
        let roles = Some(roles.into_iter().map(|role| Shared(role.relinked(at))).collect());
        Ok(found(AclRoleListResponse { roles, query_meta: AclRole::meta(at) }))
    }
}
