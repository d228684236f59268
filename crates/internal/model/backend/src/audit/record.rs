//! The record of a call: its token, the parameters that counted, the records that it changes, and its outcome.
//!
//! Each fact comes from the code that acts on it. Nothing here decodes a request, so no request can look different to the audit log and to
//! its handler.
use std::{any::Any, fmt, sync::Arc};

use parking_lot::Mutex;
use proconsul_structs::{Method, Token, methods::internal::KeyringOperation};

use crate::audit::{
    Auditor, Auth, Ids, Request, Targets,
    facts::{Facts, Param, Stage, is_success},
    methods::{self, ReplyForm},
    secrets::Text,
};

/// The record of one call. Clones share it. If the last clone is dropped before [`complete`](Self::complete), the second event has the status
/// `cancelled`; work that outlives its client keeps a clone, so that this event still has the outcome.
#[derive(Clone)]
pub struct CallRecord(Arc<Shared>);

struct Shared {
    auditor: Auditor,
    facts: Mutex<Facts>,
}

/// The listener's part.
impl CallRecord {
    /// Creates the record of a call whose token is not known yet. No event is written.
    pub fn new(auditor: &Auditor, request: Request) -> Self {
        Self(Arc::new(Shared { auditor: auditor.clone(), facts: Mutex::new(Facts::new(request)) }))
    }

    /// Says what the IDs in the path are, and lists the parameters of the URL, each with its position.
    pub fn set_url(&self, path_ids: Ids, params: impl Iterator<Item = (usize, String, String, Ids)>) {
        let param = |(position, name, text, ids)| (position, Param { name, value: Text { text, ids }, is_read: false });
        let mut facts = self.0.facts.lock();
        facts.path_ids = path_ids;
        facts.params = params.map(param).collect();
    }

    /// Names a caller that is authorized without an ACL token.
    pub fn set_caller(&self, description: &str) {
        self.0.facts.lock().auth = Some(Auth::without_record("", description));
    }

    /// Returns true until the first event is written.
    pub fn is_new(&self) -> bool {
        self.0.facts.lock().stage == Stage::New
    }

    /// Looks up the token, and writes the first event. Run the handler afterwards, because it may delete its own token.
    pub async fn start(&self) {
        self.identify_if(|facts| facts.stage == Stage::New && facts.auth.is_none()).await;
        self.0.facts.lock().start(&self.0.auditor);
    }

    /// Writes the second event. A token that has no name yet gets one more lookup, so that a slow server, or a token that was created during
    /// the call, does not hide who has made a request that another node then served.
    pub async fn complete(&self, status: &str) {
        let is_nameless = |auth: &Auth| auth.accessor_id.is_empty() && is_success(status);
        self.0.facts.lock().status = Some(status.to_owned());
        self.identify_if(|facts| facts.stage != Stage::Closed && facts.auth.as_ref().is_none_or(is_nameless)).await;
        self.0.facts.lock().complete(&self.0.auditor);
    }

    async fn identify_if(&self, is_needed: impl FnOnce(&Facts) -> bool) {
        let token = Some(self.0.facts.lock()).filter(|facts| is_needed(facts)).and_then(|facts| facts.token.clone());
        if let Some(token) = token
            && let Some(auth) = self.0.auditor.identify(token).await
        {
            self.0.facts.lock().set_auth(auth);
        }
    }
}

/// The part of admission and of the handler.
impl CallRecord {
    /// Notes the token that the call is made with.
    pub fn note_token(&self, token: &Token) {
        let mut facts = self.0.facts.lock();
        if facts.token.as_ref() != Some(token) {
            facts.token = Some(token.clone());
            facts.auth = None;
        }
    }

    /// Notes that `token` was resolved to the permissions of `accessor`. Other tokens that a call resolves on its way do not count.
    pub fn note_resolved(&self, token: &Token, accessor: &str, describe: impl FnOnce() -> Auth) {
        let mut facts = self.0.facts.lock();
        if facts.token.as_ref() == Some(token) && facts.auth.as_ref().is_none_or(|auth| auth.accessor_id != accessor) {
            facts.set_auth(describe());
        }
    }

    /// Notes that the handler has read the parameter at this position of the URL.
    pub fn note_param(&self, position: usize) {
        if let Some(param) = self.0.facts.lock().params.get_mut(&position) {
            param.is_read = true;
        }
    }

    /// Notes the decoded request of a method that [may change](crate::audit::may_change) something. Only the first request counts: a later one is
    /// another attempt, or a call that the handler makes.
    pub fn note_request(&self, method_index: u16, request: &dyn Any, datacenter: &[u8], token: Option<&Token>) {
        let mut facts = self.0.facts.lock();
        if facts.reply_form.is_some() {
            return;
        }
        if method_index == KeyringOperation::INDEX && !methods::is_keyring_change(request) {
            // Only the request tells this read from a write, and reads on the server port have no events.
            if facts.stage == Stage::New {
                facts.stage = Stage::Closed;
            }
            return;
        }
        facts.token.get_or_insert_with(|| token.cloned().unwrap_or_default());
        facts.request.datacenter = String::from_utf8_lossy(datacenter).into_owned();
        facts.reply_form = Some(methods::describe(method_index, request, &mut facts.requested));
    }

    /// Notes a record that the current call asks to change, where that is no net/rpc request.
    pub fn note_target(verb: &str, name: &[u8]) {
        if let Some(record) = Self::current() {
            let mut target = Targets::default();
            target.add(verb, name);
            record.0.facts.lock().requested.append(target);
        }
    }

    /// Notes the records of a change that is authorized and about to be made. They take the place of the request's targets.
    pub fn note_change(&self, targets: Targets) {
        self.0.facts.lock().changed.append(targets);
    }

    /// Notes records that a change has taken with it.
    pub fn note_affected(&self, records: Targets) {
        self.0.facts.lock().request.affected.extend(records.0.into_iter().map(|record| record.text));
    }

    /// Notes whether a change has taken effect.
    pub fn note_applied(&self, is_applied: bool) {
        *self.0.facts.lock().is_applied.get_or_insert(false) |= is_applied;
    }

    /// Notes a failure that the caller gets within a successful response.
    pub fn note_failure(&self, outcome: &'static str) {
        self.0.facts.lock().failure = Some(outcome);
    }

    /// Returns true if only the reply has the outcome of the call, or the ID of its new record.
    pub fn needs_reply(&self) -> bool {
        self.0.facts.lock().reply_form.is_some_and(|form| form != ReplyForm::Plain)
    }

    /// Notes the encoded reply to the [request](Self::note_request), whichever server has made it.
    pub fn note_reply(&self, reply: &[u8]) {
        let facts = &mut *self.0.facts.lock();
        // Later replies belong to other calls of the same handler.
        if let Some(form) = &mut facts.reply_form {
            let failure = std::mem::replace(form, ReplyForm::Plain).read(reply, &mut facts.requested);
            facts.failure = facts.failure.or(failure);
        }
    }
}

impl Drop for Shared {
    fn drop(&mut self) {
        self.facts.get_mut().complete(&self.auditor);
    }
}

impl fmt::Debug for CallRecord {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CallRecord").finish_non_exhaustive()
    }
}
