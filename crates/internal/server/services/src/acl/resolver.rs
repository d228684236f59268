//! Resolves a token to its permissions. Source: Consul 1.21.4, `ACLResolver`.
mod accounts; // token usage and limits for forwarded calls and held tokens
mod asking; // fetches the tokens that this server lacks
mod at_leader; // resolves tokens at the leader while this follower lags
mod attribution; // identifies tokens for the audit log
mod cache; // caches the primary datacenter's replies
mod client_agent; // the resolver of a client agent
mod compiled; // compiled policies, shared between tokens
mod dry_run; // reports of what a default of `deny` would refuse
mod free_form; // token secrets that are not UUIDs
mod kept; // caches the permissions of each token
mod links; // linked roles and policies that are not replicated yet
mod local_tokens; // tokens that must not leave the datacenter
mod secrets; // a map that compares secrets in constant time
mod servers_default; // the default policy of a client agent that sets none
mod shared; // a map of shared values
#[cfg(test)]
mod tests;
mod token_rights; // rules, then the default policy
mod upkeep; // background work

use std::{
    cell::RefCell,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use arc_swap::ArcSwap;
use futures_util::future::BoxFuture;
use metrics::{Counter, Histogram};
use proconsul_backend::audit::FreeFormSecrets;
use proconsul_msgpack::GoStr;
use proconsul_netrpc::Fault;
use proconsul_state::{
    Applied, Change, Follower, Record, RecordTable, Store, Tables, WatchSet,
    acl::{ANONYMOUS_ACCESSOR, ANONYMOUS_SECRET},
};
use proconsul_structs::{
    Token,
    acl::{AclPolicy, AclToken},
    system_metadata::SystemMetadataEntry,
};
use proconsul_types::{
    MethodRow, Rejected, WireText,
    internal::{GoQuoted, metric, token_limit},
};
use tokio::sync::{Notify, OnceCell};

pub use self::servers_default::ServersDefault;
use self::{
    cache::{Cache, Fetched, PrimaryLookup},
    client_agent::ClientAgent,
    compiled::Compiler,
    dry_run::DryRun,
    kept::{Kept, KeptRights, is_past},
    links::LinkCache,
    secrets::{Secret, SecretRef},
    shared::InUse,
    token_rights::{Fallback, TokenRights},
};
use super::{AclSettings, AclTokens, Callers, DownPolicy, Identity, ResolvedCall, Source, Ticket};
use crate::{Authorizers, Context, Failure, Leadership, OwnCalls, Rights};

/// Key of the servers' own token in the system metadata, and its accessor id.
pub(super) const SERVER_TOKEN: &str = "server-management-token";

/// Longest secret that another server is asked for, in bytes. Consul makes UUIDs; its oldest versions took any text.
const ASKED_BYTES_MAX: usize = 1024;

/// Resolver of tokens.
pub struct Resolver {
    settings: AclSettings,
    tokens: ArcSwap<AclTokens>,
    store: Arc<Store>,
    process: Process,
    /// `None` on a client agent, and with ACLs off.
    callers: Option<Callers>,
    node: GoStr,
    datacenter: GoStr,
    primary: GoStr,
    /// The store's tokens count: this is the primary datacenter, or it replicates them.
    has_tokens: bool,
    /// Time within which a parked query is evaluated again.
    wait_max: Duration,
    /// `None`: `acl.dry_run` is off.
    dry_run: Option<Arc<DryRun>>,
    compiler: Compiler,
    kept: KeptRights,
    cache: Cache,
    links: LinkCache,
    free_form: Arc<FreeFormSecrets>,
    /// A cached token has changed since waiting calls were last reviewed.
    cache_changed: AtomicBool,
    /// A call has left the renewal of its token to the background.
    renewal_wanted: Notify,
    flights: InUse<Secret, OnceCell<Result<(), Fault>>>,
    link_flights: InUse<Secret, OnceCell<()>>,
    /// An auditor was made. Until then no call has an audit record to look for.
    is_audited: AtomicBool,
    /// The log has told of a primary datacenter that is down.
    warned: AtomicBool,
    resolving: Histogram,
    hits: Counter,
    misses: Counter,
}

/// Kind of process that a resolver belongs to.
enum Process {
    /// A server, which asks its leader or the primary datacenter for the tokens that it lacks.
    Server { leadership: Arc<dyn Leadership>, calls: OwnCalls },
    /// A client agent. Its store is empty, and the servers of its own datacenter take the place of the primary datacenter.
    Client(ClientAgent),
}

/// Moment of a call at which its token is resolved.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Moment {
    /// Other servers can still be asked.
    Begin,
    /// Other servers were asked just now.
    Asked,
    /// The call waits for changes.
    Waiting,
}

