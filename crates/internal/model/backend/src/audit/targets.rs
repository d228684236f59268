//! Names the records that a call changes. These requests are also the payloads of log entries, so a server that forwards a call reports
//! the same names as the leader that appends it.
use std::fmt::Display;

use proconsul_structs::{
    catalog::{DeregisterRequest, RegisterRequest},
    config_entry::ConfigEntry,
    federation::FederationStateRequest,
    intention::IntentionRequest,
    kvs::KvOp,
    prepared_query::PreparedQueryRequest,
    service::NodeService,
    session::SessionRequest,
    txn::{RecordOp, TxnOp, TxnRequest},
};

use crate::audit::{
    Ids,
    secrets::{Text, id_or_hidden},
};

/// Records in the order of their changes, each after a verb: `delete-tree app/`, `set-token ID`. No text of a request is used twice, so the
/// list grows only with the size of the request.
#[derive(Default)]
pub struct Targets(pub(crate) Vec<Text>);

impl Targets {
    /// Adds a record by its name. A byte that is not UTF-8 becomes `\xff`, so that different keys stay different.
    pub fn add(&mut self, verb: impl Display, name: &[u8]) {
        self.push(&verb, name, Ids::Plain);
    }

    /// Adds a record by an ID that the handler looks up.
    pub(crate) fn add_id(&mut self, verb: impl Display, id: &[u8]) {
        self.add_checked(verb, id_or_hidden(id));
    }

    pub(crate) fn add_checked(&mut self, verb: impl Display, name: &[u8]) {
        self.push(&verb, name, Ids::Checked);
    }

    pub(crate) fn add_session_id(&mut self, verb: impl Display, id: &[u8]) {
        self.push(&format_args!("{verb}-session"), id_or_hidden(id), Ids::Unchecked);
    }

    /// Adds the node or instance of a registration, and then its checks.
    pub fn add_registration(&mut self, request: &RegisterRequest) {
        self.add("register", &on_node(&request.peer_name, &request.node, request.service.as_ref().map_or(b"", id_of)));
        for check in request.check.iter().chain(request.checks.iter().flatten()) {
            let id = if check.check_id.is_empty() { &check.name } else { &check.check_id };
            self.add("register-check", &on_node(b"", &check.node, id));
        }
    }

    /// Adds the one record that a deregistration removes: its instance, or else its check, or else its node.
    pub fn add_deregistration(&mut self, request: &DeregisterRequest) {
        let DeregisterRequest { node, service_id, check_id, peer_name, .. } = request;
        if service_id.is_empty() && !check_id.is_empty() {
            self.add("deregister-check", &on_node(peer_name, node, check_id));
        } else {
            self.add("deregister", &on_node(peer_name, node, service_id));
        }
    }

    /// Adds every step of a transaction that writes.
    pub fn add_transaction(&mut self, request: &TxnRequest) {
        request.ops.iter().flatten().for_each(|step| self.add_step(step));
    }

    /// Adds a config entry.
    pub fn add_config_entry(&mut self, is_deletion: bool, entry: &ConfigEntry) {
        let name = [entry.kind().to_string().as_bytes(), b"/", entry.name()].concat();
        self.add(if is_deletion { "delete" } else { "write" }, &name);
    }

    /// Adds a session.
    pub fn add_session(&mut self, request: &SessionRequest) {
        self.add_session_id(&request.op, &request.session.id);
    }

    /// Adds a prepared query.
    pub fn add_query(&mut self, request: &PreparedQueryRequest) {
        request.query.iter().for_each(|query| self.add_id(format_args!("{}-query", request.op), &query.id));
    }

    /// Adds the federation state of a datacenter.
    pub fn add_federation_state(&mut self, request: &FederationStateRequest) {
        let verb = format!("{}-federation-state", request.op);
        request.state.iter().for_each(|state| self.add(&verb, &state.datacenter));
    }

    /// Adds an intention, by its ID if it has one. The leader replaces a request's intention by a mutation, and refuses a caller's.
    pub fn add_intention(&mut self, request: &IntentionRequest) {
        let (id, source, destination) = match (&request.mutation, &request.intention) {
            (Some(change), _) => {
                let source = change.value.as_ref().map_or(&change.source.name, |value| &value.name);
                (&change.id, source, &change.destination.name)
            }
            (None, Some(intention)) => (&intention.id, &intention.source_name, &intention.destination_name),
            (None, None) => return,
        };
        let verb = format!("{}-intention", request.op);
        if id.is_empty() {
            self.add(verb, &[source.as_bytes(), b" => ", destination].concat());
        } else {
            self.add_id(verb, id);
        }
    }

    /// Adds the records of another change, unless it repeats the last change, as after a lost leadership.
    pub(crate) fn append(&mut self, mut more: Self) {
        if !self.0.ends_with(&more.0) {
            self.0.append(&mut more.0);
        }
    }

    /// Of several members of a step the first counts, in the order of the state store.
    fn add_step(&mut self, step: &TxnOp) {
        use KvOp::{CheckIndex, CheckNotExists, CheckSession, Get, GetOrEmpty, GetTree};
        if let Some(kv) = &step.kv {
            if !matches!(kv.verb, Get | GetOrEmpty | GetTree | CheckIndex | CheckNotExists | CheckSession) {
                self.add(&kv.verb, &kv.dir_ent.key);
            }
            return;
        }
        let (verb, kind, name) = if let Some(step) = &step.node {
            (&step.verb, "node", on_node(&step.node.peer_name, &step.node.node, b""))
        } else if let Some(step) = &step.service {
            (&step.verb, "service", on_node(&step.service.peer_name, &step.node, id_of(&step.service)))
        } else if let Some(step) = &step.check {
            (&step.verb, "check", on_node(&step.check.peer_name, &step.check.node, &step.check.check_id))
        } else {
            return step.session.iter().for_each(|step| self.add_session_id(&step.verb, &step.session.id));
        };
        if *verb != RecordOp::Get {
            self.add(format_args!("{verb}-{kind}"), &name);
        }
    }

    fn push(&mut self, verb: &dyn Display, name: &[u8], ids: Ids) {
        let mut text = format!("{verb} ");
        for chunk in name.utf8_chunks() {
            text.push_str(chunk.valid());
            text.extend(chunk.invalid().escape_ascii().map(char::from));
        }
        self.0.push(Text { text, ids });
    }
}

fn id_of(service: &NodeService) -> &[u8] {
    if service.id.is_empty() { &service.service } else { &service.id }
}

/// Returns `node/id`, or for an imported record `peer:name/node/id`.
fn on_node(peer: &[u8], node: &[u8], id: &[u8]) -> Vec<u8> {
    let peer = if peer.is_empty() { Vec::new() } else { [b"peer:", peer].concat() };
    let parts: Vec<&[u8]> = [&peer, node, id].into_iter().filter(|part| !part.is_empty()).collect();
    parts.join(&b'/')
}
