//! The resources of Consul's v2 API: protobuf messages of registered types, each stored under its type, tenancy and name.
//!
//! The writer assigns a resource's unique id and generation before the log. The version is assigned here: it is the entry's index
//! as text. Every write compares versions, and none changes a unique id.
//!
//! Source: Consul 1.21, `internal/storage/raft` and `internal/storage/inmem`.

use std::sync::Arc;

use proconsul_msgpack::GoStr;
use proconsul_proto::pbstorage::{self, log};
use proconsul_proto_public::pbresource::{Id, Resource, Tenancy, Type};
use proconsul_structs::peering::StorageLog;
use proconsul_types::WireText;
use prost::Message;

use super::Tables;
use super::transaction::Transaction;
use crate::radix::Radix;
use crate::watch::{Change, Watch, WatchSet};
use crate::{Outcome, ResourceChange, ResourceEvent};

/// Partition or namespace in a [`ResourceQuery`] that matches any.
pub const WILDCARD: &str = "*";

/// End of each part of a key.
const END: u8 = 0;

/// Resources by key, and by owner.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct ResourceTable {
    by_key: Radix<Arc<Resource>>,
    /// Key and unique id of the owner, then the key of the resource.
    by_owner: Radix<Arc<Resource>>,
}

/// Reason why a resource cannot be read.
#[derive(Clone, Debug, PartialEq)]
pub enum ResourceMissing {
    /// No resource has that name, or it has another unique id.
    NotFound,
    /// The resource is stored in another version of its type than the requested one.
    OtherVersion(Arc<Resource>),
}

/// Selects the resources of a list: the resources of one type in any version, in one tenancy or all, with a prefix of the name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ResourceQuery {
    group: String,
    kind: String,
    tenancy: Tenancy,
    name_prefix: String,
}

impl ResourceQuery {
    /// Creates a query. A partition or namespace of `*` matches any value.
    pub fn new(kind: &Type, tenancy: &Tenancy, name_prefix: &str) -> Self {
        ResourceQuery {
            group: kind.group.clone(),
            kind: kind.kind.clone(),
            tenancy: tenancy.clone(),
            name_prefix: name_prefix.to_owned(),
        }
    }

    /// Common prefix of the keys of all its resources: the parts before the first wildcard.
    fn key_prefix(&self) -> Vec<u8> {
        let mut key = compose([&*self.group, &*self.kind]);
        for part in [&self.tenancy.partition, &self.tenancy.namespace] {
            if part == WILDCARD {
                return key;
            }
            key.extend_from_slice(part.as_bytes());
            key.push(END);
        }
        key.extend_from_slice(self.name_prefix.as_bytes());
        key
    }

    /// Watch for changes of the answer.
    pub fn watch(&self) -> Watch {
        Watch::Resources(GoStr::from(self.key_prefix()))
    }

    /// True if the query selects a resource.
    pub fn matches(&self, resource: &Resource) -> bool {
        let Some(id) = &resource.id else { return false };
        let (kind, tenancy) = (id.r#type.as_ref(), id.tenancy.as_ref());
        let is = |wanted: &str, has: Option<&str>| wanted == WILDCARD || wanted == has.unwrap_or_default();
        kind.map_or(("", ""), |kind| (&kind.group, &kind.kind)) == (&*self.group, &*self.kind)
            && is(&self.tenancy.partition, tenancy.map(|tenancy| &*tenancy.partition))
            && is(&self.tenancy.namespace, tenancy.map(|tenancy| &*tenancy.namespace))
            && id.name.starts_with(&self.name_prefix)
    }
}

/// Joins the parts of a key, each with its end.
fn compose<'a>(parts: impl IntoIterator<Item = &'a str>) -> Vec<u8> {
    let mut key = Vec::new();
    for part in parts {
        key.extend_from_slice(part.as_bytes());
        key.push(END);
    }
    key
}

