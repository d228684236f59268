//! Validates and authorizes a snapshot request, and builds the error responses. Their texts are Consul's: see
//! `agent/consul/snapshot_endpoint.go`, and the golden groups `routing` and `acl`.
use std::net::SocketAddr;

use proconsul_msgpack::GoStr;
use proconsul_services::{
    Access, Context,
    acl::{ResolvedCall, Ticket},
};
use proconsul_structs::{
    Method,
    methods::operator::{RaftGetConfiguration, RaftRemovePeerByID},
    snapshot::{SnapshotOp, SnapshotRequest, SnapshotResponse},
};
use proconsul_types::{
    MethodRow,
    Operation::{Read, Write},
    WireText,
    internal::{GoQuotedChar, token_limit},
};

/// The rows by which a save counts as a read of its token, and a restore as a write.
static SAVE: MethodRow = MethodRow { name: "Snapshot.Save", operation: Read, ..*RaftGetConfiguration::ROW };
static RESTORE: MethodRow = MethodRow { name: "Snapshot.Restore", operation: Write, ..*RaftRemovePeerByID::ROW };

/// Operation of a permitted request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Operation {
    Save,
    Restore,
}

/// Checks the datacenter, the token's rate and its permissions, and returns the operation, or the error text for the client. An empty
/// datacenter is an error.
pub(super) async fn check(request: &SnapshotRequest, peer: SocketAddr, context: &Context) -> Result<Operation, GoStr> {
    if request.datacenter != context.datacenter {
        return Err(text(WireText::NO_PATH_TO_DATACENTER));
    }
    let rights = context.rights(Some(&request.token)).await;
    let method = if request.op == SnapshotOp::RESTORE { &RESTORE } else { &SAVE };
    let call = ResolvedCall { method, peer, token: Some(&request.token), rights: rights.as_ref() };
    let counted = context.authorizers.account_for(&call).map(|ticket| ticket.map(Ticket::keep).unwrap_or_default());
    let token_use = match counted {
        Ok(token_use) => token_use,
        Err(rejected) => {
            if let Some(callers) = context.authorizers.callers() {
                callers.hold_refusal(peer).await;
            }
            return Err(text(token_limit::error(rejected)));
        }
    };
    let permitted = rights.and_then(|rights| rights.demand(Access::Snapshot));
    permitted.map_err(|fault| GoStr::from(fault.to_string())).inspect_err(|error| token_use.count_error(error))?;
    match request.op {
        SnapshotOp::SAVE => Ok(Operation::Save),
        SnapshotOp::RESTORE if request.allow_stale => Err("stale not allowed for restore".into()),
        SnapshotOp::RESTORE => Ok(Operation::Restore),
        SnapshotOp(other) => Err(format!("unrecognized snapshot op {}", GoRune(other)).into()),
    }
}

/// Answer with only an error text.
pub(super) fn refusal(text: GoStr) -> SnapshotResponse {
    SnapshotResponse { error: text, ..SnapshotResponse::default() }
}

/// A text of the protocol, for an answer.
pub(super) fn text(text: WireText) -> GoStr {
    GoStr::from(String::from(text))
}

/// Displays a number as Go's `%q` does: as the quoted character with that code point.
pub(super) struct GoRune(pub(super) i64);

impl std::fmt::Display for GoRune {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let c = u32::try_from(self.0).ok().and_then(char::from_u32).unwrap_or(char::REPLACEMENT_CHARACTER);
        GoQuotedChar(c).fmt(f)
    }
}
