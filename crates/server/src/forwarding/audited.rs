//! Writes on the server port in the audit log. Every server that a write passes logs it, also one that only forwards it.
use std::sync::Arc;

use proconsul_audit::{Auditor, Request, bounded_text};
use proconsul_budget::{LARGE_REQUEST_BYTES, Reservation, run_on_pool};
use proconsul_msgpack::{decoding_request, from_slice};
use proconsul_netrpc::{Call, HandlerFuture, lending};
use proconsul_structs::{
    Method, Token,
    catalog::RegisterRequest,
    kvs::KvsRequest,
    methods::{catalog, config_entry, kvs, txn},
};
use proconsul_trace::error_type;
use proconsul_types::WireText;

use super::{Forward, addressed::Addressed};

/// Records of one request that an event names.
const TARGETS_MAX: usize = 64;

impl Forward {
    /// Handles or forwards a write between its two audit events.
    #[inline(never)]
    pub(super) fn call_audited(&self, auditor: &Arc<Auditor>, call: Call<'_>) -> HandlerFuture {
        let info = call.info;
        let is_large = call.body.len() >= LARGE_REQUEST_BYTES;
        let reservation = match is_large.then(|| Reservation::new(call.body.len())) {
            Some(None) => return HandlerFuture::ready(Err(WireText::RATE_LIMITED.into())),
            reservation => reservation,
        };
        let mut request = Request::rpc("net/rpc", info.method.name, call.forwarder().unwrap_or(info.peer));
        // A server's own calls have no port.
        if call.forwarder().is_some() && info.peer.port() != 0 {
            request.forwarded_for = info.peer.to_string();
        }
        let auditor = Arc::clone(auditor);
        let forward = self.clone();
        let body = call.body_to_keep();
        HandlerFuture::pending(async move {
            let read = {
                let body = body.clone();
                move || describe(Call { info, body: &body })
            };
            let token;
            (token, request.targets) = if is_large { run_on_pool(read).await } else { read() };
            let operation = auditor.start(token, request).await;
            drop(reservation);
            let answer = lending(&body, || forward.call_within_budget(Call { info, body: &body }));
            drop(body);
            let answer = answer.await;
            operation.complete(answer.as_ref().map_or_else(|fault| audit_status(&fault.text), |_| "OK")).await;
            answer
        })
    }
}

/// Returns the status of an event for the text of an error.
pub(crate) fn audit_status(error: &[u8]) -> &'static str {
    Some(error_type(error)).filter(|class| *class != "_OTHER").unwrap_or("error")
}

/// Returns the token of a write, and the keys, instances or config entries that it names.
fn describe(call: Call<'_>) -> (Token, Vec<String>) {
    let mut targets = decoding_request(|| targets(call)).unwrap_or_default();
    if targets.len() > TARGETS_MAX {
        let more = targets.drain(TARGETS_MAX..).count();
        targets.push(format!("and {more} more"));
    }
    (Addressed::of(call).token, targets)
}

fn targets(Call { info, body }: Call<'_>) -> Result<Vec<String>, proconsul_msgpack::DecodeError> {
    let target = |verb: &dyn std::fmt::Display, names: &[&[u8]]| {
        let names: Vec<_> = names.iter().copied().filter(|name| !name.is_empty()).collect();
        bounded_text(&[verb.to_string().as_bytes(), b" ", &names.join(&b'/')].concat())
    };
    Ok(match info.method_index {
        kvs::Apply::INDEX => {
            let request: KvsRequest = from_slice(body)?;
            vec![target(&request.op, &[&request.dir_ent.key])]
        }
        txn::Apply::INDEX => {
            let request: <txn::Apply as Method>::Request = from_slice(body)?;
            let operations = request.ops.iter().flatten().filter_map(|operation| operation.kv.as_ref());
            operations.map(|operation| target(&operation.verb, &[&operation.dir_ent.key])).collect()
        }
        catalog::Register::INDEX => {
            let request: RegisterRequest = from_slice(body)?;
            let service = request.service.as_ref().map(|it| if it.id.is_empty() { &it.service } else { &it.id });
            vec![target(&"register", &[&request.node, service.map_or(b"", |id| id)])]
        }
        catalog::Deregister::INDEX => {
            let request: <catalog::Deregister as Method>::Request = from_slice(body)?;
            vec![target(&"deregister", &[&request.node, &request.service_id, &request.check_id])]
        }
        index @ (config_entry::Apply::INDEX | config_entry::Delete::INDEX) => {
            let request: <config_entry::Apply as Method>::Request = from_slice(body)?;
            let verb = if index == config_entry::Apply::INDEX { "write" } else { "delete" };
            vec![target(
                &verb,
                &[request.entry.kind().to_string().as_bytes(), request.entry.name().to_string().as_bytes()],
            )]
        }
        _ => Vec::new(),
    })
}