/// Reason why a token is not resolved from this server's data.
enum Unresolved {
    /// Only the leader or the primary datacenter can know the token.
    NeedsFetch,
    Refused(Fault),
}

impl From<Fault> for Unresolved {
    fn from(fault: Fault) -> Self {
        Self::Refused(fault)
    }
}

impl From<Unresolved> for Fault {
    fn from(unresolved: Unresolved) -> Self {
        match unresolved {
            Unresolved::NeedsFetch => WireText::ACL_UNRESOLVED.into(),
            Unresolved::Refused(fault) => fault,
        }
    }
}

/// Holder of a secret.
enum Holder {
    Stored(Identity),
    Cached(Identity),
    /// No record: a token of the servers, or one that the primary datacenter does not tell of.
    Unknown,
}

impl Resolver {
    pub(crate) fn new(context: &Context, settings: &AclSettings, primary: GoStr, calls: OwnCalls) -> Arc<Self> {
        let process = Process::Server { leadership: Arc::clone(&context.leadership), calls };
        let resolver = Arc::new(Self {
            has_tokens: primary == context.datacenter || settings.enable_token_replication,
            primary,
            wait_max: 2 * context.lot.times().max,
            callers: settings.enabled.then(|| Callers::new(settings, Arc::clone(&context.leadership))),
            ..Self::without_tokens(settings, process, &context.store, &context.node, &context.datacenter)
        });
        if settings.enabled {
            context.store.follow(&resolver);
            resolver.list_stored_secrets();
        }
        resolver
    }

    fn without_tokens(
        settings: &AclSettings,
        process: Process,
        store: &Arc<Store>,
        node: &GoStr,
        datacenter: &GoStr,
    ) -> Self {
        Self {
            settings: settings.clone(),
            tokens: ArcSwap::from_pointee(settings.tokens.clone()),
            store: Arc::clone(store),
            process,
            callers: None,
            node: node.clone(),
            datacenter: datacenter.clone(),
            has_tokens: false,
            primary: datacenter.clone(),
            wait_max: client_agent::RENEWED_FOR,
            dry_run: settings.dry_run.then(Arc::default),
            compiler: Compiler::default(),
            kept: KeptRights::default(),
            cache: Cache::default(),
            links: LinkCache::default(),
            free_form: free_form::configured(&settings.tokens),
            cache_changed: AtomicBool::new(false),
            renewal_wanted: Notify::new(),
            flights: InUse::default(),
            link_flights: InUse::default(),
            is_audited: AtomicBool::new(false),
            warned: AtomicBool::new(false),
            resolving: metrics::histogram!(metric::ACL_RESOLVE_TOKEN.name),
            hits: metrics::counter!(metric::ACL_TOKEN_CACHE_HIT.name),
            misses: metrics::counter!(metric::ACL_TOKEN_CACHE_MISS.name),
        }
    }

    /// Accessor ID of the permissions that `acl.down_policy` gives to a token that cannot be resolved.
    pub const DOWN_ACCESSOR: &str = "primary-dc-down";

    /// Current `acl.tokens`.
    pub fn tokens(&self) -> Arc<AclTokens> {
        self.tokens.load_full()
    }

    /// Replaces `acl.tokens`, as on SIGHUP.
    pub fn set_tokens(&self, tokens: AclTokens) {
        self.tokens.store(Arc::new(tokens));
        self.kept.outdate();
    }

    /// Management token of this datacenter's servers; empty until a leader has made it.
    pub fn server_token(&self) -> Token {
        server_token(&self.store.snapshot())
    }

