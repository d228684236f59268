//! Hashes by which replication compares records: BLAKE2b-256 of the fields that can change, without separators.
//!
//! Unknown fields count too, so that a change of such a field is replicated.

use std::iter::once;

use blake2::{Blake2b, Digest, digest::consts::U32};
use bytes::Bytes;
use proconsul_msgpack::{Carrier, GoStr, UnknownFields};
use proconsul_structs::List;
use proconsul_structs::acl::{
    AclLink, AclNodeIdentity, AclPolicy, AclRole, AclServiceIdentity, AclTemplatedPolicy, AclToken,
};

/// Value of a policy's `Hash`.
pub fn policy_hash(policy: &AclPolicy) -> Bytes {
    hash(
        policy,
        [&policy.name, &policy.description, &policy.rules].into_iter().chain(policy.datacenters.iter().flatten()),
    )
}

/// Value of a role's `Hash`.
pub fn role_hash(role: &AclRole) -> Bytes {
    let identities = identities(&role.service_identities, &role.node_identities, &role.templated_policies);
    hash(role, [&role.name, &role.description].into_iter().chain(ids(&role.policies)).chain(identities))
}

/// Value of a token's `Hash`. It does not cover the secret.
pub fn token_hash(token: &AclToken) -> Bytes {
    let locality = GoStr::from_static(if token.local { "local" } else { "global" });
    let links = ids(&token.policies).chain(ids(&token.roles));
    let identities = identities(&token.service_identities, &token.node_identities, &token.templated_policies);
    hash(token, [&token.description, &locality].into_iter().chain(links).chain(identities))
}

fn ids(links: &List<AclLink>) -> impl Iterator<Item = &GoStr> {
    links.iter().flatten().map(|link| &link.id)
}

fn identities<'a>(
    services: &'a List<AclServiceIdentity>,
    nodes: &'a List<AclNodeIdentity>,
    templated: &'a List<AclTemplatedPolicy>,
) -> impl Iterator<Item = &'a GoStr> {
    let services =
        services.iter().flatten().flat_map(|it| once(&it.service_name).chain(it.datacenters.iter().flatten()));
    let nodes = nodes.iter().flatten().flat_map(|it| [&it.node_name, &it.datacenter]);
    let templated = templated.iter().flatten().flat_map(|it| {
        let name = it.template_variables.as_ref().map(|variables| &variables.name);
        [&it.template_id, &it.template_name].into_iter().chain(name).chain(it.datacenters.iter().flatten())
    });
    services.chain(nodes).chain(templated)
}

fn hash<'a>(record: &impl Carrier, parts: impl Iterator<Item = &'a GoStr>) -> Bytes {
    let mut digest = parts.fold(Blake2b::<U32>::new(), Digest::chain_update);
    if record.may_have_unknown_fields() {
        digest.update(UnknownFields::within(record).fingerprint());
    }
    Bytes::copy_from_slice(&digest.finalize())
}
