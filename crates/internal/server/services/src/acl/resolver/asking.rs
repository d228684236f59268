//! Fetches a token that this server lacks from its leader, or from the primary datacenter.
use std::{
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use proconsul_backend::{Callable, ErrorKind};
use proconsul_msgpack::GoStr;
use proconsul_netrpc::Fault;
use proconsul_state::{Record, Tables, WatchSet};
use proconsul_structs::{
    Token,
    acl::{
        AclPolicy, AclPolicyBatchGetRequest, AclRole, AclRoleBatchGetRequest, AclToken, AclTokenGetRequest,
        AclTokenIdType,
    },
    methods::acl::{PolicyResolve, RoleResolve, TokenRead},
    query::QueryOptions,
};
use proconsul_types::{WireText, internal::GoQuoted};
use tokio::{
    sync::OnceCell,
    time::{sleep, timeout},
};

use super::{
    Process, Resolver,
    cache::{Fetched, PrimaryLookup},
    secrets::SecretRef,
};
use crate::{
    Failure,
    acl::{DownPolicy, Identity, identity::ids},
};

/// Time that a follower waits for a token that its leader has. Then the leader answers the call.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(1);

/// Time between two looks of that wait.
const CATCH_UP_POLL: Duration = Duration::from_millis(5);

/// Time after which the primary datacenter counts as down for one token.
const PRIMARY_TIMEOUT: Duration = Duration::from_secs(10);

/// The same where tokens are replicated, so that an unknown one is most likely wrong.
const PRIMARY_TIMEOUT_REPLICATED: Duration = Duration::from_secs(1);

/// Time for which a call waits for the renewal of a cached token, if the down policy would keep that token. It is enough to give up one
/// frozen server and to ask the next.
const RENEWAL_PATIENCE: Duration = Duration::from_millis(900);

/// Time for which an answer holds that is about to change: the primary datacenter is down, or replication will bring the token.
pub(super) const PASSING_TTL: Duration = Duration::from_secs(1);

impl Resolver {
    /// Asks for a token, so that the store or the caches have it afterwards if it exists, with its roles and policies.
    pub(super) async fn ask(&self, secret: SecretRef<'_>) -> Result<(), Failure> {
        self.misses.increment(1);
        if self.stored(secret, &self.store.snapshot()).is_none() {
            self.ask_for_token(secret).await?;
        }
        Ok(self.ask_for_links(secret).await?)
    }

    /// Asks the primary datacenter for the roles and policies that a stored token lacks. Concurrent calls wait for one response.
    async fn ask_for_links(&self, secret: SecretRef<'_>) -> Result<(), Fault> {
        let due = || {
            let at = self.store.snapshot();
            self.stored(secret, &at).map(|token| self.with_links(token, &at).1).unwrap_or_default()
        };
        if due().is_empty() {
            return Ok(());
        }
        let flight = self.link_flights.get_or_make(&secret.to_key(), || Ok::<_, Fault>(OnceCell::new()))?;
        let ask = || async {
            match timeout(PRIMARY_TIMEOUT_REPLICATED, self.fetch_whole(secret)).await {
                Ok(Ok(_)) => self.links.put_absent(due()),
                // Replicated tokens must outlast the primary datacenter.
                Ok(Err(_)) | Err(_) => self.links.extend(due()),
            }
        };
        flight.get_or_init(ask).await;
        Ok(())
    }

    async fn ask_for_token(&self, secret: SecretRef<'_>) -> Result<(), Failure> {
        if self.has_tokens && !self.leads() {
            match self.read(secret, &self.datacenter).await {
                Ok(token) => return self.catch_up(token.raft_index.create_index).await,
                Err(fault) if !says(&fault, &WireText::ACL_NOT_FOUND) => return Err(fault.into()),
                Err(_) => {}
            }
        }
        if !self.is_primary() {
            self.renew_or_extend(secret).await?;
        }
        Ok(())
    }

    /// Renews a token. If its source is silent and the down policy keeps cached tokens, the renewal moves to the background.
    async fn renew_or_extend(&self, secret: SecretRef<'_>) -> Result<(), Fault> {
        let is_cached = matches!(self.cache.latest(secret, Duration::ZERO), Some(PrimaryLookup::Token(_)));
        if !is_cached || !self.extends_cache() || self.has_replicated_tokens() {
            return self.renew(secret).await;
        }
        timeout(RENEWAL_PATIENCE, self.renew(secret)).await.unwrap_or_else(|_| {
            self.cache.extend(secret, PRIMARY_TIMEOUT);
            self.renewal_wanted.notify_one();
            Ok(())
        })
    }

    fn extends_cache(&self) -> bool {
        matches!(self.settings.down_policy, DownPolicy::ExtendCache | DownPolicy::AsyncCache)
    }

    /// Asks the primary datacenter and caches its answer. Calls with the same token wait for one answer.
    pub(super) async fn renew(&self, secret: SecretRef<'_>) -> Result<(), Fault> {
        let flight = self.flights.get_or_make(&secret.to_key(), || Ok::<_, Fault>(OnceCell::new()))?;
        let ask = || async {
            let limit = if self.has_replicated_tokens() { PRIMARY_TIMEOUT_REPLICATED } else { PRIMARY_TIMEOUT };
            let fetched = timeout(limit, self.fetch_whole(secret)).await;
            let fetched = fetched.unwrap_or_else(|_| Err(WireText::DATACENTER_NOT_AVAILABLE.into()));
            let has_no_server = self.is_client() && fetched.as_ref().is_err_and(|it| says(it, &WireText::NO_SERVERS));
            let told = match fetched {
                Ok(fetched) => PrimaryLookup::Token(Arc::new(fetched)),
                Err(fault) if says(&fault, &WireText::ACL_NOT_FOUND) => PrimaryLookup::Missing,
                // A caller can exhaust a limiter. That must neither earn it the down policy nor keep its revoked token alive.
                Err(fault) if says(&fault, &WireText::PERMISSION_DENIED) || is_rate_limited(&fault) => {
                    self.cache.remove(secret);
                    return Err(fault);
                }
                Err(fault) => self.while_down(secret, &fault),
            };
            if let PrimaryLookup::Token(fetched) = &told {
                self.list_secret(&fetched.token);
            }
            // That lookup has cost nothing, and an agent that has just started may know a server by the next request.
            let is_unasked = has_no_server && told == PrimaryLookup::Down;
            let ttl = if is_unasked { Duration::ZERO } else { self.ttl(&told) };
            self.cache_changed.fetch_or(self.cache.put(secret, told, ttl), Relaxed);
            Ok(())
        };
        flight.get_or_init(ask).await.clone()
    }

    pub(super) async fn send<M: Callable>(&self, request: &M::Request) -> Result<M::Reply, Fault> {
        match &self.process {
            Process::Server { calls, .. } => calls.send::<M>(request).await,
            Process::Client(client) => client.send::<M>(request).await,
        }
    }

    fn has_replicated_tokens(&self) -> bool {
        self.has_tokens && is_replicated::<AclToken>(&self.store.snapshot())
    }

    fn while_down(&self, secret: SecretRef<'_>, fault: &Fault) -> PrimaryLookup {
        if self.has_replicated_tokens() {
            return PrimaryLookup::Missing;
        }
        if !self.warned.swap(true, Relaxed) {
            let source =
                if self.is_client() { "no server resolves tokens" } else { "the primary datacenter resolves no token" };
            tracing::warn!(%fault, "{source}: acl.down_policy decides");
        }
        self.cache
            .latest(secret, Duration::ZERO)
            .filter(|told| self.extends_cache() && *told != PrimaryLookup::Missing)
            .unwrap_or(PrimaryLookup::Down)
    }

    fn ttl(&self, told: &PrimaryLookup) -> Duration {
        let PrimaryLookup::Token(fetched) = told else { return PASSING_TTL };
        let has_links = !(fetched.roles.is_empty() && fetched.policies.is_empty());
        let is_replicated_soon = self.has_tokens || has_links && is_replicated::<AclPolicy>(&self.store.snapshot());
        let shorter = [
            is_replicated_soon.then_some(PASSING_TTL),
            fetched.roles.first().map(|_| self.settings.role_ttl),
            fetched.policies.first().map(|_| self.settings.policy_ttl),
        ];
        shorter.into_iter().flatten().fold(self.settings.token_ttl, Duration::min)
    }

    /// Fetches a token, and any of its roles and policies that the state store lacks, because a record that is not replicated yet may
    /// deny access.
    async fn fetch_whole(&self, secret: SecretRef<'_>) -> Result<Fetched, Fault> {
        let token = self.read(secret, &self.primary).await?;
        if token.local && !self.is_client() {
            // Consul leaves such a token to the down policy too.
            return Err(Fault::answer(format!(
                "This is a local token in datacenter {}",
                GoQuoted(&self.primary.to_str_lossy())
            )));
        }
        let query_options = QueryOptions { token: Token::new(secret.0), allow_stale: true, ..QueryOptions::default() };
        let (at, datacenter) = (self.store.snapshot(), self.primary.clone());
        let mut fetched = Fetched { token, roles: Vec::new(), policies: Vec::new() };
        let role_ids: Vec<_> = ids(&fetched.token.roles).cloned().collect();
        let stored_roles: Option<Vec<_>> = role_ids.iter().map(|id| find::<AclRole>(&at, id)).collect();
        if stored_roles.is_some_and(|roles| missing_policies(&at, &fetched.token, &roles).is_empty()) {
            return Ok(fetched);
        }
        if !role_ids.is_empty() {
            let (datacenter, query_options) = (datacenter.clone(), query_options.clone());
            let request = AclRoleBatchGetRequest { role_ids: Some(role_ids), datacenter, query_options };
            fetched
                .roles
                .extend(self.send::<RoleResolve>(&request).await?.roles.into_iter().flatten().map(|role| role.0));
        }
        let policy_ids = missing_policies(&at, &fetched.token, &fetched.roles);
        fetched.roles.retain(|role| find::<AclRole>(&at, &role.id).is_none());
        if !policy_ids.is_empty() {
            let request = AclPolicyBatchGetRequest { policy_ids: Some(policy_ids), datacenter, query_options };
            let answer = self.send::<PolicyResolve>(&request).await?;
            fetched.policies.extend(answer.policies.into_iter().flatten().map(|policy| policy.0));
        }
        if self.has_tokens {
            self.links.put(&fetched);
        }
        Ok(fetched)
    }

    /// Reads a token: from the leader of this datacenter, or from any server of another.
    pub(super) async fn read(&self, secret: SecretRef<'_>, datacenter: &GoStr) -> Result<Arc<AclToken>, Fault> {
        let (token, allow_stale) = (Token::new(secret.0), *datacenter != self.datacenter || self.is_client());
        let request = AclTokenGetRequest {
            token_id: token.clone(),
            token_id_type: AclTokenIdType::Secret,
            expanded: self.settings.servers_default.is_some(),
            datacenter: datacenter.clone(),
            query_options: QueryOptions { token, allow_stale, ..QueryOptions::default() },
        };
        let answer = self.send::<TokenRead>(&request).await?;
        self.settings.servers_default.iter().for_each(|default| default.note(&answer));
        // A leader without a replication token forwards the call, and the index is then another datacenter's.
        let is_from_there = answer.source_datacenter == *datacenter;
        // A client agent needs no index. It takes a global token from wherever its servers got it.
        let counts = |is_local: bool| is_from_there || self.is_client() && !is_local;
        Ok(answer.token.filter(|token| counts(token.0.local)).ok_or(WireText::ACL_NOT_FOUND)?.0)
    }

    async fn catch_up(&self, index: u64) -> Result<(), Failure> {
        let reached = async {
            while self.store.snapshot().index < index {
                sleep(CATCH_UP_POLL).await;
            }
        };
        timeout(CATCH_UP_TIMEOUT, reached).await.map_err(|_| Failure::NOT_LEADER)
    }
}

pub(super) fn find<R: Record>(at: &Tables, id: &GoStr) -> Option<Arc<R>> {
    at.record(&[id], &mut WatchSet::off()).1
}

/// Ids of the policies of a token and its roles that the store lacks.
pub(super) fn missing_policies(at: &Tables, token: &AclToken, roles: &[Arc<AclRole>]) -> Vec<GoStr> {
    Identity::policy_ids(token, roles).into_iter().filter(|id| find::<AclPolicy>(at, id).is_none()).collect()
}

/// True if a table was ever written to.
fn is_replicated<R: Record>(at: &Tables) -> bool {
    at.record::<R>(&[], &mut WatchSet::off()).0 > 0
}

/// True if a fault has a text in it; servers that forward an error put words before it.
pub(super) fn says(fault: &Fault, text: &WireText) -> bool {
    fault.text.to_str_lossy().contains(text.as_str())
}

fn is_rate_limited(fault: &Fault) -> bool {
    matches!(ErrorKind::of(&fault.text), ErrorKind::RateLimited | ErrorKind::RateLimitedAtLeader)
}
