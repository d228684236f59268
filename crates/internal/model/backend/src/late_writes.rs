//! Decides whether a write could overwrite its client's later writes, if it is applied after the client has given up on it.
use proconsul_msgpack::from_slice;
use proconsul_structs::{
    acl::{AclBindingRuleSetRequest, AclPolicySetRequest, AclRoleSetRequest, AclTokenSetRequest},
    config_entry::{ConfigEntryOp, ConfigEntryRequest},
    intention::{IntentionOp, IntentionRequest},
    kvs::{DirEntry, KvOp, KvsRequest},
    prepared_query::{PreparedQueryOp, PreparedQueryRequest},
    txn::{TxnOp, TxnRequest},
};
use proconsul_types::{MethodRow, Operation};
use serde::de::DeserializeOwned;

/// Returns true if this request, applied late, could undo or replace a write that its client has made since.
///
/// Servers hold a write while they have no leader. A client that gives up meanwhile may go on to its next write, so such a request is
/// cancelled with its client. Every other write runs to its end, as in Consul, because its client may rely on it: a script that destroys
/// its session and exits expects its locks to be released. These writes cannot overwrite anything:
///
/// - the creation of a record with a generated ID, and the deletion of a record by that ID;
/// - a check-and-set of an existing key or config entry, which fails once that record has changed;
/// - a write that stores nothing, such as the renewal of a session, or an event.
///
/// A request that cannot be decoded counts as overwriting, since no server would apply it.
pub fn could_overwrite(method: &MethodRow, body: &[u8]) -> bool {
    match method.name {
        "Session.Apply" | "Session.Renew" | "Internal.EventFire" => false,
        "ACL.Login" | "ACL.Logout" => false,
        "ACL.TokenDelete" | "ACL.PolicyDelete" | "ACL.RoleDelete" | "ACL.BindingRuleDelete" => false,
        "ACL.TokenSet" => unless(body, |it: AclTokenSetRequest| it.create || it.acl_token.accessor_id.is_empty()),
        "ACL.PolicySet" => unless(body, |it: AclPolicySetRequest| it.policy.id.is_empty()),
        "ACL.RoleSet" => unless(body, |it: AclRoleSetRequest| it.role.id.is_empty()),
        "ACL.BindingRuleSet" => unless(body, |it: AclBindingRuleSetRequest| it.binding_rule.id.is_empty()),
        "PreparedQuery.Apply" => unless(body, |it: PreparedQueryRequest| it.op != PreparedQueryOp::Update),
        "Intention.Apply" => unless(body, |it: IntentionRequest| {
            let has_id = it.intention.is_some_and(|intention| !intention.id.is_empty());
            it.op == IntentionOp::Create || it.op == IntentionOp::Delete && has_id
        }),
        "ConfigEntry.Apply" | "ConfigEntry.Delete" => unless(body, |it: ConfigEntryRequest| {
            let names_index = it.entry.raft_index().is_some_and(|index| index.modify_index > 0);
            names_index && matches!(it.op, ConfigEntryOp::UpsertCas | ConfigEntryOp::DeleteCas)
        }),
        "KVS.Apply" => unless(body, |it: KvsRequest| spares_later_writes(&it.op, &it.dir_ent)),
        "Txn.Apply" => unless(body, |it: TxnRequest| it.ops.iter().flatten().all(step_spares_later_writes)),
        _ => method.operation == Operation::Write && !method.name.contains(".Sign"),
    }
}

fn unless<T: DeserializeOwned>(body: &[u8], is_harmless: impl FnOnce(T) -> bool) -> bool {
    !from_slice(body).is_ok_and(is_harmless)
}

/// An index of zero asks for a key that does not exist, so a late `cas` with it would undo a deletion.
fn spares_later_writes(operation: &KvOp, entry: &DirEntry) -> bool {
    match operation {
        KvOp::Cas | KvOp::DeleteCas => entry.raft_index.modify_index > 0,
        KvOp::Get | KvOp::GetOrEmpty | KvOp::GetTree => true,
        KvOp::CheckSession | KvOp::CheckIndex | KvOp::CheckNotExists => true,
        _ => false,
    }
}

fn step_spares_later_writes(step: &TxnOp) -> bool {
    match &step.kv {
        Some(kv) => spares_later_writes(&kv.verb, &kv.dir_ent),
        // The only operation on a session is its deletion.
        None => step.session.is_some(),
    }
}

#[cfg(test)]
mod tests {
    use proconsul_msgpack::to_vec;
    use proconsul_structs::{METHODS, txn::TxnKvOp};
    use serde::Serialize;

    use super::*;

    fn overwrites(method: &str, request: &impl Serialize) -> bool {
        could_overwrite(METHODS.iter().find(|row| row.name == method).unwrap(), &to_vec(request).unwrap())
    }

    #[test]
    fn a_write_of_a_key_overwrites_unless_it_names_the_index_of_that_key() {
        for (op, index, expected) in [
            (KvOp::Set, 0, true),
            (KvOp::Delete, 7, true),
            (KvOp::Lock, 0, true),
            (KvOp::Unlock, 0, true),
            (KvOp::Cas, 0, true),
            (KvOp::Cas, 7, false),
            (KvOp::DeleteCas, 7, false),
        ] {
            let mut dir_ent = DirEntry::default();
            dir_ent.raft_index.modify_index = index;
            let step =
                |verb| TxnOp { kv: Some(Box::new(TxnKvOp { verb, dir_ent: dir_ent.clone() })), ..TxnOp::default() };
            let transaction =
                TxnRequest { ops: Some(vec![step(KvOp::Get), step(op.clone())]), ..TxnRequest::default() };
            let request = KvsRequest { op, dir_ent, ..KvsRequest::default() };
            let results = [overwrites("KVS.Apply", &request), overwrites("Txn.Apply", &transaction)];
            assert_eq!(results, [expected; 2], "{request:?}");
        }
    }

    #[test]
    fn the_update_of_a_token_overwrites_and_its_creation_does_not() {
        let mut request = AclTokenSetRequest::default();
        request.acl_token.accessor_id = "6a1253d2-1785-24fd-91c2-f8e78c745511".into();
        assert!(overwrites("ACL.TokenSet", &request));
        assert!(!overwrites("ACL.TokenSet", &AclTokenSetRequest { create: true, ..request }));
    }

    #[test]
    fn a_deletion_overwrites_if_its_name_can_be_used_again() {
        for method in ["Session.Apply", "ACL.TokenDelete", "ACL.PolicyDelete", "ACL.Logout", "KVS.Get"] {
            assert!(!overwrites(method, &()), "{method}");
        }
        for method in ["Catalog.Deregister", "ACL.AuthMethodDelete", "ConfigEntry.Delete"] {
            assert!(overwrites(method, &()), "{method}");
        }
    }
}