/// Key of the resource with this id: everything in the id but the version of its type and the unique id.
fn resource_key(id: &Id) -> Vec<u8> {
    let (kind, tenancy) = (id.r#type.as_ref(), id.tenancy.as_ref());
    compose([
        kind.map_or("", |kind| &kind.group),
        kind.map_or("", |kind| &kind.kind),
        tenancy.map_or("", |tenancy| &tenancy.partition),
        tenancy.map_or("", |tenancy| &tenancy.namespace),
        &*id.name,
    ])
}

/// Index key for the resources that this one owns: its key, then its unique id.
fn owner_key(id: &Id) -> Vec<u8> {
    let mut key = resource_key(id);
    key.extend_from_slice(id.uid.as_bytes());
    key.push(END);
    key
}

fn group_version(id: &Id) -> &str {
    id.r#type.as_ref().map_or("", |kind| &kind.group_version)
}

impl ResourceTable {
    fn insert(&mut self, key: &[u8], resource: Arc<Resource>) {
        let owned = owned_key(&resource, key);
        let old = self.by_key.insert(key, Arc::clone(&resource));
        if let Some(old) = old.and_then(|old| owned_key(&old, key)).filter(|old| Some(old) != owned.as_ref()) {
            self.by_owner.remove(&old);
        }
        if let Some(owned) = owned {
            self.by_owner.insert(&owned, resource);
        }
    }

    fn remove(&mut self, key: &[u8]) -> Option<Arc<Resource>> {
        let old = self.by_key.remove(key)?;
        if let Some(owned) = owned_key(&old, key) {
            self.by_owner.remove(&owned);
        }
        Some(old)
    }
}

fn owned_key(resource: &Resource, key: &[u8]) -> Option<Vec<u8>> {
    resource.owner.as_ref().map(|owner| [&*owner_key(owner), key].concat())
}

impl Tables {
    /// Reads one resource by its id. An id without a unique id matches any resource with the name.
    ///
    /// # Errors
    /// The resource is missing, or stored in another version of its type.
    pub fn resource(&self, id: &Id) -> Result<Arc<Resource>, ResourceMissing> {
        let held = self.resources.by_key.get(&resource_key(id)).ok_or(ResourceMissing::NotFound)?;
        let stored = held.id.as_ref();
        if !id.uid.is_empty() && stored.is_none_or(|stored| stored.uid != id.uid) {
            return Err(ResourceMissing::NotFound);
        }
        if stored.map_or("", group_version) != group_version(id) {
            return Err(ResourceMissing::OtherVersion(Arc::clone(held)));
        }
        Ok(Arc::clone(held))
    }

    /// The resources of a query, in order of their keys. Watches them.
    pub fn list_resources<'a>(
        &'a self,
        query: &'a ResourceQuery,
        watches: &mut WatchSet,
    ) -> impl Iterator<Item = &'a Arc<Resource>> {
        watches.add(|| query.watch());
        self.resources.by_key.values_below(&query.key_prefix()).filter(|resource| query.matches(resource))
    }

    /// Like [`list_resources`](Self::list_resources), but starts after a given resource, and watches nothing. A reader that goes
    /// through a snapshot in turns resumes here.
    pub fn resources_behind<'a>(
        &'a self,
        query: &'a ResourceQuery,
        last: Option<&Id>,
    ) -> impl Iterator<Item = &'a Arc<Resource>> {
        let below = query.key_prefix();
        let values = match last {
            Some(last) => self.resources.by_key.values_behind(&resource_key(last)),
            None => self.resources.by_key.values_below(&below),
        };
        let within = move |resource: &&Arc<Resource>| {
            resource.id.as_ref().is_some_and(|id| resource_key(id).starts_with(&below)) || resource.id.is_none()
        };
        values.take_while(within).filter(|resource| query.matches(resource))
    }

    /// The resources that another one owns, in order of their keys. The owner's unique id counts.
    pub fn resources_of(&self, owner: &Id) -> impl Iterator<Item = &Arc<Resource>> {
        self.resources.by_owner.values_below(&owner_key(owner))
    }

    /// Every resource, in order of keys.
    pub(crate) fn all_resources(&self) -> impl Iterator<Item = &Arc<Resource>> {
        self.resources.by_key.values()
    }

    /// Restores a resource as a snapshot has it.
    pub(crate) fn restore_resource(&mut self, resource: Resource) {
        let key = resource_key(resource.id.as_ref().unwrap_or(&Id::default()));
        self.resources.insert(&key, Arc::new(resource));
    }
}