    /// Drops a cached token of the primary datacenter, which has changed there.
    pub fn forget(&self, token: &Token) {
        self.cache.remove(secret_of(Some(token)));
        self.cache_changed.store(true, Relaxed);
    }

    /// Returns true if the default policy in effect is `allow`.
    pub fn allows_by_default(&self) -> bool {
        self.settings.servers_default.as_ref().map_or(self.settings.default_allow, ServersDefault::allows)
    }

    fn default_policy(&self) -> Fallback {
        match &self.dry_run {
            Some(dry_run) => Fallback::DryRun(Arc::clone(dry_run)),
            None if self.allows_by_default() => Fallback::Allow,
            None => Fallback::Deny,
        }
    }

    /// Finds a token with its roles and policies, and asks other servers if only they can know it.
    ///
    /// # Errors
    /// There is no such token, or the primary datacenter does not answer.
    pub async fn identity(&self, token: Option<&Token>) -> Result<Identity, Fault> {
        Ok(self.identity_or_forward(token).await?)
    }

    /// Like [`identity`](Self::identity), for a handler: the leader gets the call if this follower is too far behind to have the token.
    pub(crate) async fn identity_or_forward(&self, token: Option<&Token>) -> Result<Identity, Failure> {
        let secret = secret_of(token);
        let find = |moment| self.holder(secret, &self.store.snapshot(), &mut WatchSet::off(), moment);
        let holder = match find(Moment::Begin) {
            Err(Unresolved::NeedsFetch) => find(Box::pin(self.ask_unless_behind(secret)).await?),
            found => found,
        };
        match holder {
            Err(Unresolved::NeedsFetch) => Ok(Box::pin(self.identity_at_leader(secret)).await?),
            Err(Unresolved::Refused(fault)) => Err(fault.into()),
            Ok(Holder::Stored(identity) | Holder::Cached(identity)) => Ok(identity),
            Ok(Holder::Unknown) => Err(Fault::answer(format!(
                "Error communicating with the ACL Datacenter: {}",
                WireText::DATACENTER_NOT_AVAILABLE
            ))
            .into()),
        }
    }

    fn is_primary(&self) -> bool {
        self.primary == self.datacenter && !self.is_client()
    }

    fn is_client(&self) -> bool {
        matches!(self.process, Process::Client(_))
    }

    fn leads(&self) -> bool {
        matches!(&self.process, Process::Server { leadership, .. } if leadership.leads())
    }

    /// Resolves a token in the current store, and keeps its permissions.
    fn resolve_and_keep(&self, secret: SecretRef<'_>, moment: Moment) -> Result<Rights, Unresolved> {
        let (epoch, began) = (self.kept.epoch(), Instant::now());
        let (rights, holder) = self.resolve(secret, &self.store.snapshot(), &mut WatchSet::off(), moment)?;
        if let Holder::Stored(identity) | Holder::Cached(identity) = &holder {
            let (is_reusable, expires) = (matches!(holder, Holder::Stored(_)), identity.token.expiration_time);
            self.kept.keep(secret, Kept { rights: rights.clone(), epoch, is_reusable, expires });
        }
        self.resolving.record(began.elapsed().as_secs_f64() * 1000.0);
        Ok(rights)
    }

