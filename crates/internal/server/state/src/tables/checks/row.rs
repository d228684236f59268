//! Health check as it is stored.

use std::cmp::Ordering;
use std::fmt;
use std::mem::take;

use proconsul_msgpack::GoStr;
use proconsul_structs::List;
use proconsul_structs::check::{HealthCheck, HealthCheckDefinition};
use proconsul_structs::raft::RaftIndex;

use crate::compact::{Internable, Interned, Packed, Packer, Tags, compare_folded};
use crate::peer::Peer;

/// Longest output that a row holds itself. Longer ones are shared, which costs about this many bytes if no other check has the same.
const OWN_OUTPUT_BYTES_MAX: usize = 128;

/// Health check as the state store holds it: the fields that usually differ between checks, and a reference to the rest.
///
/// It is immutable. A change of the check replaces it, so its address identifies its content while it lives.
pub struct StoredCheck {
    profile: Interned<Profile>,
    /// The strings of [`own_texts`], then the exposed port.
    texts: Packed,
    raft_index: RaftIndex,
}

/// Returns the strings that a row holds itself. The accessors of [`StoredCheck`] rely on the positions of the first six.
fn own_texts(check: &mut HealthCheck) -> [&mut GoStr; 12] {
    let HealthCheck { check_id, service_id, node, status, name, output, definition, .. } = check;
    let HealthCheckDefinition { http, tcp, udp, grpc, h2ping, alias_service, .. } = definition;
    [check_id, service_id, node, status, name, output, http, tcp, udp, grpc, h2ping, alias_service]
}

/// Fields that the checks of a service usually have in common.
#[derive(PartialEq)]
struct Profile {
    service_name: GoStr,
    service_tags: Tags,
    /// The output, if it is longer than [`OWN_OUTPUT_BYTES_MAX`].
    long_output: Option<GoStr>,
    /// The check without the fields that are stored elsewhere: its type, times, notes, peer, definition and unknown fields.
    template: Interned<HealthCheck>,
}

impl Internable for Profile {
    fn describe(&self, out: &mut Vec<u8>) {
        self.service_tags.describe_part(out);
        self.template.describe_part(out);
        out.extend_from_slice(&self.service_name);
        out.push(0);
        out.extend_from_slice(self.long_output.as_deref().unwrap_or_default());
    }

    fn is_same(&self, other: &Self) -> bool {
        self.template.is(&other.template) && self == other
    }
}

impl StoredCheck {
    pub(super) fn new(mut check: HealthCheck) -> Self {
        let long_output = (check.output.len() > OWN_OUTPUT_BYTES_MAX).then(|| take(&mut check.output));
        let mut texts = Packer::new();
        for text in own_texts(&mut check) {
            texts.text(&take(text));
        }
        texts.number(take(&mut check.exposed_port));
        let (service_name, service_tags) = (take(&mut check.service_name), Tags::new(check.service_tags.take()));
        let raft_index = take(&mut check.raft_index);
        let profile =
            Interned::new(Profile { service_name, service_tags, long_output, template: Interned::template(check) });
        Self { profile, texts: texts.finish(), raft_index }
    }

    /// Builds the check as responses show it.
    pub fn check(&self) -> HealthCheck {
        let Profile { service_name, service_tags, long_output, template } = &*self.profile;
        proconsul_budget::spend_on_bytes(self.texts.as_bytes().len() + service_tags.bytes() + template.bytes());
        let (mut check, mut texts) = (HealthCheck::clone(template), self.texts.read());
        for text in own_texts(&mut check) {
            *text = texts.text();
        }
        check.exposed_port = texts.number();
        if let Some(output) = long_output {
            check.output = output.clone();
        }
        check.service_name = service_name.clone();
        check.service_tags = List::clone(service_tags);
        check.raft_index = self.raft_index;
        check
    }

    /// Estimates the memory of the built check in bytes, for the limits of caches.
    pub fn built_bytes(&self) -> usize {
        let shared = self.profile.bytes() + self.profile.service_tags.bytes() + self.profile.template.bytes();
        size_of::<HealthCheck>() + self.texts.as_bytes().len() + shared
    }

    /// Its id.
    pub fn id(&self) -> &[u8] {
        self.texts.get(0)
    }

    /// Id of the instance that it checks; empty for a check of the node.
    pub fn service_id(&self) -> &[u8] {
        self.texts.get(1)
    }

    /// Name of its node, as its registration spelled it.
    pub fn node_name(&self) -> &[u8] {
        self.texts.get(2)
    }

    /// Its status.
    pub fn status(&self) -> &[u8] {
        self.texts.get(3)
    }

    /// Its name, for people.
    pub fn name(&self) -> &[u8] {
        self.texts.get(4)
    }

    /// True if a check has another status or output. Most changes are found by this, without building the stored check.
    pub(super) fn has_other_result(&self, check: &HealthCheck) -> bool {
        let output = self.profile.long_output.as_deref().unwrap_or_else(|| self.texts.get(5));
        self.status() != check.status.as_bytes() || output != check.output.as_bytes()
    }

    /// Name of its service as of the check's last change.
    pub fn service_name(&self) -> &GoStr {
        &self.profile.service_name
    }

    pub(in crate::tables) fn check_type(&self) -> &GoStr {
        &self.profile.template.check_type
    }

    /// Name of the sessions that it follows, if it is a session check.
    pub(in crate::tables) fn session_name(&self) -> &GoStr {
        &self.profile.template.definition.session_name
    }

    /// The peered cluster that it was imported from, as it was registered.
    pub fn peer_name(&self) -> &GoStr {
        &self.profile.template.peer_name
    }

    pub(in crate::tables) fn peer(&self) -> Peer<'_> {
        Peer::named(self.peer_name())
    }

    pub(super) fn raft_index(&self) -> RaftIndex {
        self.raft_index
    }

    /// Orders by folded id.
    pub(super) fn by_id(&self, other: &Self) -> Ordering {
        compare_folded(self.id(), other.id())
    }

    /// Orders by folded service id and id.
    pub(super) fn by_instance_and_id(&self, other: &Self) -> Ordering {
        compare_folded(self.service_id(), other.service_id()).then_with(|| self.by_id(other))
    }

    /// Orders by folded node and id.
    pub(super) fn by_node_and_id(&self, other: &Self) -> Ordering {
        compare_folded(self.node_name(), other.node_name()).then_with(|| self.by_id(other))
    }
}

impl PartialEq for StoredCheck {
    fn eq(&self, other: &Self) -> bool {
        (&self.texts, self.raft_index, &self.profile) == (&other.texts, other.raft_index, &other.profile)
    }
}

impl fmt::Debug for StoredCheck {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.check().fmt(f)
    }
}
