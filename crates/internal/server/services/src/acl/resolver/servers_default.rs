//! The servers' `acl.default_policy`, for a client agent that sets none.
//!
//! Both Consul's and proconsul's servers report it in the reply to an expanded `ACL.TokenRead`. The agent therefore fetches each token in
//! expanded form, so the default is as current as the token. It also reads the anonymous token at intervals, so that an idle agent
//! already has the default when an outage begins.
use std::time::Duration;

use proconsul_backend::{Backend, Origin, SharedBackend};
use proconsul_msgpack::GoStr;
use proconsul_state::acl::ANONYMOUS_SECRET;
use proconsul_structs::{
    Token,
    acl::{AclTokenGetRequest, AclTokenIdType, AclTokenResponse},
    methods::acl::TokenRead,
    query::QueryOptions,
};
use proconsul_types::{WireText, internal::backoff::RetryBackoff};
use tokio::{sync::watch, time::sleep};

/// Pause between two reads of the anonymous token.
const REFRESH_INTERVAL: Duration = Duration::from_secs(30);

/// Pause after the first read that has failed, and while no server is known.
const RETRY_PAUSE_FIRST: Duration = Duration::from_secs(1);

/// The default that a server has reported last: true for `allow`. Clones share it.
#[derive(Clone, Debug)]
pub struct ServersDefault(watch::Sender<Option<bool>>);

impl ServersDefault {
    /// Begins with the default that was saved before a restart; `None`: no server has reported one yet.
    pub fn new(saved: Option<bool>) -> Self {
        Self(watch::Sender::new(saved))
    }

    /// Returns true if the servers allow what no rule covers. Until one has reported that, the agent denies.
    pub fn allows(&self) -> bool {
        *self.0.borrow() == Some(true)
    }

    /// Returns a receiver that is notified when the default changes.
    pub fn changes(&self) -> watch::Receiver<Option<bool>> {
        self.0.subscribe()
    }

    /// Returns a request whose reply has the default. It needs no permission and no leader.
    pub fn request(datacenter: GoStr) -> AclTokenGetRequest {
        AclTokenGetRequest {
            token_id: Token::new(ANONYMOUS_SECRET),
            token_id_type: AclTokenIdType::Secret,
            expanded: true,
            datacenter,
            query_options: QueryOptions { allow_stale: true, ..QueryOptions::default() },
        }
    }

    /// Reads the default in the reply to an expanded `ACL.TokenRead`.
    pub fn of_reply(reply: &AclTokenResponse) -> Option<bool> {
        let policy = &reply.expanded.agent_acl_default_policy;
        (!policy.is_empty()).then(|| policy == "allow")
    }

    pub(super) fn note(&self, reply: &AclTokenResponse) {
        let Some(allows) = Self::of_reply(reply) else { return };
        if self.0.send_if_modified(|known| known.replace(allows) != Some(allows)) {
            let default_policy = if allows { "allow" } else { "deny" };
            tracing::info!(default_policy, "this agent sets no acl.default_policy, and follows the servers");
        }
    }

    /// Keeps the default current, until the future is dropped.
    pub(super) async fn refresh(&self, servers: &SharedBackend, datacenter: &GoStr) {
        let mut backoff = RetryBackoff::new(RETRY_PAUSE_FIRST, REFRESH_INTERVAL);
        loop {
            let pause = match servers.call::<TokenRead>(Origin::local(), Self::request(datacenter.clone())).await {
                Ok(reply) => {
                    self.note(&reply);
                    backoff.reset();
                    REFRESH_INTERVAL
                }
                // That attempt has cost no call.
                Err(error) if error.to_string().contains(WireText::NO_SERVERS.as_str()) => RETRY_PAUSE_FIRST,
                Err(_) => backoff.next_pause(),
            };
            sleep(pause).await;
        }
    }
}
