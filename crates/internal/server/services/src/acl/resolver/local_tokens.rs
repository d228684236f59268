//! Keeps the secrets of local tokens within their datacenter.
use proconsul_netrpc::{Call, Fault, decode};
use proconsul_structs::{
    Method, Token,
    acl::{AclTokenGetRequest, AclTokenIdType},
    methods::acl::TokenRead,
};
use proconsul_types::WireText;

use super::{ASKED_BYTES_MAX, Resolver, asking::says, secret_of};
use crate::acl::{OpenUse, gate::not_found};

impl Resolver {
    /// Returns true if a token holds only in this datacenter. A follower that lacks the token asks its leader, because a client may use a
    /// new token before the follower has applied it.
    ///
    /// # Errors
    /// Only the leader can know the token, and there is none or it does not respond.
    pub async fn is_local(&self, token: &Token) -> Result<bool, Fault> {
        if !self.settings.enabled || token.is_anonymous() {
            return Ok(false);
        }
        // Leadership is read first: a server that leads has applied every token that was acknowledged before.
        let (secret, leads) = (secret_of(Some(token)), self.leads());
        if let Some(stored) = self.stored(secret, &self.store.snapshot()) {
            return Ok(stored.local);
        }
        let can_exist = secret.0.len() <= ASKED_BYTES_MAX && !secret.is(self.server_token().reveal());
        if leads || !can_exist || !self.has_local_tokens() {
            return Ok(false);
        }
        match self.read(secret, &self.datacenter).await {
            Err(fault) if says(&fault, &WireText::ACL_NOT_FOUND) => Ok(false),
            read => read.map(|token| token.local),
        }
    }

    /// Returns true where local tokens can exist: in the primary datacenter, and in one that replicates tokens.
    pub(crate) fn has_local_tokens(&self) -> bool {
        self.is_primary() || (self.has_tokens && !self.tokens.load().replication.is_anonymous())
    }

    /// Refuses a call for another datacenter that reads a local token by its secret. That datacenter would reply the same, and would have
    /// seen the secret.
    ///
    /// # Errors
    /// The call is such a read, or [`is_local`](Self::is_local) fails.
    pub async fn refuse_read_of_local_token(&self, call: Call<'_>) -> Result<(), Fault> {
        if call.info.method.name != TokenRead::ROW.name {
            return Ok(());
        }
        let request: AclTokenGetRequest = decode(call.body)?;
        if request.token_id_type != AclTokenIdType::Accessor && self.is_local(&request.token_id).await? {
            return Err(not_found("token does not exist"));
        }
        Ok(())
    }

    pub(super) async fn remove_if_local(&self, token: &mut Token) -> Result<Option<OpenUse>, Fault> {
        let is_local = self.is_local(token).await?;
        let open = self.note_forwarded(token);
        if is_local {
            *token = Token::default();
        }
        Ok(open)
    }
}
