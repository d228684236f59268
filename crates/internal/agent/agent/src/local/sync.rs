//! The catalog writes that bring the catalog in line with the local state.
//!
//! A sync lists the [pending](LocalState::pending) records, and for each calls [`LocalState::begin`], sends the write and calls
//! [`LocalState::finish`]. `begin` takes the record off the pending list, so a change during the write puts it back on and is never
//! mistaken for synced.

use proconsul_msgpack::GoStr;
use proconsul_structs::{
    Token,
    catalog::{DeregisterRequest, RegisterRequest},
    check::{HealthCheck, SERF_CHECK_ID},
    query::WriteRequest,
    service::{CONSUL_SERVICE, NodeService},
};
use proconsul_types::internal::fold::same;

use super::LocalState;
use crate::{host::TokenKind, registrations::Source};

/// The agent's tokens that anti-entropy uses. Each may be empty.
#[derive(Clone, Debug, Default)]
pub(crate) struct SyncTokens {
    /// Reads the catalog, updates the node, and deregisters: the token of a registration may be gone by then.
    pub(crate) agent: Token,
    /// Registers what the configuration files define without a token.
    pub(crate) config_file_registration: Token,
    /// Registers everything else that has no token.
    pub(crate) default: Token,
}

impl SyncTokens {
    fn for_registration<'a>(&'a self, own: &'a Token, source: Source) -> &'a Token {
        match source {
            _ if !own.is_anonymous() => own,
            Source::ConfigFile | Source::Agent if !self.config_file_registration.is_anonymous() => {
                &self.config_file_registration
            }
            _ => &self.default,
        }
    }
}

/// A record of the catalog.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Record {
    Node,
    Service(GoStr),
    Check(GoStr),
}

/// A write to the catalog.
#[derive(Clone, Debug)]
pub(crate) enum Write {
    Register(Box<RegisterRequest>),
    Deregister(DeregisterRequest),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    Applied,
    /// ACLs denied it. It is repeated by the next full sync only, since it would be denied again.
    Denied,
    /// It may or may not have been applied, and is repeated by the next sync.
    Failed,
}

impl LocalState {
    /// Lists what must be synced: the node, then services, then checks.
    pub(crate) fn pending(&self) -> Vec<Record> {
        let node = self.is_node_pending.then_some(Record::Node);
        let services = self.pending_services.iter().cloned().map(Record::Service);
        node.into_iter().chain(services).chain(self.pending_checks.iter().cloned().map(Record::Check)).collect()
    }

    pub(crate) fn is_pending(&self, record: &Record) -> bool {
        match record {
            Record::Node => self.is_node_pending,
            Record::Service(id) => self.pending_services.contains(id),
            Record::Check(id) => self.pending_checks.contains(id),
        }
    }

    /// Returns true if the writes of these services include all pending changes of their checks.
    pub(crate) fn carries_checks(&self, services: &[GoStr], tokens: &SyncTokens) -> bool {
        self.pending_checks.iter().all(|id| {
            let Some(local) = self.checks.get(id) else {
                return self.removed_checks.get(id).is_some_and(|service| !services.contains(service));
            };
            let service = Record::Service(local.check.service_id.clone());
            !services.contains(&local.check.service_id)
                || self.is_pending(&service)
                    && self.token_of(&service, tokens) == self.token_of(&Record::Check(id.clone()), tokens)
        })
    }

    /// Returns the token with which a record would be written now.
    pub(crate) fn token_of<'a>(&'a self, record: &Record, tokens: &'a SyncTokens) -> &'a Token {
        let registered = match record {
            Record::Node => None,
            Record::Service(id) => self.services.get(id).map(|local| (&local.token, local.source)),
            Record::Check(id) => self.checks.get(id).map(|local| (&local.entry.token, local.entry.source)),
        };
        registered.map_or(&tokens.agent, |(own, source)| tokens.for_registration(own, source))
    }

    /// Lists the tokens with which the services and checks were registered.
    pub(crate) fn registration_tokens(&self) -> impl Iterator<Item = &Token> {
        self.services.values().map(|local| &local.token).chain(self.checks.values().map(|local| &local.entry.token))
    }

    /// Schedules another write of a check.
    pub(crate) fn repeat_check(&mut self, id: GoStr) {
        self.pending_checks.insert(id);
    }

    /// Returns the key of `acl.tokens` with which a service is written; `None`: the service was registered with a token.
    pub(crate) fn fallback_token(&self, id: &GoStr, tokens: &SyncTokens) -> Option<TokenKind> {
        let local = self.services.get(id).filter(|local| local.token.is_anonymous())?;
        let is_default = *tokens.for_registration(&local.token, local.source) == tokens.default;
        Some(if is_default { TokenKind::Default } else { TokenKind::ConfigFileServiceRegistration })
    }

    /// Returns the write for a record; `None` if it needs none any more.
    pub(crate) fn begin(&mut self, record: &Record, tokens: &SyncTokens) -> Option<Write> {
        match record {
            Record::Node => std::mem::take(&mut self.is_node_pending).then(|| {
                let request = self.registration(&tokens.agent);
                Write::Register(Box::new(RegisterRequest { skip_node_update: false, ..request }))
            }),
            Record::Service(id) => self
                .pending_services
                .take(id)
                .filter(|id| !is_leaders_service(id))
                .map(|id| self.begin_service(id, tokens)),
            Record::Check(id) => {
                self.cancel_deferral(id);
                self.removed_checks.remove(id);
                self.pending_checks.take(id).filter(|id| !is_leaders_check(id)).map(|id| self.begin_check(id, tokens))
            }
        }
    }

