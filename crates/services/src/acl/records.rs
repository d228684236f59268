//! Methods and duties of tokens, policies and roles, in one table each.
//!
//! Source: Consul 1.21.4, `agent/consul/acl_endpoint.go`; golden groups `acl` and `acl-off`.
use std::{collections::HashSet, sync::Arc};

use futures_util::FutureExt;
use proconsul_msgpack::GoStr;
use proconsul_netrpc::{Fault, Registry};
use proconsul_structs::{List, Method, methods::acl};
use proconsul_types::metric;

use super::{
    bootstrap,
    gate::{Route, as_sent, from_secondary, gated, require, to_tokens},
    initialization, own_rights, policies, reaper, replica, roles, token_changes, token_reads,
};
use crate::{Services, Task, awaiting::awaiting, blocking::query, timed::Timed};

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

/// Registers the methods. A row has the method, its router and its handler.
pub(crate) fn register(registry: &mut Registry, services: &Arc<Services>) {
    macro_rules! handler {
        ($method:ty, query($query:expr)) => {
            query(&services.context, $query)
        };
        ($method:ty, future($answer:expr)) => {
            awaiting::<$method, _>(services, $answer)
        };
        ($method:ty, timed($metric:ident, $answer:expr)) => {
            Timed::new(&metric::$metric, handler!($method, future($answer)))
        };
    }
    macro_rules! serve {
        ($($method:ident: $router:expr => $form:ident $arguments:tt;)*) => {$(
            let handler = handler!(acl::$method, $form $arguments);
            registry.insert(acl::$method::INDEX, gated::<acl::$method>(services, $router, handler));
        )*};
    }
    macro_rules! by {
        ($address:ident) => {
            |services, request| Ok($address(services, &mut request.datacenter))
        };
    }
    serve! {
        Authorize: as_sent => future(own_rights::authorize);
        BootstrapTokens: as_sent => future(bootstrap::bootstrap);
        PolicyBatchRead: |_, request| check_repeats(&request.policy_ids) => query(policies::BatchRead);
        PolicyDelete: by!(from_secondary) => timed(ACL_POLICY_DELETE, policies::delete);
        PolicyList: as_sent => query(policies::List);
        PolicyRead: as_sent => query(policies::Read);
        PolicyResolve: |_, request| check_repeats(&request.policy_ids) => future(own_rights::policies);
        PolicySet: by!(from_secondary) => timed(ACL_POLICY_UPSERT, policies::set);
        RoleBatchRead: |_, request| check_repeats(&request.role_ids) => query(roles::BatchRead);
        RoleDelete: by!(from_secondary) => timed(ACL_ROLE_DELETE, roles::delete);
        RoleList: as_sent => query(roles::List);
        RoleRead: as_sent => query(roles::Read);
        RoleResolve: |_, request| check_repeats(&request.role_ids) => future(own_rights::roles);
        RoleSet: by!(from_secondary) => timed(ACL_ROLE_UPSERT, roles::set);
        TokenBatchRead: |services, request| check_repeats(&request.accessor_ids).map(|_| to_tokens(services, &mut request.datacenter)) => query(token_reads::BatchRead);
        TokenClone: by!(to_tokens) => timed(ACL_TOKEN_CLONE, token_changes::clone);
        TokenDelete: by!(to_tokens) => timed(ACL_TOKEN_DELETE, token_changes::delete);
        TokenList: token_reads::route_list => query(token_reads::List);
        TokenRead: token_reads::route_read => query(token_reads::Read(services.features.acl.clone()));
        TokenSet: token_changes::route_set => timed(ACL_TOKEN_UPSERT, token_changes::set);
    }
    let status = handler!(acl::ReplicationStatus, future(replica::status));
    let status = gated::<acl::ReplicationStatus>(services, replica::route_status, status);
    registry.insert(acl::ReplicationStatus::INDEX, status.also_without_acls());
}

/// Work of the leader; none while ACLs are off.
pub(crate) fn duties(services: &Arc<Services>) -> Vec<Task> {
    if !services.features.acl.enabled {
        return Vec::new();
    }
    let mut duties = vec![
        ("ACL initialisation", initialization::keep_initialized(Arc::clone(services)).boxed()),
        ("expired tokens", reaper::reap(Arc::clone(services)).boxed()),
    ];
    if !services.is_primary() {
        duties.push(("ACL replication", replica::replicate(Arc::clone(services)).boxed()));
    }
    duties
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
