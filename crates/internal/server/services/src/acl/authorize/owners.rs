//! Permissions that each write needs: write access to every owner that its record has, or may have when the write is applied.
//!
//! A node is owned by its name as it is stored, an instance by its service's name, and a check by the owner of its instance or,
//! without one, of its node.
use std::collections::{HashMap, HashSet};

use proconsul_msgpack::GoStr;
use proconsul_netrpc::Fault;
use proconsul_state::{Peer, Tables, WatchSet, query_name};
use proconsul_structs::{
    check::SERF_CHECK_ID,
    config_entry::{ConfigEntry, ConfigEntryKind},
    newer::RATE_LIMIT,
    prepared_query::PreparedQuery,
    service::NodeService,
};
use proconsul_types::{WireText, internal::fold};

use super::{
    Denial,
    in_flight::{InFlight, Key, Table},
    registration::{self, ProxyCode, Registry},
    writes::{NodeWrite, Removal, Write},
};
use crate::{
    Access, Rights,
    acl::spellings::{self, Spellings},
    call::echo::repeating,
};

const IMPORTED: &str = "cannot change a record with a PeerName: only its peering writes it";

/// Authorization of one entry.
pub(super) struct Authorization<'a> {
    rights: &'a Rights,
    tables: &'a Tables,
    in_flight: &'a InFlight,
    /// Permissions that the caller was found to have, with their names.
    granted: HashSet<(&'static str, GoStr)>,
    /// Results by record. Many steps may name one record, which may have many versions in flight.
    decided: HashMap<Key, Result<(), Fault>>,
    /// Spellings in use, by the names that were looked up. A lookup may scan the instances of a service.
    spellings: HashMap<GoStr, Spellings>,
}

impl<'a> Authorization<'a> {
    pub(super) fn new(rights: &'a Rights, tables: &'a Tables, in_flight: &'a InFlight) -> Self {
        Self { rights, tables, in_flight, granted: HashSet::new(), decided: HashMap::new(), spellings: HashMap::new() }
    }