    /// A service is written together with its pending checks, so that it never appears without them, which would mean healthy.
    fn begin_service(&mut self, id: GoStr, tokens: &SyncTokens) -> Write {
        let Some(local) = self.services.get(&id) else {
            return Write::Deregister(DeregisterRequest { service_id: id, ..self.deregistration(tokens) });
        };
        let token = tokens.for_registration(&local.token, local.source);
        let checks =
            self.pending_checks.iter().filter(|id| !is_leaders_check(id)).filter_map(|id| self.checks.get(id)).filter(
                |check| {
                    check.check.service_id == id
                        && tokens.for_registration(&check.entry.token, check.entry.source) == token
                },
            );
        let checks: Vec<_> = checks.map(|local| HealthCheck::clone(&local.check)).collect();
        let request = RegisterRequest { service: Some(NodeService::clone(&local.service)), ..self.registration(token) };
        for check in &checks {
            self.pending_checks.remove(&check.check_id);
            self.cancel_deferral(&check.check_id);
        }
        Write::Register(Box::new(RegisterRequest { checks: Some(checks), ..request }))
    }

    fn begin_check(&self, id: GoStr, tokens: &SyncTokens) -> Write {
        let Some(local) = self.checks.get(&id) else {
            return Write::Deregister(DeregisterRequest { check_id: id, ..self.deregistration(tokens) });
        };
        let service = self.service(&local.check.service_id).filter(|service| !is_leaders_service(&service.id));
        Write::Register(Box::new(RegisterRequest {
            service: service.map(|service| NodeService::clone(service)),
            checks: Some(vec![HealthCheck::clone(&local.check)]),
            ..self.registration(tokens.for_registration(&local.entry.token, local.entry.source))
        }))
    }

    /// The node's fields create the node if it is missing. They do not update it, which a service's token may not do.
    fn registration(&self, token: &Token) -> RegisterRequest {
        let node = self.node.clone();
        RegisterRequest {
            datacenter: node.datacenter,
            id: node.id,
            node: node.node,
            address: node.address,
            tagged_addresses: node.tagged_addresses,
            node_meta: node.meta,
            locality: node.locality,
            skip_node_update: true,
            write_request: WriteRequest { token: token.clone() },
            ..RegisterRequest::default()
        }
    }

    fn deregistration(&self, tokens: &SyncTokens) -> DeregisterRequest {
        DeregisterRequest {
            datacenter: self.node.datacenter.clone(),
            node: self.node.node.clone(),
            write_request: WriteRequest { token: tokens.agent.clone() },
            ..DeregisterRequest::default()
        }
    }

    /// Records the outcome of the write that [`Self::begin`] returned for a record.
    pub(crate) fn finish(&mut self, record: &Record, write: &Write, outcome: Outcome) {
        if outcome == Outcome::Failed {
            match record {
                Record::Node => self.is_node_pending = true,
                Record::Service(id) => drop(self.pending_services.insert(id.clone())),
                Record::Check(id) => drop(self.pending_checks.insert(id.clone())),
            }
        }
        match (write, outcome) {
            (Write::Register(request), Outcome::Failed) => {
                for check in request.checks.iter().flatten() {
                    self.pending_checks.insert(check.check_id.clone());
                    self.removed_checks.remove(&check.check_id);
                }
            }
            (Write::Deregister(request), Outcome::Applied) => {
                self.forget_checks_of(&request.service_id);
                self.restore_collateral(request);
            }
            (Write::Deregister(request), Outcome::Failed) => self.restore_collateral(request),
            _ => {}
        }
    }

    /// Cancels the deletions of the checks that the catalog has deleted together with their service.
    fn forget_checks_of(&mut self, service_id: &GoStr) {
        self.removed_checks.retain(|id, owner| {
            let is_deleted = !service_id.is_empty() && owner == service_id;
            if is_deleted {
                self.pending_checks.remove(id);
            }
            !is_deleted
        });
    }

    /// Schedules the local records that a deregistration has removed from the catalog as well: those that were registered again in the
    /// meantime, and those whose IDs differ only in letter case.
    fn restore_collateral(&mut self, request: &DeregisterRequest) {
        let DeregisterRequest { service_id, check_id, .. } = request;
        let is_deregistered = |id: &GoStr| !service_id.is_empty() && same(id, service_id);
        self.pending_services.extend(self.services.keys().filter(|id| is_deregistered(id)).cloned());
        let checks =
            self.checks.iter().filter(|(id, local)| same(id, check_id) || is_deregistered(&local.check.service_id));
        self.pending_checks.extend(checks.map(|(id, _)| id.clone()));
    }
}

/// True for the ID of the service that the leader registers for each server. Anti-entropy neither writes nor deletes it.
pub(crate) fn is_leaders_service(id: &[u8]) -> bool {
    same(id, CONSUL_SERVICE.as_bytes())
}

/// True for the ID of the check that the leader keeps for each member. Anti-entropy neither writes nor deletes it.
pub(crate) fn is_leaders_check(id: &[u8]) -> bool {
    same(id, SERF_CHECK_ID.as_bytes())
}
