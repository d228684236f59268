//! Checks every step of a transaction before it is appended or read: its verb, its required fields, and the caller's access to keys.
//! Access to other records is checked by [`authorize`].
use proconsul_msgpack::GoStr;
use proconsul_netrpc::Fault;
use proconsul_structs::{
    intention::IntentionOp,
    kvs::{DirEntry, KvOp},
    txn::{OPS_MAX, RecordOp, TxnError, TxnOp},
};
use proconsul_types::{WireText, internal::GoQuoted};

use crate::{
    Caller,
    acl::{authorize, authorize::Denial},
    call::echo::repeating,
    methods::{catalog::register, kvs},
};

/// Returns the errors of all steps, those of [`authorize`] included; `None` if no step has an error of this module. Fills in the
/// fields that the server completes.
pub(super) fn vet(caller: Caller<'_>, ops: &mut [TxnOp]) -> Option<Vec<TxnError>> {
    if ops.len() > OPS_MAX {
        return Some(errors(vec![Denial { step: OPS_MAX, fault: WireText::txn_too_many_operations(OPS_MAX).into() }]));
    }
    let vetted = ops.iter_mut().enumerate();
    let mut denials: Vec<_> =
        vetted.filter_map(|(step, op)| Some(Denial { step, fault: vet_op(caller, op).err()? })).collect();
    let tables = caller.context.store.snapshot();
    let mut copies = register::copies::Copies::new(&tables);
    denials
        .extend(ops.iter().enumerate().find_map(|(step, op)| Some(Denial { step, fault: copies.add_step(op).err()? })));
    if denials.is_empty() {
        return None;
    }
    denials.extend(authorize::denied_steps(caller, ops));
    denials.sort_by_key(|denial| denial.step);
    denials.dedup_by_key(|denial| denial.step);
    Some(errors(denials))
}

/// Converts refusals to the errors of a response.
pub(super) fn errors(denials: Vec<Denial>) -> Vec<TxnError> {
    let error =
        |Denial { step, fault }| TxnError { op_index: i64::try_from(step).unwrap_or(i64::MAX), what: fault.text };
    denials.into_iter().map(error).collect()
}

/// Checks the member that the state store would apply. Consul checks an intention before a session, and applies the session.
fn vet_op(caller: Caller<'_>, op: &mut TxnOp) -> Result<(), Fault> {
    if let Some(kv) = &op.kv {
        vet_key(caller, &kv.verb, &kv.dir_ent)?;
    } else if let Some(step) = &op.node {
        if writes("node", &step.verb)? {
            register::check_name_and_id(&step.node.node, &step.node.id)?;
        }
    } else if let Some(step) = &mut op.service {
        if writes("service", &step.verb)? {
            register::complete_service(&mut step.service)?;
        }
    } else if let Some(step) = &mut op.check {
        if writes("check", &step.verb)? && step.check.check_id.is_empty() {
            step.check.check_id = step.check.name.clone();
        }
    } else if let Some(step) = &op.session {
        if step.verb != RecordOp::Delete {
            return Err(unknown("session", &step.verb.to_string().into()));
        }
    } else {
        return Err(op.intention.as_ref().map_or(WireText::UNKNOWN_OPERATION_TYPE.into(), |step| refusal(&step.op)));
    }
    Ok(())
}

/// Refuses a step on a legacy intention. Only the replication of Consul before 1.9 has a use for them. Consul takes them from any
/// caller, and every one of its servers panics on a step without an intention.
fn refusal(op: &IntentionOp) -> Fault {
    match op {
        IntentionOp::Unknown(verb) => unknown("intention", verb),
        IntentionOp::Create | IntentionOp::Update | IntentionOp::Delete => {
            WireText::LEGACY_INTENTIONS_ARE_DISABLED.into()
        }
        other => WireText::txn_intention_not_supported(GoQuoted(&other.to_string())).into(),
    }
}

/// True if a verb writes. A read passes, and its results are filtered instead.
fn writes(kind: &str, verb: &RecordOp) -> Result<bool, Fault> {
    match verb {
        RecordOp::Get => Ok(false),
        RecordOp::Set | RecordOp::Cas | RecordOp::Delete | RecordOp::DeleteCas => Ok(true),
        RecordOp::Unknown(verb) => Err(unknown(kind, verb)),
    }
}

fn unknown(kind: &str, verb: &GoStr) -> Fault {
    repeating(&WireText::txn_unknown_operation(kind, &verb.to_str_lossy()), verb)
}

fn vet_key(caller: Caller<'_>, verb: &KvOp, DirEntry { key, .. }: &DirEntry) -> Result<(), Fault> {
    if kvs::vet(caller, verb, key)? {
        Ok(())
    } else {
        Err(WireText::txn_lock_delay(GoQuoted(&key.to_str_lossy())).into())
    }
}
