//! Methods and leader tasks of tokens, policies and roles.
//!
//! Source: Consul 1.21.4, `agent/consul/acl_endpoint.go`; golden groups `acl` and `acl-off`.
use std::{collections::HashSet, sync::Arc};

use futures_util::FutureExt;
use proconsul_msgpack::GoStr;
use proconsul_netrpc::Fault;
use proconsul_structs::{
    List,
    acl::{AclPolicyBatchGetRequest, AclRoleBatchGetRequest, AclTokenBatchGetRequest},
    methods::acl,
};
use proconsul_types::internal::metric;

use super::{
    bootstrap,
    gate::{from_secondary, to_tokens},
    initialization, own_rights, policies, reaper, replica, roles, token_changes, token_reads,
};
use crate::{
    Services, Task,
    blocking::query,
    call::{Methods, Route, faults::require, future},
};

/// Repetitions of IDs in one batch read, at most. The reply has a whole record for each.
const REPEATED_IDS_MAX: usize = 16;

/// Refuses a batch read whose reply could be many times the size of its table.
fn check_repeats(ids: &List<GoStr>) -> Result<Route, Fault> {
    let digits = |id: &GoStr| id.iter().filter(|byte| **byte != b'-').map(u8::to_ascii_lowercase).collect::<Vec<_>>();
    let mut seen = HashSet::new();
    let mut repeats = ids.iter().flatten().filter(|id| !seen.insert(digits(id)));
    require!(
        repeats.nth(REPEATED_IDS_MAX).is_none(),
        "the request repeats IDs more than {REPEATED_IDS_MAX} times (REPEATED_IDS_MAX): send each ID once"
    );
    Ok(Route::AsSent)
}

fn check_policy_ids(_: &Services, request: &mut AclPolicyBatchGetRequest) -> Result<Route, Fault> {
    check_repeats(&request.policy_ids)
}

fn check_role_ids(_: &Services, request: &mut AclRoleBatchGetRequest) -> Result<Route, Fault> {
    check_repeats(&request.role_ids)
}

fn route_batch(services: &Services, request: &mut AclTokenBatchGetRequest) -> Result<Route, Fault> {
    check_repeats(&request.accessor_ids).map(|_| to_tokens(services, &mut request.datacenter))
}

/// The request of a bootstrap has the options of a read, and may allow a follower.
fn on_leader<Request>(_: &Services, _: &mut Request) -> Result<Route, Fault> {
    Ok(Route::Leader)
}

pub(crate) fn register(methods: &mut Methods) {
    let context = &methods.context();
    let settings = methods.services().features.acl.clone();
    macro_rules! by {
        ($address:ident) => {
            |services, request| Ok($address(services, &mut request.datacenter))
        };
    }
    macro_rules! only_with_acls {
        ($($method:ident => $handler:expr;)*) => {$(methods.add::<acl::$method>($handler.only_with_acls());)*};
    }
    only_with_acls! {
        Authorize => future(own_rights::authorize);
        BootstrapTokens => future(bootstrap::bootstrap).without_token().routed(on_leader);
        PolicyBatchRead => query(context, policies::BatchRead).routed(check_policy_ids);
        PolicyDelete => future::<acl::PolicyDelete, _, _>(policies::delete).routed(by!(from_secondary)).timed(&metric::ACL_POLICY_DELETE);
        PolicyList => query(context, policies::List);
        PolicyRead => query(context, policies::Read);
        PolicyResolve => future(own_rights::policies).without_token().routed(check_policy_ids);
        PolicySet => future::<acl::PolicySet, _, _>(policies::set).routed(by!(from_secondary)).timed(&metric::ACL_POLICY_UPSERT);
        RoleBatchRead => query(context, roles::BatchRead).routed(check_role_ids);
        RoleDelete => future::<acl::RoleDelete, _, _>(roles::delete).routed(by!(from_secondary)).timed(&metric::ACL_ROLE_DELETE);
        RoleList => query(context, roles::List);
        RoleRead => query(context, roles::Read);
        RoleResolve => future(own_rights::roles).without_token().routed(check_role_ids);
        RoleSet => future::<acl::RoleSet, _, _>(roles::set).routed(by!(from_secondary)).timed(&metric::ACL_ROLE_UPSERT);
        TokenBatchRead => query(context, token_reads::BatchRead).routed(route_batch);
        TokenClone => future::<acl::TokenClone, _, _>(token_changes::clone).routed(by!(to_tokens)).timed(&metric::ACL_TOKEN_CLONE);
        TokenDelete => future::<acl::TokenDelete, _, _>(token_changes::delete).routed(by!(to_tokens)).timed(&metric::ACL_TOKEN_DELETE);
        TokenList => query(context, token_reads::List).routed(token_reads::route_list);
        TokenRead => query(context, token_reads::Read(settings)).routed(token_reads::route_read);
        TokenSet => future(token_changes::set).routed(token_changes::route_set).timed(&metric::ACL_TOKEN_UPSERT);
    }
    methods.add::<acl::ReplicationStatus>(future(replica::status).without_token().routed(replica::route_status));
}

/// Work of the leader; none while ACLs are off.
pub(crate) fn leader_tasks(services: &Arc<Services>) -> Vec<Task> {
    if !services.features.acl.enabled {
        return Vec::new();
    }
    let mut tasks = vec![
        ("ACL initialisation", initialization::keep_initialized(Arc::clone(services)).boxed()),
        ("expired tokens", reaper::reap(Arc::clone(services)).boxed()),
    ];
    if !services.is_primary() {
        tasks.push(("ACL replication", replica::replicate(Arc::clone(services)).boxed()));
    }
    tasks
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_counts_as_repeated_in_any_spelling() {
        let ids =
            |repeats| Some(["a-b", "A-B", "-ab"].into_iter().cycle().take(1 + repeats).map(GoStr::from).collect());
        assert!(check_repeats(&ids(REPEATED_IDS_MAX)).is_ok());
        assert!(check_repeats(&ids(REPEATED_IDS_MAX + 1)).is_err());
    }
}
