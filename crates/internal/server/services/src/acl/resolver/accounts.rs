//! Accounts for the token uses that a call's admission does not count: forwarded calls, and the tokens that agents hold.
use std::sync::Arc;

use proconsul_backend::ErrorKind;
use proconsul_budget::spend;
use proconsul_layers::RequestLimits;
use proconsul_msgpack::GoStr;
use proconsul_netrpc::Fault;
use proconsul_structs::Token;
use proconsul_types::MethodRow;

use super::{Resolver, secret_of};
use crate::{Authorizers, Failure, acl::OpenUse};

/// Tokens of one list that may prove not to exist when another server is asked. Each has cost a call.
const UNKNOWN_TOKENS_MAX: usize = 64;

impl Resolver {
    /// Sets the server's `limits.request_limits`, which get back the calls that a token's limit refuses.
    pub fn attach_request_limits(&self, limits: &Arc<RequestLimits>) {
        self.callers.iter().for_each(|callers| callers.attach_request_limits(limits));
    }

    /// Notes that a call with this token is forwarded to another datacenter. That datacenter never sees a local token, which therefore
    /// counts as open here until the result is dropped.
    pub(super) fn note_forwarded(&self, token: &Token) -> Option<OpenUse> {
        let stored = self.stored(secret_of(Some(token)), &self.store.snapshot())?;
        let token_use = self.callers.as_ref()?.touch_forwarded(&stored.accessor_id);
        if stored.local { token_use.open() } else { None }
    }

    /// Gives a forwarded call back to `limits.request_limits`, if the other server has refused it by its token's limit.
    pub fn note_forwarding_failure(&self, method: &MethodRow, failure: &Failure) {
        if let Failure::Refused(fault) = failure {
            self.note_forwarded_error(method, &fault.text);
        }
    }

    /// Returns the accessor IDs of those tokens that exist.
    ///
    /// # Errors
    /// Only another server can know one of the tokens, and it does not respond, or too many of them do not exist.
    pub async fn accessors_of(&self, tokens: &[Token]) -> Result<Vec<GoStr>, Fault> {
        let mut accessors = Vec::new();
        let mut unknown = 0;
        for token in tokens.iter().filter(|token| !token.is_anonymous()) {
            spend(1);
            let stored = self.stored(secret_of(Some(token)), &self.store.snapshot());
            match stored {
                Some(stored) => accessors.push(stored.accessor_id.clone()),
                None if unknown < UNKNOWN_TOKENS_MAX => match self.identity(Some(token)).await {
                    Ok(identity) => accessors.push(identity.token.accessor_id.as_bytes().into()),
                    Err(fault) if ErrorKind::of(&fault.text) == ErrorKind::UnknownToken => unknown += 1,
                    Err(fault) => return Err(fault),
                },
                // The state store lacks only the tokens of the last moments.
                None if self.has_tokens => {}
                None => return Err(Fault::answer(format!("over {UNKNOWN_TOKENS_MAX} of the tokens do not exist"))),
            }
        }
        accessors.sort_unstable();
        accessors.dedup();
        Ok(accessors)
    }
}