    fn resolve(
        &self,
        secret: SecretRef<'_>,
        at: &Tables,
        watches: &mut WatchSet,
        moment: Moment,
    ) -> Result<(Rights, Holder), Unresolved> {
        let rights = |accessor, rules, fallback| {
            Rights::new(Arc::new(TokenRights { accessor, rules, fallback, links_revision: 0 }))
        };
        if matches!(&self.process, Process::Client(client) if client.servers_have_no_acls()) {
            return Ok((rights(None, Arc::default(), Fallback::Manage), Holder::Unknown));
        }
        if matches!(secret.0, b"allow" | b"deny" | b"manage") {
            return Err(Fault::answer("Cannot resolve root ACL").into());
        }
        if secret.is(self.tokens.load().agent_recovery.reveal()) {
            let rules = self.compiler.rules(vec![recovery_policy(&self.node)])?;
            return Ok((
                rights(Some(format!("agent-recovery:{}", self.node).into()), rules, Fallback::Deny),
                Holder::Unknown,
            ));
        }
        if secret.is(server_token(at).reveal()) {
            return Ok((rights(Some(SERVER_TOKEN.into()), Arc::default(), Fallback::Manage), Holder::Unknown));
        }
        let holder = self.holder(secret, at, watches, moment)?;
        let rights = match &holder {
            Holder::Stored(identity) | Holder::Cached(identity) => self.rights_of(identity)?,
            Holder::Unknown => {
                let fallback = match self.settings.down_policy {
                    DownPolicy::Allow => Fallback::Allow,
                    DownPolicy::Deny => Fallback::Deny,
                    DownPolicy::ExtendCache | DownPolicy::AsyncCache => self.default_policy(),
                };
                rights(Some(Self::DOWN_ACCESSOR.into()), Arc::default(), fallback)
            }
        };
        Ok((rights, holder))
    }

    fn rights_of(&self, identity: &Identity) -> Result<Rights, Fault> {
        let accessor = Some(identity.token.accessor_id.clone()).filter(|id| id != ANONYMOUS_ACCESSOR);
        let rules = self.compiler.rules(identity.sources(&self.datacenter))?;
        if self.compiler.take_overflow() {
            self.kept.evict_some();
        }
        let links_revision = identity.links_revision();
        Ok(Rights::new(Arc::new(TokenRights { accessor, rules, fallback: self.default_policy(), links_revision })))
    }

    fn holder(
        &self,
        secret: SecretRef<'_>,
        at: &Tables,
        watches: &mut WatchSet,
        moment: Moment,
    ) -> Result<Holder, Unresolved> {
        // A call that already waits is ended instead, with the state and the permissions that it has had.
        if moment != Moment::Waiting && self.is_behind_leader() {
            return Err(Unresolved::NeedsFetch);
        }
        if let Some(token) = self.stored(secret, at) {
            return self.stored_holder(token, at, watches, moment);
        }
        let may_ask = secret.0.len() <= ASKED_BYTES_MAX && !(self.is_primary() && self.leads());
        match (self.cached(secret, moment), moment) {
            (Some(PrimaryLookup::Token(fetched)), _) => Ok(Holder::Cached(self.gather(&fetched, at, watches)?)),
            (Some(PrimaryLookup::Down), _) => Ok(Holder::Unknown),
            (_, Moment::Begin) if may_ask => Err(Unresolved::NeedsFetch),
            (None, Moment::Waiting) if !self.has_tokens => Err(Unresolved::NeedsFetch),
            _ => {
                // Replication may have moved the token from the cache into the store since `at` was taken.
                let now = self.store.snapshot();
                let token = self.stored(secret, &now).filter(|_| !self.is_primary());
                self.stored_holder(token.ok_or_else(|| self.not_found(at))?, &now, watches, moment)
            }
        }
    }

    fn stored_holder(
        &self,
        token: Arc<AclToken>,
        at: &Tables,
        watches: &mut WatchSet,
        moment: Moment,
    ) -> Result<Holder, Unresolved> {
        let (fetched, due) = self.with_links(token, at);
        if moment == Moment::Begin && !due.is_empty() {
            return Err(Unresolved::NeedsFetch);
        }
        let is_settled = due.is_empty() && fetched.roles.is_empty() && fetched.policies.is_empty();
        let identity = self.gather(&fetched, at, watches)?;
        Ok(if is_settled { Holder::Stored(identity) } else { Holder::Cached(identity) })
    }

    /// Returns a stored token with the records that it is ahead of, and the ids that the primary datacenter must be asked for.
    fn with_links(&self, token: Arc<AclToken>, at: &Tables) -> (Fetched, Vec<GoStr>) {
        if self.is_primary() || token.local {
            return (Fetched { token, roles: Vec::new(), policies: Vec::new() }, Vec::new());
        }
        self.links.complete(token, at)
    }

