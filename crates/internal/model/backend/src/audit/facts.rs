//! The facts that a call's record collects, and their conversion to audit events.
use std::collections::{BTreeMap, btree_map::Entry};

use proconsul_structs::Token;

use crate::audit::{
    Auditor, Auth, Ids, Request, TEXT_CHARS_MAX, Targets,
    event::{self, Response},
    methods::{NOT_APPLIED, ReplyForm},
    secrets::{Secrets, Text},
};

/// Parameters of a URL that an event has beside those that the handler has read.
const UNREAD_PARAMS_MAX: usize = 32;

/// The events that a call has had.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Stage {
    #[default]
    New,
    Started,
    Closed,
}

pub(crate) struct Param {
    pub(crate) name: String,
    pub(crate) value: Text,
    pub(crate) is_read: bool,
}

/// All that is known of a call. Its texts are whole, and may have secrets.
#[derive(Default)]
pub(crate) struct Facts {
    pub(crate) stage: Stage,
    pub(crate) request: Request,
    pub(crate) path_ids: Ids,
    /// The parameters of the URL, by their position.
    pub(crate) params: BTreeMap<usize, Param>,
    pub(crate) token: Option<Token>,
    /// `None`: the token is not resolved.
    pub(crate) auth: Option<Auth>,
    /// Records that the request names.
    pub(crate) requested: Targets,
    /// Records in the changes that this node has made for the call.
    pub(crate) changed: Targets,
    /// Whether any of these changes has taken effect; `None`: none has a result.
    pub(crate) is_applied: Option<bool>,
    /// `None`: no net/rpc request is noted.
    pub(crate) reply_form: Option<ReplyForm>,
    /// A failure that is reported within a reply.
    pub(crate) failure: Option<&'static str>,
    /// `None`: the call has no response.
    pub(crate) status: Option<String>,
    secrets: Secrets,
}

/// Returns true for the status of an RPC or an HTTP request that has succeeded.
pub(crate) fn is_success(status: &str) -> bool {
    status == "OK" || status.starts_with('2')
}

impl Facts {
    pub(crate) fn new(request: Request) -> Self {
        Self { request, ..Self::default() }
    }

    pub(crate) fn set_auth(&mut self, auth: Auth) {
        if let Some(token) = &self.token {
            self.secrets.add_own(token, &auth.accessor_id);
        }
        self.auth = Some(auth);
    }

    /// Writes the first event, unless the call has one.
    pub(crate) fn start(&mut self, auditor: &Auditor) {
        if self.stage == Stage::New {
            self.stage = Stage::Started;
            self.write(auditor, None, false);
        }
    }

    /// Writes the events that the call still lacks.
    pub(crate) fn complete(&mut self, auditor: &Auditor) {
        self.start(auditor);
        if std::mem::replace(&mut self.stage, Stage::Closed) == Stage::Closed {
            return;
        }
        let sent = self.status.take();
        let status = sent.as_deref().unwrap_or("cancelled");
        let response = match (self.failure, self.is_applied) {
            (Some(failure), _) if self.request.is_rpc => Response { status: failure, outcome: None },
            (None, Some(true)) if !is_success(status) => Response { status, outcome: Some("applied") },
            (None, Some(false)) if sent.is_none() => Response { status, outcome: Some(NOT_APPLIED) },
            (outcome, _) => Response { status, outcome },
        };
        let has_reached_a_change = self.is_applied.is_some() || !self.changed.0.is_empty();
        // `OPTIONS` succeeds without a handler.
        let has_succeeded = is_success(status) && self.failure.is_none() && self.request.operation != "OPTIONS";
        self.write(auditor, Some(response), has_succeeded || has_reached_a_change);
    }

    /// `is_accepted`: the call has succeeded, or has got as far as a change. Only then are its texts whole and its IDs shown.
    fn write(&mut self, auditor: &Auditor, response: Option<Response<'_>>, is_accepted: bool) {
        let mut auth = self.auth.clone().unwrap_or_else(Auth::unresolved);
        let nameless_token = self.token.as_ref().filter(|_| auth.accessor_id.is_empty());
        let mut show = |text: &str, ids| {
            let text = auditor.free_form.hide(text.as_bytes());
            let text = String::from_utf8_lossy(&text);
            let shown = self.secrets.hide(&text, ids, is_accepted, nameless_token, &*auditor.secrecy);
            if is_accepted { shown } else { shortened(shown) }
        };
        auth.description = show(&auth.description, Ids::Plain);
        let given = &self.request;
        let mut request = Request {
            operation: show(&given.operation, Ids::Plain),
            endpoint: show(&given.endpoint, self.path_ids),
            remote_addr: given.remote_addr.clone(),
            user_agent: show(&given.user_agent, Ids::Plain),
            host: show(&given.host, Ids::Plain),
            query_params: BTreeMap::new(),
            ignored_params: Vec::new(),
            listener: given.listener,
            forwarded_for: given.forwarded_for.clone(),
            datacenter: show(&given.datacenter, Ids::Plain),
            targets: given.targets.iter().map(|target| show(target, Ids::Plain)).collect(),
            affected: given.affected.iter().map(|record| show(record, Ids::Plain)).collect(),
            is_rpc: given.is_rpc,
        };
        let targets = if self.changed.0.is_empty() { &self.requested } else { &self.changed };
        request.targets.extend(targets.0.iter().map(|target| show(&target.text, target.ids)));
        for (name, value) in &given.query_params {
            request.query_params.insert(show(name, Ids::Plain), show(value, Ids::Plain));
        }

        // The values that the handler has read come first, so that no other value takes their place.
        let read = self.params.values().filter(|param| param.is_read);
        let unread = self.params.values().filter(|param| !param.is_read).take(UNREAD_PARAMS_MAX);
        for Param { name, value, is_read } in read.chain(unread) {
            match request.query_params.entry(show(name, Ids::Plain)) {
                Entry::Vacant(slot) => {
                    if is_accepted && !is_read {
                        request.ignored_params.push(slot.key().clone());
                    }
                    slot.insert(show(&value.text, value.ids));
                }
                Entry::Occupied(mut values) if *is_read => {
                    values.get_mut().extend([",", &show(&value.text, value.ids)])
                }
                Entry::Occupied(_) => {}
            }
        }
        auditor.write(event::stage(&auth, &request, response));
    }
}

/// Cuts a text at [`TEXT_CHARS_MAX`] characters, and says how much is missing.
fn shortened(text: String) -> String {
    match text.char_indices().nth(TEXT_CHARS_MAX) {
        Some((end, _)) => format!("{}<{} more bytes>", &text[..end], text.len() - end),
        None => text,
    }
}
