//! Permissions that each kind of entry needs. Source: the methods `CanRead` and `CanWrite` of Consul's config entries.
use std::collections::BTreeSet;

use proconsul_msgpack::GoStr;
use proconsul_netrpc::Fault;
use proconsul_structs::config_entry::{ConfigEntry, ConfigEntryKind as Kind};

use crate::{Access, Rights, acl::authorize::config_entry_owner};

/// True if the caller may see the entry.
pub(crate) fn may_read(rights: &Rights, entry: &ConfigEntry) -> bool {
    to_read(rights, &entry.kind(), entry.name()).is_none_or(|access| rights.allows(access))
}

/// Access that this caller needs to see an entry; `None` if it needs none.
pub(super) fn to_read<'a>(rights: &Rights, kind: &Kind, name: &'a GoStr) -> Option<Access<'a>> {
    Some(match kind {
        Kind::Mesh | Kind::ProxyDefaults | Kind::SamenessGroup => return None,
        Kind::JwtProvider if rights.allows(Access::ServiceWriteAny) => return None,
        Kind::ServiceDefaults
        | Kind::ServiceResolver
        | Kind::ServiceRouter
        | Kind::ServiceSplitter
        | Kind::IngressGateway
        | Kind::TerminatingGateway
        | Kind::ApiGateway
        | Kind::BoundApiGateway => Access::ServiceRead(name),
        Kind::ServiceIntentions => Access::IntentionRead(name),
        Kind::JwtProvider
        | Kind::TcpRoute
        | Kind::HttpRoute
        | Kind::InlineCertificate
        | Kind::FileSystemCertificate
        | Kind::ExportedServices => Access::MeshRead,
        Kind::Unknown(_) => Access::OperatorRead,
    })
}

/// Requires the permissions to write or delete an entry, by its name in the request.
pub(super) fn demand_write(rights: &Rights, entry: &ConfigEntry) -> Result<(), Fault> {
    let name = entry.name();
    if entry.kind() == Kind::BoundApiGateway {
        return Err(Fault::answer("Permission denied: only writeable by controller"));
    }
    rights.demand(config_entry_owner(&entry.kind(), name))?;
    let mut others = destinations(entry).into_iter().filter(|other| !other.is_empty() && *other != name);
    others.try_for_each(|other| rights.demand(Access::ServiceRead(other)))
}

/// Services that an entry sends traffic to. A failover target in a peer does not count.
fn destinations(entry: &ConfigEntry) -> BTreeSet<&GoStr> {
    match entry {
        ConfigEntry::ServiceRouter(router) => {
            router.routes.iter().flatten().filter_map(|route| Some(&route.destination.as_ref()?.service)).collect()
        }
        ConfigEntry::ServiceSplitter(splitter) => {
            splitter.splits.iter().flatten().map(|split| &split.service).collect()
        }
        ConfigEntry::ServiceResolver(resolver) => {
            let failovers = resolver.failover.iter().flatten().flat_map(|(_, failover)| {
                let local = failover.targets.iter().flatten().filter(|target| target.peer.is_empty());
                local.map(|target| &target.service).chain([&failover.service])
            });
            failovers.chain(resolver.redirect.iter().map(|to| &to.service)).collect()
        }
        _ => BTreeSet::new(),
    }
}