impl Transaction<'_> {
    pub(super) fn apply_resource(&mut self, message: &StorageLog) -> Result<Outcome, WireText> {
        let log = pbstorage::Log::decode(message.0.clone())
            .map_err(|cause| WireText::other(format!("failed to decode request: {cause}")))?;
        match (log.r#type(), log.request) {
            (pbstorage::LogType::Write, Some(log::Request::Write(write))) => {
                self.write_resource(write.resource.unwrap_or_default()).map(Outcome::Resource)
            }
            (pbstorage::LogType::Delete, Some(log::Request::Delete(delete))) => {
                self.delete_resource(&delete).map(|()| Outcome::Nothing)
            }
            (kind, _) => Err(WireText::other(format!("unexpected request type: {}", kind.as_str_name()))),
        }
    }

    /// Stores a resource if the stored one has the version that it gives, and the same unique id.
    fn write_resource(&mut self, mut resource: Resource) -> Result<Arc<Resource>, WireText> {
        let version = std::mem::replace(&mut resource.version, self.index.to_string());
        let id = resource.id.get_or_insert_default();
        if is_retired(id) {
            return Ok(Arc::new(resource));
        }
        let key = resource_key(id);
        match self.tables.resources.by_key.get(&key) {
            None if !version.is_empty() => return Err(WireText::RESOURCE_CAS_FAILURE),
            Some(held) if uid(held) != id.uid => return Err(WireText::RESOURCE_WRONG_UID),
            Some(held) if held.version != version => return Err(WireText::RESOURCE_CAS_FAILURE),
            _ => {}
        }
        let resource = Arc::new(resource);
        self.tables.resources.insert(&key, Arc::clone(&resource));
        self.resource_changed(key, ResourceChange::Written, Arc::clone(&resource));
        Ok(resource)
    }

    /// Removes a resource if it has the given version. A missing resource, or another one with the name, counts as removed.
    fn delete_resource(&mut self, delete: &pbstorage::DeleteRequest) -> Result<(), WireText> {
        let none = Id::default();
        let id = delete.id.as_ref().unwrap_or(&none);
        let key = resource_key(id);
        let Some(held) = self.tables.resources.by_key.get(&key) else { return Ok(()) };
        if is_retired(id) || uid(held) != id.uid {
            return Ok(());
        }
        if held.version != delete.version {
            return Err(WireText::RESOURCE_CAS_FAILURE);
        }
        if let Some(removed) = self.tables.resources.remove(&key) {
            self.resource_changed(key, ResourceChange::Removed, removed);
        }
        Ok(())
    }

    fn resource_changed(&mut self, key: Vec<u8>, what: ResourceChange, resource: Arc<Resource>) {
        self.changes.note(Change::Resource(GoStr::from(key)));
        self.resource = Some(ResourceEvent { index: self.index, what, resource });
    }
}

fn uid(resource: &Resource) -> &str {
    resource.id.as_ref().map_or("", |id| &id.uid)
}

/// True for types that Consul no longer stores. Writes of these types succeed and are discarded.
fn is_retired(id: &Id) -> bool {
    let Some(kind) = &id.r#type else { return false };
    match &*kind.group_version {
        "v2" => kind.group == "hcp",
        "v2beta1" => matches!(&*kind.group, "auth" | "catalog" | "mesh" | "multicluster" | "tenancy"),
        _ => false,
    }
}
