//! Serf's internal queries: name conflict resolution and key operations.
use std::time::Instant;

use super::{
    Serf,
    keys::KeyOperation,
    members::Member,
    messages::{KeyRequest, KeyResponse, SerfKind, WireMember},
    queries::{ANSWER_OVERHEAD_BYTES, INTERNAL, Query},
    state::encode,
};
use crate::message::{address_bytes, decode};

impl Serf {
    pub(super) fn answer_internal(&mut self, query: &Query, now: Instant) {
        let name = query.name.strip_prefix(INTERNAL).unwrap_or_default();
        let answer = if name == "conflict" {
            let asked = String::from_utf8_lossy(&query.payload);
            // A member does not vote in a conflict about its own name.
            (*asked != *self.list.identity().name).then(|| self.who_has(&asked))
        } else {
            KeyOperation::of(name).map(|operation| self.operate_keys(operation, query))
        };
        if let Some(answer) = answer.filter(|_| now <= query.deadline) {
            self.list.delegate.send_answer(query, 0, &answer);
        }
    }

    fn who_has(&self, name: &str) -> Vec<u8> {
        encode(SerfKind::ConflictResponse, &self.member(name).map(|member| wire_member(&member)))
    }

    fn operate_keys(&mut self, operation: KeyOperation, query: &Query) -> Vec<u8> {
        let result = self.change_own_keys(operation, query);
        let mut response =
            KeyResponse { result: result.is_ok(), message: result.err().unwrap_or_default(), ..Default::default() };
        if operation == KeyOperation::List && response.result {
            response.keys = self.installed_keys();
            response.primary_key = response.keys.first().cloned().unwrap_or_default();
        }
        // Drop keys from the end of the list until the response fits its size limit.
        let (all, config) = (response.keys.len(), &self.list.delegate.config);
        let bytes_max = config.query_bytes_max.saturating_sub(ANSWER_OVERHEAD_BYTES + config.name.len());
        loop {
            let encoded = encode(SerfKind::KeyResponse, &response);
            if encoded.len() <= bytes_max || response.keys.pop().is_none() {
                return encoded;
            }
            response.message =
                format!("truncated key list response, showing first {} of {all} keys", response.keys.len());
        }
    }

    /// Changes the keys of this member.
    fn change_own_keys(&mut self, operation: KeyOperation, query: &Query) -> Result<(), String> {
        let body = query.payload.split_first().filter(|(kind, _)| **kind == SerfKind::KeyRequest as u8);
        let request = body.and_then(|(_, body)| decode::<KeyRequest>(body).ok());
        let KeyRequest { key } = request.ok_or("the request cannot be read")?;
        if self.list.config().keyring.is_empty() {
            return Err(match operation {
                KeyOperation::List => "Keyring is empty (encryption not enabled)",
                _ => "No keyring to modify (encryption not enabled)",
            }
            .into());
        }
        let is_ordered = matches!(operation, KeyOperation::Install | KeyOperation::Remove);
        if is_ordered && self.list.delegate.key_changes.has_newer(&key, query.id.time) {
            return Err(
                "A newer change of this key has been applied: repeat the operation if it is still wanted".into()
            );
        }
        let mut keyring = self.list.config().keyring.clone();
        match operation {
            KeyOperation::List => return Ok(()),
            KeyOperation::Install => keyring.install(&key),
            KeyOperation::Use => keyring.make_primary(&key),
            KeyOperation::Remove => keyring.remove(&key),
        }
        .map_err(|error| error.to_string())?;
        // Save before using the new keyring, because a key that other members rely on must survive a restart.
        let store = self.list.delegate.config.key_store.as_ref();
        let saved = store.map_or(Ok(()), |store| store.save(&keyring));
        if saved.is_ok() || store.is_some_and(|store| store.retries()) {
            *self.list.keyring_mut() = keyring;
            if is_ordered {
                self.list.delegate.key_changes.record(&key, query.id.time);
            }
        }
        saved
    }
}

fn wire_member(member: &Member) -> WireMember {
    let versions = member.versions;
    WireMember {
        name: member.name.to_string(),
        addr: address_bytes(member.address),
        port: member.port,
        tags: (*member.tags).clone(),
        status: member.status as i64,
        protocol_min: versions.min,
        protocol_max: versions.max,
        protocol_cur: versions.current,
        delegate_min: versions.delegate_min,
        delegate_max: versions.delegate_max,
        delegate_cur: versions.delegate_current,
    }
}
