//! Storage of resources, as the methods see it.
use std::{fmt, sync::Arc};

use bytes::Bytes;
use proconsul_backend::audit::CallRecord;
use proconsul_proto::pbstorage::{self, log::Request};
use proconsul_proto_public::pbresource::{Id, Resource, Type};
use proconsul_services::Context;
use proconsul_state::{Entry, Outcome, ResourceMissing, ResourceQuery, Snapshot, WatchSet};
use proconsul_structs::peering::StorageLog;
use proconsul_types::{WireText, internal::GoQuoted};
use prost::Message;
use tonic::metadata::MetadataMap;

use crate::{CallKind, Cluster, append::append, options};

/// Metadata key of a read's consistency mode.
const CONSISTENCY_KEY: &str = "x-consul-consistency-mode";

/// Consistency mode of a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Consistency {
    /// Reads the state of this server.
    Eventual,
    /// Sees every write that ended before the call.
    Strong,
}

impl Consistency {
    /// Reads the mode from the metadata.
    pub(super) fn requested(metadata: &MetadataMap) -> Self {
        match metadata.get(CONSISTENCY_KEY) {
            Some(mode) if mode == "consistent" => Self::Strong,
            _ => Self::Eventual,
        }
    }
}

/// Error of a read or a write.
#[derive(Clone, Debug)]
pub(super) enum StorageError {
    /// The resource does not exist.
    NotFound,
    /// It has changed since the given version.
    CasFailure,
    /// It has another unique id.
    WrongUid,
    /// It is stored in another version of its type than the requested one.
    OtherVersion { requested: Type, stored: Arc<Resource> },
    /// Any other error, with its text.
    Other(String),
}

impl fmt::Display for StorageError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotFound => WireText::RESOURCE_NOT_FOUND.fmt(f),
            Self::CasFailure => WireText::RESOURCE_CAS_FAILURE.fmt(f),
            Self::WrongUid => WireText::RESOURCE_WRONG_UID.fmt(f),
            Self::OtherVersion { requested, stored } => {
                let stored = stored.id.as_ref().and_then(|id| id.r#type.as_ref());
                let stored = stored.map_or("", |kind| &kind.group_version);
                let (requested, stored) = (GoQuoted(&requested.group_version), GoQuoted(stored));
                write!(f, "resource was requested with GroupVersion={requested}, but stored with GroupVersion={stored}")
            }
            Self::Other(text) => f.write_str(text),
        }
    }
}

impl From<WireText> for StorageError {
    fn from(text: WireText) -> Self {
        if text == WireText::RESOURCE_CAS_FAILURE {
            Self::CasFailure
        } else if text == WireText::RESOURCE_WRONG_UID {
            Self::WrongUid
        } else {
            Self::Other(text.to_string())
        }
    }
}

/// Store and log of this server. A follower passes writes and consistent reads on to the leader.
#[derive(Clone)]
pub(super) struct Backend {
    pub(super) context: Arc<Context>,
    /// `None`: nothing is forwarded.
    pub(super) cluster: Option<Cluster>,
}

impl Backend {
    pub(super) fn new(context: &Arc<Context>) -> Self {
        Self { context: Arc::clone(context), cluster: None }
    }

    pub(super) fn snapshot(&self) -> Arc<Snapshot> {
        self.context.store.snapshot()
    }

