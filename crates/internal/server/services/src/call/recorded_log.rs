//! Notes each log entry, and its outcome, in the record of the call that appends it.
//!
//! Every handler of both RPC systems writes through this module, so the audit log names what was actually written, not what the request
//! said.
use std::{future::poll_fn, sync::Arc};

use futures_util::{FutureExt, future::BoxFuture};
use proconsul_backend::audit::{CallRecord, Targets};
use proconsul_msgpack::GoStr;
use proconsul_state::{Entry, Outcome};
use proconsul_structs::{config_entry::ConfigEntryOp, connect_ca::CaOp};

use super::{Attempt, Failure, outcome::keep_record};
use crate::{Appended, Log};

pub(super) struct RecordedLog(Arc<dyn Log>);

impl RecordedLog {
    /// Wraps a log. A guarded log stays as it is, because only an entry that has passed its guard is a change.
    pub(super) fn around(log: Arc<dyn Log>) -> Arc<dyn Log> {
        if log.guarded().is_some() { log } else { Arc::new(Self(log)) }
    }

    #[inline(never)]
    fn propose_recorded(&self, record: CallRecord, entry: Entry) -> Attempt<Outcome> {
        let Some(targets) = targets_of(&entry) else { return self.0.propose(entry) };
        record.note_change(targets);
        let note = move |outcome: &Outcome| record.note_applied(is_applied(outcome));
        match self.0.propose(entry).map(move |result| result.inspect(note)) {
            Attempt::Pending(outcome) => {
                let mut proposal = Proposal { outcome: keep_record(outcome), is_done: false };
                Attempt::pending(poll_fn(move |cx| {
                    let proposal = &mut proposal;
                    let polled = proposal.outcome.poll_unpin(cx);
                    proposal.is_done = polled.is_ready();
                    polled
                }))
            }
            ready => ready,
        }
    }
}

impl Log for RecordedLog {
    fn append(&self, entry: Entry) -> Appended {
        match CallRecord::current() {
            None => self.0.append(entry),
            Some(record) => self.propose_recorded(record, entry).into(),
        }
    }

    fn propose(&self, entry: Entry) -> Attempt<Outcome> {
        match CallRecord::current() {
            None => self.0.propose(entry),
            Some(record) => self.propose_recorded(record, entry),
        }
    }
}

/// An entry in flight. A caller that disconnects does not withdraw it, so a task then waits for the outcome in the caller's place. There
/// are no more such tasks than the log has entries in flight.
struct Proposal {
    outcome: BoxFuture<'static, Result<Outcome, Failure>>,
    is_done: bool,
}

impl Drop for Proposal {
    fn drop(&mut self) {
        if !self.is_done
            && let Ok(runtime) = tokio::runtime::Handle::try_current()
        {
            runtime.spawn(std::mem::replace(&mut self.outcome, Box::pin(std::future::pending())));
        }
    }
}

fn is_applied(outcome: &Outcome) -> bool {
    match outcome {
        Outcome::Bool(false) | Outcome::Error(_) => false,
        Outcome::Txn(response) => response.errors.as_ref().is_none_or(Vec::is_empty),
        Outcome::VirtualIps(response) => response.found,
        _ => true,
    }
}

