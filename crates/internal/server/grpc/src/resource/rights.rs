//! Access rules of each type, and the caller's permissions.
use proconsul_msgpack::GoStr;
use proconsul_netrpc::Fault;
use proconsul_proto_public::{
    pbmulticluster::v2::ExportedServices,
    pbresource::{Id, Resource},
};
use proconsul_services::{Access, Context, Rights};
use proconsul_structs::Token;
use tonic::{Code, Status, metadata::MetadataMap};

use super::{
    errors::{internal, status},
    registry::Registration,
    unpack::parse,
};
use crate::options;

/// Token of a caller without one. It is an accessor id, not a secret, so with access rules on no token matches it, and the caller gets an
/// error. Only this service of Consul does that.
const ANONYMOUS: &str = "00000000-0000-0000-0000-000000000002";

/// Returns the token of a call.
pub(super) fn token_of(metadata: &MetadataMap) -> Token {
    Token::new(metadata.get(options::TOKEN_KEY).map_or(ANONYMOUS.as_bytes(), |value| value.as_bytes()))
}

/// Returns the permissions of a token.
pub(super) async fn rights_of(context: &Context, token: &Token) -> Result<Rights, Status> {
    context.rights(Some(token)).await.map_err(|fault| unresolved(&fault))
}

/// Status for a token that is not resolved.
pub(super) fn unresolved(fault: &Fault) -> Status {
    options::token_status(fault, |text| internal("failed getting authorizer", text))
}

/// Access rule of a type's resources.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Rule {
    /// `operator`.
    Operator,
    /// `key`, with the path `resource/<type>/<name>`.
    Key {
        /// The check needs the resource, so it is read first.
        reads_first: bool,
    },
    /// `mesh`.
    Mesh,
    /// `service`, for every service that the resource names.
    Services,
}

/// Reason for a refusal.
#[derive(Debug)]
pub(super) enum Denial {
    /// The check needs the resource.
    NeedsResource,
    /// The caller lacks a right.
    Forbidden(Fault),
    /// The check failed.
    Failed(String),
}

impl Denial {
    /// Makes the status for the caller. `doing` is the text's prefix if the check failed.
    pub(super) fn into_status(self, doing: &str) -> Status {
        match self {
            Self::NeedsResource => internal(doing, "authorization check requires the entire resource"),
            Self::Forbidden(fault) => status(Code::PermissionDenied, options::text(&fault)),
            Self::Failed(cause) => internal(doing, cause),
        }
    }
}

fn key(kind: &Registration, name: &str) -> GoStr {
    GoStr::from(format!("resource/{}/{name}", kind.full_name()))
}

fn demand(rights: &Rights, access: Access<'_>) -> Result<(), Denial> {
    rights.demand(access).map_err(Denial::Forbidden)
}

/// Checks the caller's right to every service that a resource names.
fn demand_services(rights: &Rights, resource: &Resource, access: impl Fn(&GoStr) -> Access<'_>) -> Result<(), Denial> {
    let exported: ExportedServices =
        parse(resource.data.as_ref(), super::multicluster::EXPORTED_SERVICES).map_err(Denial::Failed)?;
    exported.services.into_iter().map(GoStr::from).try_for_each(|service| demand(rights, access(&service)))
}

impl Registration {
    /// Checks the right to read a resource, by its id or, if the rule needs more, by the resource itself.
    pub(super) fn may_read(&self, rights: &Rights, id: &Id, resource: Option<&Resource>) -> Result<(), Denial> {
        match self.rule {
            Rule::Operator => demand(rights, Access::OperatorRead),
            Rule::Mesh => demand(rights, Access::MeshRead),
            Rule::Key { reads_first: true } if resource.is_none() => Err(Denial::NeedsResource),
            Rule::Key { .. } => demand(rights, Access::KeyRead(&key(self, &id.name))),
            Rule::Services => {
                demand_services(rights, resource.ok_or(Denial::NeedsResource)?, |name| Access::ServiceRead(name))
            }
        }
    }

    /// Checks the right to write or delete a resource.
    pub(super) fn may_write(&self, rights: &Rights, resource: &Resource) -> Result<(), Denial> {
        match self.rule {
            Rule::Operator => demand(rights, Access::OperatorWrite),
            Rule::Mesh => demand(rights, Access::MeshWrite),
            Rule::Key { .. } => {
                let name = resource.id.as_ref().map_or("", |id| &id.name);
                demand(rights, Access::KeyWrite(&key(self, name)))
            }
            Rule::Services => demand_services(rights, resource, |name| Access::ServiceWrite(name)),
        }
    }

    /// Checks the right to list resources of the type. The list still leaves out those that the caller may not read.
    pub(super) fn may_list(&self, rights: &Rights) -> Result<(), Status> {
        let allowed = match self.rule {
            Rule::Operator => demand(rights, Access::OperatorRead),
            Rule::Key { .. } => demand(rights, Access::KeyList(&GoStr::from(format!("resource/{}", self.full_name())))),
            Rule::Mesh | Rule::Services => Ok(()),
        };
        allowed.map_err(|denial| denial.into_status("failed list acl"))
    }

    /// Returns true if a list shows the resource to the caller.
    pub(super) fn is_visible(&self, rights: &Rights, resource: &Resource) -> Result<bool, Status> {
        let none = Id::default();
        match self.may_read(rights, resource.id.as_ref().unwrap_or(&none), Some(resource)) {
            Ok(()) => Ok(true),
            Err(Denial::Forbidden(_)) => Ok(false),
            Err(denial) => Err(denial.into_status("failed read acl")),
        }
    }
}
