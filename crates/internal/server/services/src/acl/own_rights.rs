//! Methods by which a token learns its own permissions: `ACL.PolicyResolve`, `ACL.RoleResolve` and `ACL.Authorize`.
use std::{collections::HashMap, sync::Arc};

use proconsul_msgpack::GoStr;
use proconsul_netrpc::Fault;
use proconsul_structs::{
    List, Shared, Token,
    acl::{
        AclAuthorizationRequest, AclAuthorizationResponse, AclLink, AclPolicyBatchGetRequest, AclPolicyBatchResponse,
        AclResource, AclRole, AclRoleBatchGetRequest, AclRoleBatchResponse, RemoteAclAuthorizationRequest,
    },
    query::QueryMeta,
};
use proconsul_types::{WireText, internal::fold::fold};

use super::{
    Identity,
    names::quoted,
    stored::{Stored, has_secret},
    token_writer::is_root_name,
};
use crate::{Access, Failure, Rights, Services, blocking::complete, methods::go_list::nil_if_empty};

pub(super) async fn policies(
    services: Arc<Services>,
    _: Rights,
    request: AclPolicyBatchGetRequest,
) -> Result<AclPolicyBatchResponse, Failure> {
    let identity = identity(&services, &request.query_options.token).await?;
    let policies = pick(&request.policy_ids, &identity.token.policies, &identity.policies)?;
    Ok(AclPolicyBatchResponse { policies, query_meta: meta(&services) })
}

pub(super) async fn roles(
    services: Arc<Services>,
    _: Rights,
    request: AclRoleBatchGetRequest,
) -> Result<AclRoleBatchResponse, Failure> {
    let identity = identity(&services, &request.query_options.token).await?;
    let roles = pick(&request.role_ids, &identity.token.roles, &identity.roles)?;
    Ok(AclRoleBatchResponse { roles, query_meta: meta(&services) })
}

pub(super) async fn authorize(
    _: Arc<Services>,
    rights: Rights,
    request: RemoteAclAuthorizationRequest,
) -> Result<Vec<AclAuthorizationResponse>, Fault> {
    let decide = |request| Ok(AclAuthorizationResponse { allow: rights.allows(access(&request)?), request });
    request.requests.into_iter().flatten().map(decide).collect()
}

/// Resolves a secret, with links as reads show them. Agents name the anonymous token by its secret here: an empty one is unknown.
async fn identity(services: &Services, secret: &Token) -> Result<Identity, Failure> {
    if secret.reveal().is_empty() || is_root_name(secret) {
        return Err(WireText::ACL_NOT_FOUND.into());
    }
    let mut identity = services.acl.identity_or_forward(Some(secret)).await?;
    let at = services.context.store.snapshot();
    // Records that came from another server have current links already.
    if has_secret(&at, secret.reveal()) {
        identity.token = identity.token.relinked(&at);
    }
    for role in &mut identity.roles {
        if let Some(stored) = AclRole::by_id(&at, &role.id)? {
            *role = stored;
        }
    }
    Ok(identity)
}

/// Picks records by id from those that a token has. A link to a record that does not hold here gives nothing. Any other id is refused,
/// after which an agent reads its token again.
fn pick<R: Stored>(ids: &List<GoStr>, links: &List<AclLink>, held: &[Arc<R>]) -> Result<List<Shared<R>>, Fault> {
    let linked = links.iter().flatten().map(|link| (&link.id, None));
    let known: HashMap<_, _> = linked.chain(held.iter().map(|record| (record.id(), Some(record)))).collect();
    let picked: Option<Vec<_>> = ids.iter().flatten().map(|id| known.get(id).copied()).collect();
    Ok(nil_if_empty(picked.ok_or(WireText::PERMISSION_DENIED)?.into_iter().flatten().cloned().map(Shared)))
}

fn meta(services: &Services) -> QueryMeta {
    let mut meta = QueryMeta::default();
    complete(&mut meta, &*services.context.leadership, None);
    meta
}

fn access(
    AclAuthorizationRequest { resource, segment, access }: &AclAuthorizationRequest,
) -> Result<Access<'_>, Fault> {
    let (read, write) = match resource {
        AclResource::Acl => (Access::AclRead, Access::AclWrite),
        AclResource::Agent => (Access::AgentRead(segment), Access::AgentWrite(segment)),
        AclResource::Event => (Access::EventRead(segment), Access::EventWrite(segment)),
        AclResource::Intention => (Access::IntentionRead(segment), Access::IntentionWrite(segment)),
        AclResource::Key => (Access::KeyRead(segment), Access::KeyWrite(segment)),
        AclResource::Keyring => (Access::KeyringRead, Access::KeyringWrite),
        AclResource::Mesh => (Access::MeshRead, Access::MeshWrite),
        AclResource::Node => (Access::NodeRead(segment), Access::NodeWrite(segment)),
        AclResource::Operator => (Access::OperatorRead, Access::OperatorWrite),
        AclResource::Peering => (Access::PeeringRead, Access::PeeringWrite),
        AclResource::Query => (Access::PreparedQueryRead(segment), Access::PreparedQueryWrite(segment)),
        AclResource::Service => (Access::ServiceRead(segment), Access::ServiceWrite(segment)),
        AclResource::Session => (Access::SessionRead(segment), Access::SessionWrite(segment)),
        AclResource::Unknown(name) => {
            return Err(Fault::answer(format!("Invalid ACL resource requested: {}", quoted(name))));
        }
    };
    match (&*fold(access), resource) {
        (b"read", _) => Ok(read),
        (b"write", _) => Ok(write),
        (b"list", AclResource::Key) => Ok(Access::KeyList(segment)),
        (b"write-prefix", AclResource::Key) => Ok(Access::KeyWritePrefix(segment)),
        _ => Err(Fault::answer(format!("Invalid access level for {resource} resource: {access}"))),
    }
}