/// Returns the records of an entry; `None` for the servers' own bookkeeping. The match has no wildcard, so a new type of entry needs a line.
fn targets_of(entry: &Entry) -> Option<Targets> {
    let mut targets = Targets::default();
    let mut each = |verb, names: &mut dyn Iterator<Item = &GoStr>| names.for_each(|name| targets.add(verb, name));
    match entry {
        Entry::AclTokenSet(set) => each("set-token", &mut set.tokens.iter().flatten().map(|it| &it.accessor_id)),
        Entry::AclTokenDelete(delete) => each("delete-token", &mut delete.token_ids.iter().flatten()),
        Entry::AclPolicySet(set) => each("set-policy", &mut set.policies.iter().flatten().map(|it| &it.id)),
        Entry::AclPolicyDelete(delete) => each("delete-policy", &mut delete.policy_ids.iter().flatten()),
        Entry::AclRoleSet(set) => each("set-role", &mut set.roles.iter().flatten().map(|it| &it.id)),
        Entry::AclRoleDelete(delete) => each("delete-role", &mut delete.role_ids.iter().flatten()),
        Entry::AclBindingRuleSet(set) => {
            each("set-binding-rule", &mut set.binding_rules.iter().flatten().map(|it| &it.id))
        }
        Entry::AclBindingRuleDelete(delete) => {
            each("delete-binding-rule", &mut delete.binding_rule_ids.iter().flatten())
        }
        Entry::AclAuthMethodSet(set) => {
            each("set-auth-method", &mut set.auth_methods.iter().flatten().map(|it| &it.name))
        }
        Entry::AclAuthMethodDelete(delete) => {
            each("delete-auth-method", &mut delete.auth_method_names.iter().flatten())
        }
        Entry::Coordinates(updates) => each("set-coordinate", &mut updates.iter().flatten().map(|it| &it.node)),
        Entry::AclBootstrap(request) => targets.add("set-token", &request.token.accessor_id),
        Entry::Kvs(request) => targets.add(&request.op, &request.dir_ent.key),
        Entry::Txn(request) => targets.add_transaction(request),
        Entry::Register(request) => targets.add_registration(request),
        Entry::Deregister(request) => targets.add_deregistration(request),
        Entry::Session(request) => targets.add_session(request),
        Entry::PreparedQuery(request) => targets.add_query(request),
        Entry::Intention(request) => targets.add_intention(request),
        Entry::FederationState(request) => targets.add_federation_state(request),
        Entry::ConfigEntry(request) => {
            let is_deletion = matches!(request.op, ConfigEntryOp::Delete | ConfigEntryOp::DeleteCas);
            targets.add_config_entry(is_deletion, &request.entry);
        }
        Entry::Autopilot(_) => targets.add("set-config", b"autopilot"),
        Entry::UpdateVirtualIp(request) => targets.add("set-virtual-ips", &request.service.service_name.name),
        Entry::ConnectCa(request)
            if matches!(request.op, CaOp::SetConfig | CaOp::SetRoots | CaOp::SetRootsAndConfig) =>
        {
            targets.add(&request.op, b"ca");
        }
        // These payloads are encoded. Their handlers name the peering or the resource.
        Entry::PeeringWrite(_)
        | Entry::PeeringDelete(_)
        | Entry::PeeringTerminateById(_)
        | Entry::PeeringTrustBundleWrite(_)
        | Entry::PeeringTrustBundleDelete(_)
        | Entry::PeeringSecretsWrite(_)
        | Entry::Resource(_) => {}
        Entry::ConnectCa(_)
        | Entry::ConnectCaLeaf(_)
        | Entry::SystemMetadata(_)
        | Entry::Tombstone(_)
        | Entry::DeprecatedAcl
        | Entry::Checkpoint
        | Entry::Ignored(_) => return None,
    }
    Some(targets)
}

#[cfg(test)]
mod tests {
    use proconsul_backend::audit::{AuditLog, Auditor, Request};
    use proconsul_structs::kvs::{KvOp, KvsRequest};

    use super::*;

    /// A log whose entries are in flight until they are awaited.
    struct Replicating(Outcome);

    impl Log for Replicating {
        fn append(&self, _: Entry) -> Appended {
            Appended::Pending(Box::pin(std::future::ready(Ok(self.0.clone()))))
        }
    }

    #[tokio::test]
    async fn the_event_of_a_caller_that_has_gone_waits_for_the_outcome_of_its_entry() {
        for (is_applied, outcome) in [(true, "applied"), (false, "not_applied")] {
            let (sender, mut lines) = tokio::sync::mpsc::channel(2);
            let auditor = Auditor::new(AuditLog::new(move |line| sender.try_send(line).unwrap()), |_| unreachable!());
            let log = RecordedLog::around(Arc::new(Replicating(Outcome::Bool(is_applied))));
            let mut request = KvsRequest { op: KvOp::Cas, ..KvsRequest::default() };
            request.dir_ent.key = b"a\xff".as_slice().into();
            drop(CallRecord::new(&auditor, Request::default()).enter(|| log.propose(Entry::Kvs(Box::new(request)))));

            let _first = lines.recv().await;
            let second = String::from_utf8(lines.recv().await.unwrap()).unwrap();
            let expected = format!(r#"["cas a\\xff"]}},"response":{{"status":"cancelled","outcome":"{outcome}"}}"#);
            assert!(second.contains(&expected), "{second}");
        }
    }
}