    /// Reads one resource.
    pub(super) async fn read(&self, consistency: Consistency, id: &Id) -> Result<Arc<Resource>, StorageError> {
        let request = pbstorage::ReadRequest { id: Some(id.clone()) };
        if let Some(found) = self.read_at_leader::<pbstorage::ReadResponse>("Read", consistency, &request).await? {
            return found.resource.map(Arc::new).ok_or(StorageError::NotFound);
        }
        self.snapshot().resource(id).map_err(|missing| match missing {
            ResourceMissing::NotFound => StorageError::NotFound,
            ResourceMissing::OtherVersion(stored) => {
                StorageError::OtherVersion { requested: id.r#type.clone().unwrap_or_default(), stored }
            }
        })
    }

    /// Lists the resources that match a query.
    pub(super) async fn list(
        &self,
        consistency: Consistency,
        query: pbstorage::ListRequest,
    ) -> Result<Vec<Arc<Resource>>, StorageError> {
        if let Some(found) = self.read_at_leader::<pbstorage::ListResponse>("List", consistency, &query).await? {
            return Ok(found.resources.into_iter().map(Arc::new).collect());
        }
        let query = ResourceQuery::new(
            &query.r#type.unwrap_or_default(),
            &query.tenancy.unwrap_or_default(),
            &query.name_prefix,
        );
        Ok(self.snapshot().list_resources(&query, &mut WatchSet::off()).cloned().collect())
    }

    /// Lists the resources that an owner has.
    pub(super) fn list_by_owner(&self, owner: &Id) -> Vec<Arc<Resource>> {
        self.snapshot().resources_of(owner).cloned().collect()
    }

    /// Writes a resource if the stored one has the same version. Returns it with its new version.
    pub(super) async fn write_cas(&self, resource: Resource) -> Result<Arc<Resource>, StorageError> {
        resource.id.iter().for_each(|id| note_target("write-resource", id));
        let request = pbstorage::WriteRequest { resource: Some(resource) };
        if let Some(written) = self.forward::<pbstorage::WriteResponse>("Write", CallKind::Write, &request).await? {
            return written.resource.map(Arc::new).ok_or_else(unexpected);
        }
        match self.append(Request::Write(request)).await? {
            Outcome::Resource(resource) => Ok(resource),
            _ => Err(unexpected()),
        }
    }

    /// Deletes a resource if it has this version.
    pub(super) async fn delete_cas(&self, id: Id, version: String) -> Result<(), StorageError> {
        note_target("delete-resource", &id);
        let request = pbstorage::DeleteRequest { id: Some(id), version };
        if self.forward::<()>("Delete", CallKind::Write, &request).await?.is_some() {
            return Ok(());
        }
        match self.append(Request::Delete(request)).await? {
            Outcome::Nothing => Ok(()),
            _ => Err(unexpected()),
        }
    }

    /// Forwards a consistent read. `None`: this server's state store may be read now.
    async fn read_at_leader<R: Message + Default + 'static>(
        &self,
        method: &str,
        consistency: Consistency,
        request: &(impl Message + Clone + Default + 'static),
    ) -> Result<Option<R>, StorageError> {
        if consistency == Consistency::Eventual {
            return Ok(None);
        }
        let reply = self.forward(method, CallKind::Read, request).await?;
        if reply.is_none()
            && let Some(confirmation) = self.context.leadership.confirm()
        {
            let inconsistent = |fault| StorageError::Other(format!("cannot satisfy consistency requirements: {fault}"));
            confirmation.await.map_err(inconsistent)?;
        }
        Ok(reply)
    }

    async fn append(&self, mut request: Request) -> Result<Outcome, StorageError> {
        let kind = match &mut request {
            Request::Write(write) => {
                let resource = write.resource.get_or_insert_default();
                complete(resource.id.get_or_insert_default());
                resource.owner.iter_mut().for_each(complete);
                pbstorage::LogType::Write
            }
            Request::Delete(delete) => {
                complete(delete.id.get_or_insert_default());
                pbstorage::LogType::Delete
            }
        };
        let log = pbstorage::Log { r#type: kind.into(), request: Some(request) };
        let entry = Entry::Resource(Box::new(StorageLog(Bytes::from(log.encode_to_vec()))));
        drop(log);
        match append(&self.context, entry).await {
            Ok(Outcome::Error(text)) => Err(text.into()),
            Ok(outcome) => Ok(outcome),
            Err(fault) => Err(StorageError::Other(options::text(&fault))),
        }
    }
}

/// Replaces the missing parts of an id by empty ones, which mean the same. Consul's servers crash when they apply an id without them.
fn complete(id: &mut Id) {
    id.r#type.get_or_insert_default();
    id.tenancy.get_or_insert_default();
}

fn unexpected() -> StorageError {
    StorageError::Other("unexpected response from Raft apply".to_owned())
}

/// Names a resource in the record of the current call.
fn note_target(verb: &str, id: &Id) {
    if let Some(kind) = id.r#type.as_ref().filter(|_| CallRecord::current().is_some()) {
        let namespace = id.tenancy.as_ref().map_or("", |tenancy| &tenancy.namespace);
        let name = format!("{}.{}.{}/{namespace}/{}", kind.group, kind.group_version, kind.kind, id.name);
        CallRecord::note_target(verb, name.as_bytes());
    }
}
