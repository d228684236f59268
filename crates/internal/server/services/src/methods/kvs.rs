//! KVS: the key-value store.
use std::{collections::HashSet, sync::Arc};

use proconsul_msgpack::GoStr;
use proconsul_netrpc::Fault;
use proconsul_state::{Entry, Outcome, WatchSet};
use proconsul_structs::{
    kvs::{DirEntry, IndexedDirEntries, IndexedKeyList, KeyListRequest, KeyRequest, KvOp, KvsRequest},
    methods::kvs::{Apply, Get, List, ListKeys},
    query::QueryMeta,
};
use proconsul_types::{WireText, internal::metric};

use crate::{
    Access, Caller, Context, Rights, View,
    blocking::{Found, Query, query},
    call::{Methods, Refused, echo::repeating, write},
    methods::go_list::nil_if_empty,
};

pub(crate) fn register(methods: &mut Methods) {
    let context = &methods.context();
    methods.add::<Get>(query(context, GetKey));
    methods.add::<List>(query(context, ListEntries));
    methods.add::<ListKeys>(query(context, ListNames));
    methods.add::<Apply>(write(prepare_apply, finish_apply).timed(&metric::KVS_APPLY));
}

/// Makes the checks that come before the log. The log refuses the rest, with other error texts.
fn prepare_apply(caller: Caller<'_>, request: KvsRequest) -> Result<Entry, Refused<bool>> {
    if vet(caller, &request.op, &request.dir_ent.key).map_err(Err)? {
        Ok(Entry::Kvs(Box::new(request)))
    } else {
        Err(Ok(false))
    }
}

/// Checks an operation on a key, for a request or for a step of a transaction. False if a lock delay still protects the key. That
/// is checked here since the log has no clock: only the leader's counts.
///
/// # Errors
/// The key is missing, the verb is unknown, or the caller lacks the permission. Reads pass, and their results are filtered
/// instead.
pub(crate) fn vet(Caller { context, rights }: Caller<'_>, verb: &KvOp, key: &GoStr) -> Result<bool, Fault> {
    if key.is_empty() && *verb != KvOp::DeleteTree {
        return Err(WireText::MUST_PROVIDE_KEY.into());
    }
    match verb {
        KvOp::DeleteTree => demand_tree(rights, key),
        KvOp::Get | KvOp::GetTree | KvOp::GetOrEmpty => Ok(()),
        KvOp::CheckSession | KvOp::CheckIndex => rights.demand(Access::KeyRead(key)),
        KvOp::CheckNotExists | KvOp::Unlock | KvOp::Lock | KvOp::Cas | KvOp::DeleteCas | KvOp::Delete | KvOp::Set => {
            rights.demand(Access::KeyWrite(key))
        }
        KvOp::Unknown(verb) => Err(repeating(&WireText::unknown_kv_operation(&verb.to_str_lossy()), verb)),
    }?;
    let is_delayed = *verb == KvOp::Lock && context.session_clock.is_delayed(key);
    if is_delayed {
        tracing::debug!("a key is not locked, since its last holder's lock delay is not over");
    }
    Ok(!is_delayed)
}

/// Requires write access to all keys that a prefix covers. A prefix that ends with a zero byte also covers the key before that byte,
/// because Consul's index ends each key with one.
fn demand_tree(rights: &Rights, prefix: &GoStr) -> Result<(), Fault> {
    rights.demand(Access::KeyWritePrefix(prefix))?;
    let shorter = prefix.as_bytes().strip_suffix(&[0]).filter(|key| !key.is_empty());
    shorter.map_or(Ok(()), |key| rights.demand(Access::KeyWrite(&key.into())))
}

/// Answers with the result of a conditional change, and with false for any other.
fn finish_apply(outcome: Outcome) -> Result<bool, Fault> {
    match outcome {
        Outcome::Bool(changed) => Ok(changed),
        Outcome::Error(cause) => Err(WireText::raft_apply_failed(&cause).into()),
        _ => Ok(false),
    }
}

struct GetKey;

impl Query for GetKey {
    type Method = Get;

    fn evaluate(
        &self,
        View { at, rights, .. }: View<'_>,
        request: &KeyRequest,
        watches: &mut WatchSet,
    ) -> Result<Found<IndexedDirEntries>, Fault> {
        let read = at.kv_get(&request.key, watches).map_err(WireText::from)?;
        rights.demand(Access::KeyRead(&request.key))?;
        let reply = IndexedDirEntries {
            entries: read.entry.map(|entry| vec![DirEntry::clone(entry)]),
            query_meta: meta(read.index()),
        };
        Ok(Found { something: read.entry.is_some(), also: None, reply })
    }
}

struct ListEntries;

impl Query for ListEntries {
    type Method = List;

    fn is_shareable(&self) -> bool {
        true
    }

    fn evaluate(
        &self,
        View { context, at, rights }: View<'_>,
        request: &KeyRequest,
        watches: &mut WatchSet,
    ) -> Result<Found<IndexedDirEntries>, Fault> {
        may_list(context, rights, &request.key)?;
        let (index, mut entries) = at.kv_list(&request.key, watches);
        let filtered = readable(rights, &mut entries);
        let entries: Vec<DirEntry> = entries.iter().map(|entry| DirEntry::clone(entry)).collect();
        let query_meta = QueryMeta { results_filtered_by_acls: filtered, ..meta(index) };
        let reply = IndexedDirEntries { entries: nil_if_empty(entries), query_meta };
        Ok(Found { something: true, also: None, reply })
    }
}

struct ListNames;

impl Query for ListNames {
    type Method = ListKeys;

    fn is_shareable(&self) -> bool {
        true
    }

    fn evaluate(
        &self,
        View { context, at, rights }: View<'_>,
        request: &KeyListRequest,
        watches: &mut WatchSet,
    ) -> Result<Found<IndexedKeyList>, Fault> {
        may_list(context, rights, &request.prefix)?;
        let (index, mut entries) = at.kv_list(&request.prefix, watches);
        let filtered = readable(rights, &mut entries);
        let (prefix, separator) = (request.prefix.as_bytes().len(), request.separator.as_bytes());
        let mut seen = HashSet::new();
        let names = entries.iter().filter_map(|entry| match cut(&entry.key, prefix, separator) {
            None => Some(entry.key.clone()),
            Some(name) => seen.insert(name.clone()).then_some(name),
        });
        let query_meta = QueryMeta { results_filtered_by_acls: filtered, ..meta(index) };
        let reply = IndexedKeyList { keys: nil_if_empty(names), query_meta };
        Ok(Found { something: true, also: None, reply })
    }
}

fn may_list(context: &Context, rights: &Rights, prefix: &GoStr) -> Result<(), Fault> {
    if context.authorizers.demands_key_list() { rights.demand(Access::KeyList(prefix)) } else { Ok(()) }
}

/// Keeps the entries that the caller may read. True if any were removed.
fn readable(rights: &Rights, entries: &mut Vec<Arc<DirEntry>>) -> bool {
    rights.filter(entries, |rights, entry| rights.allows(Access::KeyRead(&entry.key)))
}

/// Cuts a key after the first separator that follows the prefix. `None` if there is none, or if the separator is empty.
fn cut(key: &GoStr, prefix: usize, separator: &[u8]) -> Option<GoStr> {
    let rest = key.as_bytes().get(prefix..).filter(|_| !separator.is_empty())?;
    let at = rest.windows(separator.len()).position(|window| window == separator)?;
    Some(GoStr::from(&key.as_bytes()[..prefix + at + separator.len()]))
}

fn meta(index: u64) -> QueryMeta {
    QueryMeta { index, ..QueryMeta::default() }
}
