//! Reads tokens, policies and roles from the state store, with their links brought up to date.
use std::sync::Arc;

use proconsul_msgpack::GoStr;
use proconsul_netrpc::Fault;
use proconsul_state::{
    Record, Tables, Watch, WatchSet,
    ids::{check_field_id, check_id},
};
use proconsul_structs::{
    List, Shared,
    acl::{AclPolicy, AclRole, AclToken},
    query::QueryMeta,
};
use proconsul_types::WireText;

use crate::{blocking::Found, call::faults::because};

/// Most records that a batch read watches one by one. A larger batch watches the table.
const BATCH_WATCHES_MAX: usize = 64;

/// Token, policy or role.
pub(super) trait Stored: Record {
    /// Name of the kind in errors.
    const NOUN: &'static str;

    /// Id of the record; the accessor id of a token.
    fn id(&self) -> &GoStr;

    /// Checks that an id can be looked up.
    fn check_id(id: &[u8]) -> Result<(), WireText> {
        check_field_id(id)
    }

    /// Record with its links brought up to date.
    fn relinked(self: Arc<Self>, _: &Tables) -> Arc<Self> {
        self
    }

    /// Reads and watches one record.
    fn watched(at: &Tables, id: &[u8], watches: &mut WatchSet) -> Result<Option<Arc<Self>>, Fault> {
        Self::check_id(id).map_err(Self::lookup_failed)?;
        Ok(at.record::<Self>(&[id], watches).1.map(|record| record.relinked(at)))
    }

    /// Reads one record.
    fn by_id(at: &Tables, id: &[u8]) -> Result<Option<Arc<Self>>, Fault> {
        Self::watched(at, id, &mut WatchSet::off())
    }

    /// Reads and watches those records that exist, in the order of `ids`.
    fn batch(at: &Tables, ids: &List<GoStr>, watches: &mut WatchSet) -> Result<Vec<Shared<Self>>, Fault> {
        let (ids, mut off) = (ids.as_deref().unwrap_or_default(), WatchSet::off());
        let watches = if ids.len() > BATCH_WATCHES_MAX {
            watches.add(|| Watch::Records(Self::TABLE));
            &mut off
        } else {
            watches
        };
        ids.iter().filter_map(|id| Self::watched(at, id, watches).transpose()).map(|found| found.map(Shared)).collect()
    }

    /// Metadata with the index of the table.
    fn meta(at: &Tables) -> QueryMeta {
        QueryMeta { index: at.table_index::<Self>(), ..QueryMeta::default() }
    }

    /// Error for an id that cannot be looked up.
    fn lookup_failed(cause: impl std::fmt::Display) -> Fault {
        because(format_args!("failed acl {} lookup", Self::NOUN))(cause)
    }
}

/// Policy or role.
pub(super) trait Named: Stored {
    /// Reads and watches the record with this name.
    fn named(at: &Tables, name: &[u8], watches: &mut WatchSet) -> Option<Arc<Self>>;

    /// Reads and watches a record by its id, or else by its name.
    fn either(at: &Tables, id: &[u8], name: &[u8], watches: &mut WatchSet) -> Result<Option<Arc<Self>>, Fault> {
        if id.is_empty() { Ok(Self::named(at, name, watches)) } else { Self::watched(at, id, watches) }
    }
}

impl Stored for AclToken {
    const NOUN: &'static str = "token";

    fn id(&self) -> &GoStr {
        &self.accessor_id
    }

    fn check_id(id: &[u8]) -> Result<(), WireText> {
        check_id(id)
    }

    fn relinked(self: Arc<Self>, at: &Tables) -> Arc<Self> {
        at.relinked_token(self)
    }
}

impl Stored for AclPolicy {
    const NOUN: &'static str = "policy";

    fn id(&self) -> &GoStr {
        &self.id
    }
}

impl Named for AclPolicy {
    fn named(at: &Tables, name: &[u8], watches: &mut WatchSet) -> Option<Arc<Self>> {
        at.policy_by_name(name, watches).1
    }
}

impl Stored for AclRole {
    const NOUN: &'static str = "role";

    fn id(&self) -> &GoStr {
        &self.id
    }

    fn relinked(self: Arc<Self>, at: &Tables) -> Arc<Self> {
        at.relinked_role(self)
    }
}

impl Named for AclRole {
    fn named(at: &Tables, name: &[u8], watches: &mut WatchSet) -> Option<Arc<Self>> {
        at.role_by_name(name, watches).1.map(|role| role.relinked(at))
    }
}

/// True if the store has a token with this secret.
pub(super) fn has_secret(at: &Tables, secret: &[u8]) -> bool {
    at.token_by_secret(secret, &mut WatchSet::off()).1.is_some()
}

/// Result of a query for something that exists.
pub(super) fn found<Reply>(reply: Reply) -> Found<Reply> {
    Found { reply, something: true, also: None }
}
