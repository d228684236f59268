//! The resolution of a call's token to its [`Rights`].
use futures_util::future::BoxFuture;
use proconsul_msgpack::GoStr;
use proconsul_netrpc::Fault;
use proconsul_state::{Tables, WatchSet};
use proconsul_structs::Token;
use proconsul_types::{MethodRow, Rejected, WireText};

use crate::{
    Access, Authorizer, Failure, Rights,
    acl::{Callers, OpenUse, ResolvedCall, Ticket},
};

/// Resolver of tokens to permissions.
pub trait Authorizers: Send + Sync {
    /// Resolves a token.
    ///
    /// # Errors
    /// There is no such token.
    fn of(&self, token: Option<&Token>) -> Result<Rights, Fault>;

    /// Like [`of`](Self::of), with `None` for a token that only another server can know: [`fetch`](Self::fetch) resolves it. The default
    /// takes `WireText::ACL_UNRESOLVED` from `of` for that.
    ///
    /// # Errors
    /// There is no such token.
    fn resolve_locally(&self, token: Option<&Token>) -> Result<Option<Rights>, Fault> {
        match self.of(token) {
            Err(fault) if fault.text == WireText::ACL_UNRESOLVED.as_str() => Ok(None),
            resolved => resolved.map(Some),
        }
    }

    /// Like [`fetch`](Self::fetch), with [`Failure::NOT_LEADER`] if the leader can resolve the token and this server cannot.
    fn fetch_or_forward<'a>(&'a self, token: Option<&'a Token>) -> BoxFuture<'a, Result<Rights, Failure>> {
        Box::pin(async move { self.fetch(token).await.map_err(Failure::from_text) })
    }

    /// Asks other servers for a token that [`resolve_locally`](Self::resolve_locally) could not resolve.
    ///
    /// # Errors
    /// There is no such token.
    fn fetch<'a>(&'a self, token: Option<&'a Token>) -> BoxFuture<'a, Result<Rights, Fault>> {
        Box::pin(std::future::ready(self.of(token)))
    }

    /// Resolves the token of a call that waits, in one snapshot, and adds the records that its permissions depend on to `watches`.
    ///
    /// # Errors
    /// There is no such token any more.
    fn watching(&self, token: Option<&Token>, _at: &Tables, _watches: &mut WatchSet) -> Result<Rights, Fault> {
        self.of(token)
    }

    /// Like [`resolve_locally`](Self::resolve_locally), for a result that goes to [`account_for`](Self::account_for).
    fn resolve_for_admission(&self, token: Option<&Token>) -> Result<Option<Rights>, Fault> {
        self.resolve_locally(token)
    }

    /// Gives the record of a call to the audit log, the usage and the limits. Returns the call's ticket if it is counted for a token.
    ///
    /// # Errors
    /// The caller has exceeded a rate that is enforced.
    fn account_for(&self, _call: &ResolvedCall<'_>) -> Result<Option<Ticket<'_>>, Rejected> {
        Ok(None)
    }

    /// Prepares the token of a call that is forwarded to another datacenter. A local token's secret must not leave its datacenter, so
    /// it is replaced by the anonymous token. It counts as in use here until the result is dropped.
    ///
    /// # Errors
    /// Only the leader can know whether the token is local, and it does not respond. The token must not be forwarded then.
    fn prepare_for_other_datacenter<'a>(
        &'a self,
        _token: &'a mut Token,
    ) -> BoxFuture<'a, Result<Option<OpenUse>, Fault>> {
        Box::pin(async { Ok(None) })
    }

    /// Takes the text of a forwarded call's error. A call that its token's limit has refused goes back to `limits.request_limits`.
    fn note_forwarded_error(&self, _method: &MethodRow, _text: &[u8]) {}

    /// Returns the usage and the limits of tokens, if calls are counted or limited.
    fn callers(&self) -> Option<&Callers> {
        None
    }

    /// True if each call must ask for its accesses, so that no answer is cached: `acl.dry_run`.
    fn reports_accesses(&self) -> bool {
        false
    }

    /// True if a list of keys needs [`Access::KeyList`]: `acl.enable_key_list_policy`.
    fn demands_key_list(&self) -> bool {
        false
    }
}

/// Authorizer that allows everything: ACLs are off.
#[derive(Clone, Copy, Debug, Default)]
pub struct AllowAll;

impl Authorizer for AllowAll {
    fn allows(&self, _: Access<'_>) -> bool {
        true
    }

    fn allows_all(&self) -> bool {
        true
    }

    fn accessor(&self) -> Option<GoStr> {
        None
    }
}

impl Authorizers for AllowAll {
    fn of(&self, _: Option<&Token>) -> Result<Rights, Fault> {
        Ok(Rights::default())
    }
}
