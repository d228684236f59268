//! Methods that read and change policies.
use std::sync::Arc;

use proconsul_acl::Policy;
use proconsul_msgpack::GoStr;
use proconsul_netrpc::Fault;
use proconsul_state::{
    Entry, Tables, WatchSet,
    acl::{BuiltinPolicy, policy_hash},
};
use proconsul_structs::{
    Shared,
    acl::{
        AclPolicy, AclPolicyBatchDeleteRequest, AclPolicyBatchGetRequest, AclPolicyBatchResponse,
        AclPolicyBatchSetRequest, AclPolicyDeleteRequest, AclPolicyGetRequest, AclPolicyListRequest,
        AclPolicyListResponse, AclPolicyListStub, AclPolicyResponse, AclPolicySetRequest,
    },
    methods::acl::{PolicyBatchRead, PolicyList, PolicyRead},
};

use super::{
    gate::{apply, not_found},
    grants::size,
    names::{check_policy_name, is_uuid, new_id, quoted},
    stored::{Named, Stored, found},
};
use crate::{
    Access, Failure, Rights, Services, View,
    blocking::{Found, Query},
    call::faults::require,
    methods::go_list::nil_if_empty,
};

pub(super) async fn set(
    services: Arc<Services>,
    rights: Rights,
    request: AclPolicySetRequest,
) -> Result<AclPolicy, Failure> {
    rights.demand(Access::AclWrite)?;
    let mut policy = request.policy;
    identify(&services.context.store.snapshot(), &mut policy)?;
    let at = services.context.store.snapshot();
    let checked = move || parsed(&at, policy).and_then(|policy| size::check_policy(&at, &policy).map(|()| policy));
    let policy = proconsul_budget::run_on_pool(checked).await?;
    let id = policy.id.clone();
    apply(&services, upsert(vec![policy.into()]), "Failed to apply policy upsert request").await?;
    Ok(AclPolicy::by_id(&services.context.store.snapshot(), &id)?.map(Arc::unwrap_or_clone).unwrap_or_default())
}

pub(super) async fn delete(
    services: Arc<Services>,
    rights: Rights,
    request: AclPolicyDeleteRequest,
) -> Result<GoStr, Failure> {
    rights.demand(Access::AclWrite)?;
    let policy = AclPolicy::by_id(&services.context.store.snapshot(), &request.policy_id)?;
    let policy = policy.ok_or_else(|| not_found("policy does not exist"))?;
    if let Some(BuiltinPolicy { name, .. }) = BuiltinPolicy::with_id(&policy.id) {
        return Err(Fault::answer(format!("Delete operation not permitted on the builtin {name} policy")).into());
    }
    apply(&services, deletion(vec![request.policy_id]), "Failed to apply policy delete request").await?;
    Ok(policy.name.clone())
}

/// Entry that stores policies.
pub(super) fn upsert(policies: Vec<Shared<AclPolicy>>) -> Entry {
    Entry::AclPolicySet(Box::new(AclPolicyBatchSetRequest { policies: Some(policies) }))
}

/// Entry that deletes policies.
pub(super) fn deletion(ids: Vec<GoStr>) -> Entry {
    Entry::AclPolicyDelete(Box::new(AclPolicyBatchDeleteRequest { policy_ids: Some(ids) }))
}

/// Checks the name and the id against the store. A new policy gets its id.
fn identify(at: &Tables, policy: &mut AclPolicy) -> Result<(), Fault> {
    let AclPolicy { id, name, .. } = policy;
    require!(!name.is_empty(), "Invalid Policy: no Name is set");
    check_policy_name(name)?;
    let is_free = AclPolicy::named(at, name, &mut WatchSet::off()).is_none();
    if id.is_empty() {
        require!(is_free, "Invalid Policy: A Policy with Name {} already exists", quoted(name));
        *id = new_id();
        return Ok(());
    }
    require!(is_uuid(id), "Policy ID invalid UUID");
    let old = AclPolicy::by_id(at, id)?.ok_or_else(|| Fault::answer(format!("cannot find policy {id}")))?;
    require!(is_free || old.name == *name, "Invalid Policy: A policy with name {} already exists", quoted(name));
    if let Some(BuiltinPolicy { name, .. }) = BuiltinPolicy::with_id(id) {
        require!(policy.datacenters.is_none(), "Changing the Datacenters of the {name} policy is not permitted");
        require!(policy.rules == old.rules, "Changing the Rules for the builtin {name} policy is not permitted");
    }
    Ok(())
}

/// Checks the rules, and sets the hash. Rules that the policy has already are accepted, so that any stored policy can be renamed.
fn parsed(at: &Tables, policy: AclPolicy) -> Result<AclPolicy, Fault> {
    let is_stored = AclPolicy::by_id(at, &policy.id)?.is_some_and(|stored| stored.rules == policy.rules);
    let parse = if is_stored { Policy::parse_stored } else { Policy::parse };
    parse(&policy.rules).map_err(|error| Fault::answer(error.to_string()))?;
    Ok(AclPolicy { hash: Some(policy_hash(&policy)), ..policy })
}

pub(super) struct Read;

impl Query for Read {
    type Method = PolicyRead;

    fn evaluate(
        &self,
        View { at, rights, .. }: View<'_>,
        request: &AclPolicyGetRequest,
        watches: &mut WatchSet,
    ) -> Result<Found<AclPolicyResponse>, Fault> {
        rights.demand(Access::AclRead)?;
        let policy = AclPolicy::either(at, &request.policy_id, &request.policy_name, watches)?.map(Shared);
        Ok(Found {
            something: policy.is_some(),
            ..found(AclPolicyResponse { policy, query_meta: AclPolicy::meta(at) })
        })
    }
}

pub(super) struct BatchRead;

impl Query for BatchRead {
    type Method = PolicyBatchRead;

    fn evaluate(
        &self,
        View { at, rights, .. }: View<'_>,
        request: &AclPolicyBatchGetRequest,
        watches: &mut WatchSet,
    ) -> Result<Found<AclPolicyBatchResponse>, Fault> {
        let mut policies = AclPolicy::batch(at, &request.policy_ids, watches)?;
        rights.filter(&mut policies, |rights, _| rights.allows(Access::AclRead));
        Ok(found(AclPolicyBatchResponse { policies: Some(policies), query_meta: AclPolicy::meta(at) }))
    }
}

pub(super) struct List;

impl Query for List {
    type Method = PolicyList;

    fn evaluate(
        &self,
        View { at, rights, .. }: View<'_>,
        _: &AclPolicyListRequest,
        watches: &mut WatchSet,
    ) -> Result<Found<AclPolicyListResponse>, Fault> {
        rights.demand(Access::AclRead)?;
        let (_, policies) = at.policies_by_name(watches);
        let policies = nil_if_empty(policies.iter().map(|policy| AclPolicyListStub::from(&**policy).into()));
        Ok(found(AclPolicyListResponse { policies, query_meta: AclPolicy::meta(at) }))
    }
}