    /// Returns the first refusal of each step that has one.
    pub(super) fn denials(mut self, writes: &[(usize, Write<'_>)]) -> Vec<Denial> {
        let steps = writes.chunk_by(|(left, _), (right, _)| left == right);
        let mut denial =
            |(step, write): &(usize, Write<'_>)| Some(Denial { step: *step, fault: self.write(write).err()? });
        steps.filter_map(|writes| writes.iter().find_map(&mut denial)).collect()
    }

    fn write(&mut self, write: &Write<'_>) -> Result<(), Fault> {
        match *write {
            Write::Imported => Err(Fault::answer(IMPORTED)),
            _ if self.rights.allows_all() => Ok(()),
            Write::Named(access) => self.demand(access),
            Write::PutNode(ref node) => self.put_node(node),
            Write::RemoveNode(name) => self.node(name),
            Write::PutService { node, service } => {
                registration::authorize(self.rights, &mut CatalogNode { authorization: self, node }, service)
            }
            Write::PutCheck(check) => {
                self.owner_of_check(&check.node, &check.service_id)?;
                // The leader takes a node with this check for an agent, and removes it unless it is a gossip member.
                if fold::same(&check.check_id, SERF_CHECK_ID.as_bytes()) {
                    self.node(&check.node)?;
                }
                self.check(&check.node, &check.check_id).map_err(|_| foreign("check ID", &check.check_id))
            }
            Write::RemoveService { node, id, by: Removal::Transaction } => {
                self.instance(node, id).map_err(|_| foreign("service ID", id))
            }
            Write::RemoveCheck { node, id, by: Removal::Transaction } => {
                self.check(node, id).map_err(|_| foreign("check ID", id))
            }
            // Agents match on the texts for unknown ids.
            Write::RemoveService { node, id, by: Removal::Alone } => self.node(node).or_else(|_| {
                let stored = self.tables.stored_instance(Peer::LOCAL, node, id);
                stored.ok_or_else(|| repeating(&WireText::unknown_service_id(&id.to_str_lossy()), id))?;
                self.instance(node, id)
            }),
            Write::RemoveCheck { node, id, by: Removal::Alone } => self.node(node).or_else(|_| {
                let stored = self.tables.stored_check(Peer::LOCAL, node, id);
                stored.ok_or_else(|| repeating(&WireText::unknown_check_id(&id.to_str_lossy()), id))?;
                self.check(node, id)
            }),
            Write::CreateSession { node } => {
                self.other_spellings(node).iter().try_for_each(|name| self.demand(Access::SessionWrite(name)))
            }
            // Servers choose the id of a session, and its node never changes. So no entry in flight can give the id another owner.
            Write::RemoveSession { id, by } => match self.tables.session(id, &mut WatchSet::off()).1 {
                Some(session) => self.demand(Access::SessionWrite(&session.node)),
                None if by == Removal::Alone => Ok(()),
                None => Err(WireText::txn_failed_deleting_session("not found").into()),
            },
            Write::ConfigEntry { ref kind, name } => self.config_entry(kind, name),
            Write::Query(query) => self.query(query),
        }
    }

    /// Requires an access. The caller's authorizer is asked once for each that it grants.
    fn demand(&mut self, access: Access<'_>) -> Result<(), Fault> {
        let permission = (access.permission(), access.subject().cloned().unwrap_or_default());
        if !self.granted.contains(&permission) {
            self.rights.demand(access)?;
            self.granted.insert(permission);
        }
        Ok(())
    }

    /// Requires `owner` of the stored name of a record, and of each name that it may get.
    fn each_version(
        &mut self,
        key: Key,
        stored: Option<&GoStr>,
        owner: impl Fn(&mut Self, &GoStr) -> Result<(), Fault>,
    ) -> Result<(), Fault> {
        if let Some(decided) = self.decided.get(&key) {
            return decided.clone();
        }
        let in_flight = self.in_flight;
        let decided = stored.into_iter().chain(in_flight.names(&key)).try_for_each(|name| owner(self, name));
        self.decided.insert(key, decided.clone());
        decided
    }

    /// A registration that leaves its node as it is needs no access to the node, so that a service's token can send it.
    fn put_node(&mut self, write: &NodeWrite<'_>) -> Result<(), Fault> {
        if self.in_flight.keeps_node(self.tables, write) {
            return Ok(());
        }
        self.node(write.name)?;
        // Another node that has the id is removed, with all that is on it.
        let holder = self.tables.node_by_id(Peer::LOCAL, write.id, &mut WatchSet::off()).1;
        let (key, holder) = (Key::one(Table::NodeIds, write.id), holder.as_ref().map(|holder| &holder.node));
        self.each_version(key, holder, Self::node).map_err(|_| foreign("node ID", write.id))
    }

    /// Requires write access to a node, by this name and as it is stored.
    fn node(&mut self, name: &GoStr) -> Result<(), Fault> {
        self.demand(Access::NodeWrite(name))?;
        let stored = self.tables.node(Peer::LOCAL, name, &mut WatchSet::off()).1;
        let (key, stored) = (Key::one(Table::Nodes, name), stored.as_ref().map(|stored| &stored.node));
        self.each_version(key, stored, |this, name| this.demand(Access::NodeWrite(name)))
    }

    /// Names other than this one that its node has or may get.
    fn other_spellings(&self, name: &GoStr) -> Vec<GoStr> {
        let stored = self.tables.node(Peer::LOCAL, name, &mut WatchSet::off()).1;
        let names = stored.iter().map(|stored| &stored.node).chain(self.in_flight.names(&Key::one(Table::Nodes, name)));
        names.filter(|other| *other != name).cloned().collect()
    }

    /// Requires write access to the instance with this id, if there is one.
    fn instance(&mut self, node: &GoStr, id: &GoStr) -> Result<(), Fault> {
        self.instance_unless(node, id, &|_| false)
    }

    /// Like [`Self::instance`], but for the exempt service names. The result holds for the later writes of the entry too.
    fn instance_unless(&mut self, node: &GoStr, id: &GoStr, is_exempt: &dyn Fn(&GoStr) -> bool) -> Result<(), Fault> {
        let stored = self.tables.stored_instance(Peer::LOCAL, node, id);
        let (key, stored) = (Key::two(Table::Services, node, id), stored.map(|stored| stored.name()));
        self.each_version(
            key,
            stored,
            |this, name| if is_exempt(name) { Ok(()) } else { this.demand(Access::ServiceWrite(name)) },
        )
    }

    /// Requires write access to the check with this id, if there is one. Its own `ServiceName` does not count: that is outdated after
    /// its instance took another name.
    fn check(&mut self, node: &GoStr, id: &GoStr) -> Result<(), Fault> {
        let stored = self.tables.stored_check(Peer::LOCAL, node, id);
        let (key, stored) = (Key::two(Table::Checks, node, id), stored.map(|stored| GoStr::from(stored.service_id())));
        self.each_version(key, stored.as_ref(), |this, service_id| this.owner_of_check(node, service_id))
    }

    fn owner_of_check(&mut self, node: &GoStr, service_id: &GoStr) -> Result<(), Fault> {
        if service_id.is_empty() { self.node(node) } else { self.instance(node, service_id) }
    }

    /// Requires write access to a config entry under its other spellings. The method has checked the name in the request.
    fn config_entry(&mut self, kind: &ConfigEntryKind, name: &GoStr) -> Result<(), Fault> {
        let owner = config_entry_owner(kind, name);
        if self.rights.owns_lower_case(owner) {
            return Ok(());
        }
        let word = GoStr::from(kind);
        let stored = self.tables.record::<ConfigEntry>(&[&word, name], &mut WatchSet::off()).1;
        let (key, stored) = (Key::two(Table::ConfigEntries, &word, name), stored.as_ref().map(|stored| stored.name()));
        if stored.is_none() && owner.subject().is_some() {
            for other in self.spellings_in_use(name).against_entry(name) {
                self.demand(config_entry_owner(kind, other)).map_err(|denial| spellings::second_spelling(&denial))?;
            }
        }
        self.each_version(key, stored, |this, other| {
            if other == name { Ok(()) } else { this.demand(config_entry_owner(kind, other)) }
        })
    }

    fn spellings_in_use(&mut self, name: &GoStr) -> Spellings {
        let look_up = || {
            let mut found = Spellings::of(self.tables, name);
            found.others.extend(self.in_flight.names(&Key::one(Table::ServiceNames, name)).cloned());
            found
        };
        self.spellings.entry(name.clone()).or_insert_with(look_up).clone()
    }

    fn query(&mut self, query: &PreparedQuery) -> Result<(), Fault> {
        let stored = self.tables.record::<PreparedQuery>(&[&query.id], &mut WatchSet::off()).1;
        let (key, stored) = (Key::query(&query.id), stored.as_deref().and_then(query_name));
        self.each_version(key, stored, |this, name| this.demand(Access::PreparedQueryWrite(name)))
    }
}

/// The node of the catalog on which an instance is registered.
struct CatalogNode<'a, 'b> {
    authorization: &'a mut Authorization<'b>,
    node: &'a GoStr,
}

impl Registry for CatalogNode<'_, '_> {
    fn demand(&mut self, access: Access<'_>) -> Result<(), Fault> {
        self.authorization.demand(access)
    }

    fn demand_replaced(&mut self, id: &GoStr, is_exempt: &dyn Fn(&GoStr) -> bool) -> Result<(), Fault> {
        self.authorization.instance_unless(self.node, id, is_exempt).map_err(|_| WireText::PERMISSION_DENIED.into())
    }

    fn is_update(&self, service: &NodeService) -> bool {
        let stored = self.authorization.tables.stored_instance(Peer::LOCAL, self.node, &service.id);
        stored.is_some_and(|stored| spellings::names_of(stored).eq(registration::names(service)))
    }

    fn spellings(&mut self, name: &GoStr) -> Spellings {
        self.authorization.spellings_in_use(name)
    }

    fn approved_code(&self, service: &NodeService) -> ProxyCode {
        ProxyCode::in_catalog(self.authorization.tables, self.node, service)
    }
}

/// Access to the config entry of this kind and name.
pub(crate) fn config_entry_owner<'a>(kind: &ConfigEntryKind, name: &'a GoStr) -> Access<'a> {
    use ConfigEntryKind as Kind;
    match kind {
        Kind::ServiceDefaults | Kind::ServiceResolver | Kind::ServiceRouter | Kind::ServiceSplitter => {
            Access::ServiceWrite(name)
        }
        Kind::ServiceIntentions => Access::IntentionWrite(name),
        Kind::Unknown(kind) if *kind == RATE_LIMIT => Access::OperatorWrite,
        // No wildcard: a new kind must not get a permission that nobody chose for it.
        Kind::ApiGateway
        | Kind::BoundApiGateway
        | Kind::ExportedServices
        | Kind::FileSystemCertificate
        | Kind::HttpRoute
        | Kind::IngressGateway
        | Kind::InlineCertificate
        | Kind::JwtProvider
        | Kind::Mesh
        | Kind::ProxyDefaults
        | Kind::SamenessGroup
        | Kind::TcpRoute
        | Kind::TerminatingGateway
        | Kind::Unknown(_) => Access::MeshWrite,
    }
}

/// Refusal of an id that another owner's record has. It leaves out the owner's name, which the caller may not be allowed to read.
fn foreign(what: &str, id: &GoStr) -> Fault {
    let denied = WireText::PERMISSION_DENIED;
    Fault::answer(format!("{denied}: {what} '{id}' belongs to a node or service that the token may not write"))
}
