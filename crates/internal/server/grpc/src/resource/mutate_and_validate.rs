//! MutateAndValidate, and the first half of Write: all checks of a resource that do not need the stored one.
use proconsul_proto_public::pbresource::{Id, Resource};
use proconsul_types::internal::GoQuoted;
use tonic::{Code, Status, metadata::MetadataMap};

use super::{
    Resources,
    errors::{internal, invalid, required},
    registry::{Scope, full_name, resolve},
    rights::{rights_of, token_of},
    unpack::is_of,
    validate,
};
use crate::details::TYPE_URL_PREFIX;

/// Size of a resource's data, at most. It is decoded before the caller's permissions are known, into many times its size.
const DATA_BYTES_MAX: usize = 2 << 20;

impl Resources {
    /// Returns the resource as it would be written. Consul also refuses one whose partition or namespace is being deleted, which cannot
    /// happen here.
    pub(super) async fn mutated_and_valid(
        &self,
        metadata: &MetadataMap,
        resource: Option<Resource>,
    ) -> Result<Resource, Status> {
        let mut resource = resource.ok_or_else(|| required("resource"))?;
        let id = resource.id.as_mut().ok_or_else(|| required("resource.id"))?;
        validate::id(id, "resource.id")?;
        if let Some(owner) = &mut resource.owner {
            validate::id(owner, "resource.owner")?;
        }
        let Id { r#type, tenancy, .. } = id;
        let r#type = r#type.get_or_insert_default();
        let kind = resolve(r#type)?;
        let tenancy = tenancy.get_or_insert_default();
        if kind.scope == Scope::Partition && !tenancy.namespace.is_empty() {
            return Err(validate::namespace_in_partition("resource", &full_name(r#type), tenancy));
        }
        let rights = rights_of(&self.backend.context, &token_of(metadata)).await?;
        validate::fill_in(kind.scope, tenancy);
        let tenancy = tenancy.clone();

        if let Some(data) = resource.data.as_ref().filter(|data| !is_of(data, kind.message)) {
            let got = data.type_url.strip_prefix(TYPE_URL_PREFIX).unwrap_or(&data.type_url);
            let (expected, got) = (GoQuoted(kind.message), GoQuoted(got));
            return Err(invalid(format_args!("resource.data is of wrong type (expected={expected}, got={got})")));
        }
        if resource.data.as_ref().is_some_and(|data| data.value.len() > DATA_BYTES_MAX) {
            return Err(invalid(format_args!("resource.data is larger than {DATA_BYTES_MAX} bytes (DATA_BYTES_MAX)")));
        }
        (kind.mutate)(&mut resource).map_err(|cause| internal("failed mutate hook", cause))?;
        (kind.validate)(&resource).map_err(invalid)?;
        kind.may_write(&rights, &resource).map_err(|denial| denial.into_status("failed write acl"))?;
        validate::tenancy_exists(kind, &tenancy, Code::InvalidArgument)?;
        Ok(resource)
    }
}
