//! Finds the records that a log entry has changed indirectly, for the audit log.
//!
//! These are the services, checks and sessions of a node, the keys that a session has locked, and the tokens and binding rules of an auth
//! method. The entry does not name them, so only the state store knows them.
use proconsul_backend::audit::{CallRecord, Targets};
use proconsul_state::{Change, Changes, Entry, RecordTable};
use proconsul_structs::session::SessionOp;

/// The changes of an applied entry, if it may have had side effects.
pub(crate) struct SideEffects(Option<Box<Changes>>);

impl SideEffects {
    pub(crate) fn of(entry: &Entry, changes: Changes) -> Self {
        let has_any = match entry {
            Entry::Deregister(_) | Entry::AclAuthMethodDelete(_) => true,
            Entry::Session(request) => request.op == SessionOp::Destroy,
            // A critical check ends its sessions, and a node that is renamed by its ID takes the place of another.
            Entry::Register(_) => {
                has_session(&changes) || changes.iter().filter(|it| matches!(it, Change::Node(_))).count() > 1
            }
            Entry::Txn(request) => request.ops.iter().flatten().any(|step| step.kv.is_none()),
            _ => false,
        };
        Self(has_any.then(|| Box::new(changes)))
    }

    /// Notes them in the record of the current call.
    pub(crate) fn note(self) {
        let Some(changes) = self.0 else { return };
        let Some(record) = CallRecord::current() else { return };
        // Without a session, the keys are those that the steps of a transaction name.
        let has_locked_keys = has_session(&changes);
        let mut affected = Targets::default();
        for change in &*changes {
            match change {
                Change::Key(key) if has_locked_keys => affected.add("key", key),
                Change::Node(node) => affected.add("node", &node.name),
                Change::Service(service) => affected.add("service", &service.name),
                Change::Session(id) => affected.add("session", id),
                Change::Record(table, key) => {
                    let kind = match table {
                        RecordTable::AclTokens => "token",
                        RecordTable::AclBindingRules => "binding-rule",
                        RecordTable::PreparedQueries => "query",
                        _ => continue,
                    };
                    // The state store keys these records by the digits of their UUID, and may end a key with a zero byte.
                    let digits = key.split(|byte| *byte == 0).next().unwrap_or_default();
                    match uuid::Uuid::try_parse_ascii(digits) {
                        Ok(id) => affected.add(kind, id.to_string().as_bytes()),
                        Err(_) => affected.add(kind, digits),
                    }
                }
                _ => {}
            }
        }
        for (node, id) in changes.removed_checks() {
            affected.add("check", &[node.as_bytes(), id.as_bytes()].join(&b'/'));
        }
        record.note_affected(affected);
    }
}

fn has_session(changes: &Changes) -> bool {
    changes.iter().any(|change| matches!(change, Change::Session(_)))
}