    fn stored(&self, secret: SecretRef<'_>, at: &Tables) -> Option<Arc<AclToken>> {
        let stored = at.token_by_secret(secret.0, &mut WatchSet::off()).1.filter(|_| self.has_tokens);
        // Calls come before the first leader has stored the anonymous token.
        let is_anonymous = self.is_primary() && secret.is(ANONYMOUS_SECRET.as_bytes());
        stored.or_else(|| {
            is_anonymous.then(|| Arc::new(AclToken { accessor_id: ANONYMOUS_ACCESSOR.into(), ..AclToken::default() }))
        })
    }

    fn cached(&self, secret: SecretRef<'_>, moment: Moment) -> Option<PrimaryLookup> {
        let is_async = self.settings.down_policy == DownPolicy::AsyncCache && !self.has_tokens;
        match moment {
            Moment::Asked => self.cache.latest(secret, Duration::ZERO),
            Moment::Waiting => self.cache.latest(secret, self.wait_max),
            Moment::Begin => {
                let outdated =
                    || self.cache.latest(secret, self.wait_max).filter(|told| matches!(told, PrimaryLookup::Token(_)));
                let fresh = self.cache.fresh(secret).inspect(|_| self.hits.increment(1));
                fresh.or_else(|| is_async.then(outdated).flatten())
            }
        }
    }

    /// Follows a token's links in the store, else among the records that were fetched with it.
    fn gather(&self, fetched: &Fetched, at: &Tables, watches: &mut WatchSet) -> Result<Identity, Fault> {
        fn find<R: Record>(at: &Tables, id: &GoStr, watches: &RefCell<&mut WatchSet>) -> Option<Arc<R>> {
            at.record(&[id], &mut watches.borrow_mut()).1
        }
        let Fetched { token, roles, policies } = fetched;
        if is_past(token.expiration_time) {
            return Err(self.not_found(at));
        }
        let watches = RefCell::new(watches);
        let _watched = find::<AclToken>(at, &token.accessor_id, &watches);
        Ok(Identity::gather(
            Arc::clone(token),
            &self.datacenter,
            |id| find(at, id, &watches).or_else(|| roles.iter().find(|role| role.id == *id).cloned()),
            |id| find(at, id, &watches).or_else(|| policies.iter().find(|policy| policy.id == *id).cloned()),
        ))
    }

    fn not_found(&self, at: &Tables) -> Fault {
        if self.has_tokens && at.acl_bootstrap_index() == 0 {
            let advice = "ACL system must be bootstrapped before making any requests that require authorization";
            return Fault::answer(format!("{advice}: {}", WireText::ACL_NOT_FOUND));
        }
        WireText::ACL_NOT_FOUND.into()
    }
}

impl Authorizers for Resolver {
    fn of(&self, token: Option<&Token>) -> Result<Rights, Fault> {
        self.resolve_locally(token)?.ok_or_else(|| Unresolved::NeedsFetch.into())
    }

    fn resolve_locally(&self, token: Option<&Token>) -> Result<Option<Rights>, Fault> {
        Ok(self.resolve_for_admission(token)?.inspect(|rights| self.audit(token, rights)))
    }

    fn resolve_for_admission(&self, token: Option<&Token>) -> Result<Option<Rights>, Fault> {
        let secret = secret_of(token);
        let kept = self.kept.find(secret).filter(|_| !self.is_behind_leader());
        match kept.map_or_else(|| self.resolve_and_keep(secret, Moment::Begin), Ok) {
            Ok(rights) => Ok(Some(rights)),
            Err(Unresolved::NeedsFetch) => Ok(None),
            Err(Unresolved::Refused(fault)) => Err(fault),
        }
    }

    fn fetch<'a>(&'a self, token: Option<&'a Token>) -> BoxFuture<'a, Result<Rights, Fault>> {
        Box::pin(async move { Ok(self.fetch_or_forward(token).await?) })
    }

