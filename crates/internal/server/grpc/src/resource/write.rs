//! Write: creates or updates a resource.
use std::{collections::BTreeMap, sync::Arc};

use proconsul_proto_public::pbresource::{Resource, Status as ResourceStatus, Tombstone};
use proconsul_services::Rights;
use tonic::{Code, Status, metadata::MetadataMap};

use super::{
    Resources,
    backend::{Consistency, StorageError},
    deletion,
    errors::{internal, invalid, status},
    registry::{TOMBSTONE, resolve},
    retry::{Failed, retry_cas},
    rights::{rights_of, token_of},
    ulid,
    unpack::unpack,
};

impl Resources {
    /// Writes a resource and returns it as stored.
    pub(super) async fn write_one(
        &self,
        metadata: &MetadataMap,
        resource: Option<Resource>,
    ) -> Result<Resource, Status> {
        let resource = self.mutated_and_valid(metadata, resource).await?;
        let rights = rights_of(&self.backend.context, &token_of(metadata)).await?;
        if !rights.allows_all() {
            self.may_write_tombstone(&rights, &resource).await?;
        }
        let written = retry_cas(&resource.version, || self.try_write(&rights, resource.clone())).await;
        written.map(Arc::unwrap_or_clone).map_err(|failed| match failed {
            Failed::Status(status) => status,
            Failed::Storage(StorageError::CasFailure) => status(Code::Aborted, StorageError::CasFailure),
            Failed::Storage(StorageError::WrongUid) => status(Code::FailedPrecondition, StorageError::WrongUid),
            Failed::Storage(error) => internal("failed to write resource", error),
        })
    }

    /// Requires write access to the resource that a tombstone names, if that exists: the reaper is going to delete its children.
    async fn may_write_tombstone(&self, rights: &Rights, resource: &Resource) -> Result<(), Status> {
        let Ok(Tombstone { owner: Some(owner) }) = unpack(resource.data.as_ref(), TOMBSTONE.message) else {
            return Ok(());
        };
        match self.backend.read(Consistency::Strong, &owner).await {
            Ok(owner) | Err(StorageError::OtherVersion { stored: owner, .. }) => may_replace(rights, &owner),
            Err(StorageError::NotFound) => Ok(()),
            Err(error) => Err(internal("failed to resolve owner", error)),
        }
    }

    async fn try_write(&self, rights: &Rights, mut input: Resource) -> Result<Arc<Resource>, Failed> {
        let id = input.id.clone().unwrap_or_default();
        match self.backend.read(Consistency::Eventual, &id).await {
            Err(StorageError::NotFound) => self.prepare_new(&mut input).await?,
            Ok(existing) | Err(StorageError::OtherVersion { stored: existing, .. }) => {
                may_replace(rights, &existing)?;
                prepare_update(&mut input, &existing)?
            }
            Err(error) => return Err(error.into()),
        }
        input.generation = ulid::make();
        Ok(self.backend.write_cas(input).await?)
    }

    /// Gives a new resource a unique id, and completes the id of its owner.
    async fn prepare_new(&self, input: &mut Resource) -> Result<(), Status> {
        input.id.get_or_insert_default().uid = ulid::make();
        if !input.status.is_empty() {
            return Err(use_write_status());
        }
        if deletion::is_marked(input) {
            let mark = deletion::DELETION_TIMESTAMP;
            return Err(invalid(format_args!("resource.metadata.{mark} can't be set on resource creation")));
        }
        let Some(owner) = input.owner.as_mut().filter(|owner| owner.uid.is_empty()) else { return Ok(()) };
        let found = self.backend.read(Consistency::Strong, owner).await.map_err(|error| match error {
            StorageError::NotFound => invalid("resource.owner does not exist"),
            error => internal("failed to resolve owner", error),
        })?;
        input.owner = found.id.clone();
        Ok(())
    }
}

/// Requires write access to the resource that an update replaces: its data may name other services than the update's. The log
/// compares versions, so the update replaces no other resource than this one.
fn may_replace(rights: &Rights, existing: &Resource) -> Result<(), Status> {
    let kind = existing.id.as_ref().and_then(|id| id.r#type.as_ref()).and_then(|kind| resolve(kind).ok());
    let allowed = kind.filter(|_| !rights.allows_all()).map_or(Ok(()), |kind| kind.may_write(rights, existing));
    allowed.map_err(|denial| denial.into_status("failed write acl"))
}

/// Prepares an update: id, owner and status stay as they are.
fn prepare_update(input: &mut Resource, existing: &Resource) -> Result<(), Failed> {
    input.id = existing.id.clone();
    if input.version.is_empty() {
        input.version = existing.version.clone();
        deletion::preserve(input, existing);
    }
    // The log compares versions as well. This check is for the status, which is copied from `existing`.
    if input.version != existing.version {
        return Err(StorageError::CasFailure.into());
    }
    if let (Some(owner), Some(had)) = (&mut input.owner, &existing.owner)
        && owner.uid.is_empty()
    {
        owner.uid.clone_from(&had.uid);
    }
    if input.owner != existing.owner {
        return Err(invalid("owner cannot be changed").into());
    }
    if input.status.is_empty() {
        input.status = existing.status.clone();
    } else if !is_same_status(&input.status, &existing.status) {
        return Err(use_write_status().into());
    }
    Ok(deletion::validate(input, existing)?)
}

/// Compares statuses. Times are equal if they are the same moment, in whatever representation.
fn is_same_status(one: &BTreeMap<String, ResourceStatus>, other: &BTreeMap<String, ResourceStatus>) -> bool {
    let moment = |status: &ResourceStatus| {
        status.updated_at.as_ref().map_or(0, |at| i128::from(at.seconds) * 1_000_000_000 + i128::from(at.nanos))
    };
    one.len() == other.len()
        && one.iter().zip(other).all(|((key, one), (other_key, other))| {
            key == other_key
                && one.observed_generation == other.observed_generation
                && one.conditions == other.conditions
                && moment(one) == moment(other)
        })
}

fn use_write_status() -> Status {
    invalid("resource.status can only be set using the WriteStatus endpoint")
}