    fn fetch_or_forward<'a>(&'a self, token: Option<&'a Token>) -> BoxFuture<'a, Result<Rights, Failure>> {
        let secret = secret_of(token);
        Box::pin(async move {
            let moment = self.ask_unless_behind(secret).await?;
            let rights = match self.resolve_and_keep(secret, moment) {
                Err(Unresolved::NeedsFetch) => Box::pin(self.rights_at_leader(secret)).await?,
                resolved => resolved.map_err(Fault::from)?,
            };
            self.audit(token, &rights);
            Ok(rights)
        })
    }

    fn watching(&self, token: Option<&Token>, at: &Tables, watches: &mut WatchSet) -> Result<Rights, Fault> {
        let secret = secret_of(token);
        let (rights, holder) = self.resolve(secret, at, watches, Moment::Waiting)?;
        if !matches!(holder, Holder::Unknown) && self.kept.find(secret).is_none() {
            // Keeps a changed policy compiled for the next waiting call. The snapshot may be old, so no new call gets these permissions.
            self.kept.keep(
                secret,
                Kept { rights: rights.clone(), epoch: self.kept.epoch(), is_reusable: false, expires: None },
            );
        }
        Ok(rights)
    }

    fn account_for(&self, call: &ResolvedCall<'_>) -> Result<Option<Ticket<'_>>, Rejected> {
        if let Ok(rights) = call.rights {
            self.audit(call.token, rights);
        }
        match (self.callers(), call.rights) {
            (None, _) => Ok(None),
            (Some(callers), Ok(rights)) => callers.admit(rights, call.method, call.peer).map(Some),
            (Some(callers), Err(fault)) => callers.count_unknown(fault, call.method, call.peer).map(|()| None),
        }
    }

    fn prepare_for_other_datacenter<'a>(
        &'a self,
        token: &'a mut Token,
    ) -> BoxFuture<'a, Result<Option<super::OpenUse>, Fault>> {
        Box::pin(self.remove_if_local(token))
    }

    fn note_forwarded_error(&self, method: &MethodRow, text: &[u8]) {
        if token_limit::is_error(text) {
            self.callers.iter().for_each(|callers| callers.give_back(method));
        }
    }

    #[inline]
    fn callers(&self) -> Option<&Callers> {
        self.callers.as_ref().filter(|callers| callers.is_active())
    }

    fn reports_accesses(&self) -> bool {
        self.settings.dry_run
    }

    fn demands_key_list(&self) -> bool {
        self.settings.enable_key_list_policy
    }
}

impl Follower for Resolver {
    fn applied(&self, applied: &Applied) {
        use RecordTable::{AclPolicies, AclRoles, AclTokens};
        if applied.changes.iter().any(|change| matches!(change, Change::Record(AclTokens | AclRoles | AclPolicies, _)))
        {
            self.outdate_rights();
            for change in &applied.changes {
                if let Change::Record(AclTokens, key) = change {
                    self.list_changed_secret(key);
                }
            }
        }
    }

    fn replaced(&self) {
        self.outdate_rights();
        self.list_stored_secrets();
    }
}

impl Resolver {
    fn outdate_rights(&self) {
        self.kept.outdate();
        if self.has_tokens {
            let at = self.store.snapshot();
            self.cache.drop_replicated(&at);
            self.links.prune(&at);
        }
    }
}

/// Secret of a token, never empty.
fn secret_of(token: Option<&Token>) -> SecretRef<'_> {
    let secret = token.map(|token| token.reveal().as_bytes());
    SecretRef(secret.filter(|secret| !secret.is_empty()).unwrap_or(ANONYMOUS_SECRET.as_bytes()))
}

fn server_token(at: &Tables) -> Token {
    let entry = at.record::<SystemMetadataEntry>(&[SERVER_TOKEN.as_bytes()], &mut WatchSet::off()).1;
    entry.map(|entry| Token::new(entry.value.clone())).unwrap_or_default()
}

/// Policy of `acl.tokens.agent_recovery`.
fn recovery_policy(node: &GoStr) -> Source {
    let node = node.to_str_lossy();
    let rules = format!(r#"agent {} {{ policy = "write" }} node_prefix "" {{ policy = "read" }}"#, GoQuoted(&node));
    Source::Stored(Arc::new(AclPolicy { rules: rules.into(), ..AclPolicy::default() }))
}
