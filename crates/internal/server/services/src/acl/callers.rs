//! Counts each call for its token, and enforces the token's rate limits.
//!
//! Both happen at the server that handles the call, after the token is resolved. A forwarded call therefore counts once, whatever program
//! forwards it, and the leader's buckets limit a token's writes for the whole datacenter.
mod refusals; // delays rate-limit errors

use std::{
    borrow::Cow,
    net::SocketAddr,
    sync::{Arc, OnceLock},
    time::{Duration, Instant},
};

use metrics::Counter;
use parking_lot::Mutex;
use proconsul_backend::ErrorKind;
use proconsul_layers::{
    CallerRates, LimitMode, RequestLimits,
    internal::{CallerLimits, Charge, RequestLimitsExt as _},
};
use proconsul_msgpack::GoStr;
use proconsul_netrpc::Fault;
use proconsul_state::acl::ANONYMOUS_ACCESSOR;
use proconsul_structs::Token;
use proconsul_types::{MethodRow, Operation, Rejected, internal::metric};

use self::refusals::HeldRefusals;
use super::{
    AclSettings, Resolver,
    resolver::SERVER_TOKEN,
    usage::{Account, Usage, now_ms},
};
use crate::{Access, Leadership, Rights};

/// Methods by which an agent or a secondary datacenter resolves a token with that token itself. Consul takes any error of theirs for an
/// outage, so a token that could exhaust them would earn `acl.down_policy`, and outlive its deletion.
const RESOLUTION: [&str; 3] = ["ACL.TokenRead", "ACL.PolicyResolve", "ACL.RoleResolve"];

/// Methods by which a secondary datacenter replicates. With `acl:write`, which a replication token has, only an override limits them.
const REPLICATION: [&str; 11] = [
    "ACL.PolicyBatchRead",
    "ACL.PolicyList",
    "ACL.RoleList",
    "ACL.TokenBatchRead",
    "ACL.TokenList",
    "ConfigEntry.ListAll",
    "ConnectCA.Roots",
    "ConnectCA.SignIntermediate",
    "FederationState.Apply",
    "FederationState.List",
    "Intention.List",
];

/// Methods that need no token, so that agents and clients which have a token call them without it. The anonymous token's limit would
/// let anybody stop all logins and leaf certificates.
const WITHOUT_TOKEN: [&str; 5] = [
    "ACL.BootstrapTokens",
    "ACL.Login",
    "AutoConfig.InitialConfiguration",
    "Catalog.ListDatacenters",
    "ConnectCA.Roots",
];

/// Methods that an agent calls for its own node, anonymously if it has no token. A server cannot tell these calls from a client's, so
/// they are not exempt: each address has a bucket for each method, which no other anonymous call can empty.
const AGENT_TASKS: [&str; 8] = [
    "AutoEncrypt.Sign",
    "Catalog.Deregister",
    "Catalog.NodeServiceList",
    "Catalog.Register",
    "ConfigEntry.ResolveServiceConfig",
    "ConnectCA.Sign",
    "Coordinate.Update",
    "Health.NodeChecks",
];

/// Least rate of such a bucket, in calls a second. Above it, the anonymous token's rate applies.
const AGENT_TASK_RATE_MIN: f64 = 100.0;

/// Least time between two warnings of exceeded rates.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// The usage and the limits of a server's callers.
pub struct Callers {
    /// `None`: `acl.enable_token_usage` is off.
    usage: Option<Usage>,
    limits: CallerLimits,
    /// Buckets by address, for tokens that do not exist. They are apart so that such calls cannot fill the table of real tokens.
    unknown_limits: CallerLimits,
    /// Buckets by address and method, for anonymous calls of [`AGENT_TASKS`].
    agent_limits: CallerLimits,
    /// The rates that all callers share.
    request_limits: OnceLock<Arc<RequestLimits>>,
    held_refusals: Arc<HeldRefusals>,
    leadership: Arc<dyn Leadership>,
    unknown_calls: Counter,
    warned: Mutex<Option<Instant>>,
}

/// Admission's record of a call, in both RPC systems. The audit log, the token's usage and its limits all get it through
/// [`Authorizers::account_for`](crate::Authorizers::account_for). It only borrows, so a call that is not audited allocates nothing for it.
pub struct ResolvedCall<'a> {
    /// The row by which the call counts as a read or a write.
    pub method: &'a MethodRow,
    /// The address of the caller, or of the server that has forwarded the call.
    pub peer: SocketAddr,
    /// The token that was resolved.
    pub token: Option<&'a Token>,
    /// Its permissions, or its refusal.
    pub rights: Result<&'a Rights, &'a Fault>,
}

/// A call that is counted, before its handler has returned.
///
/// A costly read is interrupted by unwinding, and starts again on the pool. A ticket that is dropped by that takes its count back.
#[must_use]
pub struct Ticket<'a> {
    limits: &'a CallerLimits,
    charge: Option<Charge>,
    is_read: bool,
    account: Option<Arc<Account>>,
}

/// The account of a call's token, for what happens after its admission. It is empty while usage is not counted.
#[derive(Default)]
pub struct TokenUse(Option<Arc<Account>>);

/// Counts a blocking query or a stream as open until it is dropped.
pub struct OpenUse(Arc<Account>);

impl Callers {
    pub(super) fn new(settings: &AclSettings, leadership: Arc<dyn Leadership>) -> Self {
        let callers = Self {
            usage: settings.enable_token_usage.then(|| Usage::new(now_ms())),
            limits: CallerLimits::default(),
            unknown_limits: CallerLimits::default(),
            agent_limits: CallerLimits::default(),
            request_limits: OnceLock::new(),
            held_refusals: Arc::default(),
            leadership,
            unknown_calls: metrics::counter!(metric::ACL_TOKEN_UNKNOWN.name),
            warned: Mutex::default(),
        };
        callers.set_rates(&settings.token_limits);
        callers
    }

    /// Replaces `limits.token_limits`, as on SIGHUP.
    pub fn set_rates(&self, rates: &CallerRates) {
        let mut by_address = rates.clone();
        by_address.overrides.clear();
        let mut by_token = by_address.clone();
        by_token.overrides.extend(rates.overrides.iter().map(|(id, own)| (limit_key(id).into_owned(), *own)));
        self.limits.set(by_token);
        self.unknown_limits.set(by_address);

        let mut of_agents = CallerRates::default();
        of_agents.each = *rates.overrides.get(ANONYMOUS_ACCESSOR).unwrap_or(&rates.each);
        for rate in [&mut of_agents.each.read_rate, &mut of_agents.each.write_rate] {
            if *rate >= 0.0 {
                *rate = rate.max(AGENT_TASK_RATE_MIN);
            }
        }
        self.agent_limits.set(of_agents);
    }

    pub(super) fn attach_request_limits(&self, limits: &Arc<RequestLimits>) {
        self.request_limits.get_or_init(|| Arc::clone(limits));
    }

    /// Returns a call that its token's limit has refused to `limits.request_limits`, which has counted it before its token was known.
    /// As in Consul, those limits do not count snapshots.
    pub(super) fn give_back(&self, method: &MethodRow) {
        if let Some(limits) = self.request_limits.get().filter(|_| !method.name.starts_with("Snapshot.")) {
            limits.give_back(method.operation);
        }
    }

    /// Returns the wait before `peer` gets the refusal of a call.
    pub fn hold_refusal(&self, peer: SocketAddr) -> impl Future<Output = ()> + Send + use<> {
        self.held_refusals.hold(peer)
    }

    /// Returns the counts; `None`: `acl.enable_token_usage` is off.
    pub fn usage(&self) -> Option<&Usage> {
        self.usage.as_ref()
    }

    /// Returns false while calls are neither counted nor limited.
    #[inline]
    pub(super) fn is_active(&self) -> bool {
        self.usage.is_some() || self.limits.is_enabled()
    }

    /// Notes that a token was resolved for something other than a call of its holder, such as a prepared query that has captured it.
    pub(crate) fn touch(&self, rights: &Rights) {
        if let Some(usage) = &self.usage {
            usage.touch(&accessor_of(rights), now_ms());
        }
    }

    /// Notes the use of a token by a call that another datacenter handles.
    pub(super) fn touch_forwarded(&self, accessor: &GoStr) -> TokenUse {
        TokenUse(self.usage.as_ref().map(|usage| usage.touched(accessor, now_ms())))
    }

    /// Counts a call of `peer` with these permissions.
    ///
    /// # Errors
    /// The token has exceeded a rate that is enforced.
    pub(super) fn admit(&self, rights: &Rights, method: &MethodRow, peer: SocketAddr) -> Result<Ticket<'_>, Rejected> {
        let accessor = accessor_of(rights);
        let is_read = method.changes_nothing();
        let account =
            self.usage.as_ref().map(|usage| usage.count(&accessor, is_read, peer.ip().to_canonical(), now_ms()));
        let mut ticket = Ticket { limits: &self.limits, charge: None, is_read, account };
        if !self.limits.is_enabled() {
            return Ok(ticket);
        }
        let accessor = &*accessor.to_str_lossy();
        let is_replication = || REPLICATION.contains(&method.name) && rights.allows(Access::AclWrite);
        if accessor == SERVER_TOKEN
            || RESOLUTION.contains(&method.name)
            || (is_replication() && !self.limits.has_override(&limit_key(accessor)))
        {
            return Ok(ticket);
        }
        let taken = match accessor {
            ANONYMOUS_ACCESSOR if WITHOUT_TOKEN.contains(&method.name) => Ok(None),
            ANONYMOUS_ACCESSOR if AGENT_TASKS.contains(&method.name) => {
                ticket.limits = &self.agent_limits;
                ticket.limits.take(&format!("{} from {}", method.name, peer.ip()), method.operation)
            }
            // All tokens that cannot be resolved have this accessor ID.
            Resolver::DOWN_ACCESSOR => {
                ticket.limits = &self.unknown_limits;
                ticket.limits.take(&format!("unresolved tokens from {}", peer.ip()), method.operation)
            }
            _ => self.limits.take(&limit_key(accessor), method.operation),
        };
        match taken {
            Ok(charge) => ticket.charge = charge,
            Err(mode) => {
                ticket.account.iter().for_each(|account| account.0.lock().limited += 1);
                self.exceeded(accessor, method, mode)?;
            }
        }
        Ok(ticket)
    }

    /// Counts a call whose token was refused with `fault`, if that says that the token does not exist.
    ///
    /// # Errors
    /// The caller's address has exceeded the rate of a single token with such calls.
    #[cold]
    pub(super) fn count_unknown(&self, fault: &Fault, method: &MethodRow, peer: SocketAddr) -> Result<(), Rejected> {
        let is_resolution = RESOLUTION.contains(&method.name);
        // A server that asks its leader for a token counts the call itself. Its own calls have no port.
        if ErrorKind::of(&fault.text) != ErrorKind::UnknownToken || (is_resolution && peer.port() == 0) {
            return Ok(());
        }
        let address = peer.ip().to_canonical();
        self.unknown_calls.increment(1);
        self.usage.iter().for_each(|usage| usage.count_unknown(address, now_ms()));
        if is_resolution || !self.unknown_limits.is_enabled() {
            return Ok(());
        }
        let caller = format!("unknown tokens from {address}");
        self.unknown_limits
            .take(&caller, method.operation)
            .map(drop)
            .or_else(|mode| self.exceeded(&caller, method, mode))
    }

    /// Reports a call beyond its rate, and returns Consul's refusal if the rate is enforced.
    #[cold]
    fn exceeded(&self, caller: &str, method: &MethodRow, mode: LimitMode) -> Result<(), Rejected> {
        let is_write = method.operation == Operation::Write;
        let limit_type = if is_write { "token/write" } else { "token/read" };
        metrics::counter!(metric::RPC_RATE_LIMIT_EXCEEDED.name,
            "limit_type" => limit_type, "op" => method.name, "mode" => mode.as_str())
        .increment(1);
        if let Some(mut warned) = self.warned.try_lock()
            && warned.is_none_or(|at| at.elapsed() >= WARNING_INTERVAL)
        {
            *warned = Some(Instant::now());
            tracing::warn!(
                accessor_id = caller,
                rpc = method.name,
                mode = mode.as_str(),
                "a token exceeds limits.token_limits: `proconsul acl token usage` lists all that do"
            );
        }
        if mode != LimitMode::Enforcing {
            return Ok(());
        }
        self.give_back(method);
        Err(if is_write && self.leadership.leads() { Rejected::RateLimitedAtLeader } else { Rejected::RateLimited })
    }
}

/// Returns the name of a token in the limits. An accessor ID is a UUID, in which letter case has no meaning.
fn limit_key(accessor: &str) -> Cow<'_, str> {
    if accessor.bytes().any(|byte| byte.is_ascii_uppercase()) {
        accessor.to_ascii_lowercase().into()
    } else {
        accessor.into()
    }
}

fn accessor_of(rights: &Rights) -> GoStr {
    rights.accessor().unwrap_or(GoStr::from_static(ANONYMOUS_ACCESSOR))
}

impl Ticket<'_> {
    /// Makes the count final.
    pub fn keep(mut self) -> TokenUse {
        self.charge = None;
        TokenUse(self.account.take())
    }
}

impl Drop for Ticket<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.charge.into_iter().for_each(|charge| self.limits.give_back(charge));
            if let Some(account) = &self.account {
                let mut counts = account.0.lock();
                *if self.is_read { &mut counts.reads } else { &mut counts.writes } -= 1;
            }
        }
    }
}

impl TokenUse {
    /// Returns true if there is an account to count in.
    pub fn is_counted(&self) -> bool {
        self.0.is_some()
    }

    /// Counts the call as denied, if this text of its error says so.
    pub fn count_error(&self, text: &[u8]) {
        if let Some(account) = &self.0
            && ErrorKind::of(&text[..text.len().min(512)]) == ErrorKind::PermissionDenied
        {
            account.0.lock().denied += 1;
        }
    }

    /// Counts the call as open.
    pub fn open(self) -> Option<OpenUse> {
        self.0.inspect(|account| account.0.lock().open += 1).map(OpenUse)
    }
}

impl Drop for OpenUse {
    fn drop(&mut self) {
        self.0.0.lock().close(now_ms());
    }
}

#[cfg(test)]
mod tests {
    use proconsul_structs::{METHODS, methods::find};
    use proconsul_types::WireText;

    use super::*;
    use crate::{Authorizer, LeadershipFacts};

    struct Leader;

    impl Leadership for Leader {
        fn facts(&self) -> LeadershipFacts {
            LeadershipFacts::default()
        }

        fn leads(&self) -> bool {
            true
        }
    }

    /// A token with this accessor ID. Those that begin with `admin` may do everything.
    struct Named(&'static str);

    impl Authorizer for Named {
        fn allows(&self, _: Access<'_>) -> bool {
            self.0.starts_with("admin")
        }

        fn accessor(&self) -> Option<GoStr> {
            Some(self.0.into())
        }
    }

    const PEER: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(std::net::Ipv4Addr::LOCALHOST), 9);

    fn row(name: &str) -> &'static MethodRow {
        &METHODS[usize::from(find(name).unwrap())]
    }

    fn callers(token_limits: CallerRates) -> Callers {
        Callers::new(&AclSettings { token_limits, ..AclSettings::default() }, Arc::new(Leader))
    }

    fn admit<'a>(callers: &'a Callers, token: &'static str, method: &str) -> Result<Ticket<'a>, Rejected> {
        callers.admit(&Rights::new(Arc::new(Named(token))), row(method), PEER)
    }

    #[test]
    fn resolution_replication_and_the_servers_own_token_are_not_limited() {
        assert!(RESOLUTION.iter().chain(&REPLICATION).all(|name| find(name).is_some()));
        let callers = callers(CallerRates::enforcing(0.0, 0.0).with_override("admin-limited", 0.0, 0.0));
        for (token, method, expected) in [
            ("a", "KVS.Get", Some(Rejected::RateLimited)),
            ("a", "KVS.Apply", Some(Rejected::RateLimitedAtLeader)),
            ("a", "Status.Leader", None),
            ("a", "ACL.TokenRead", None),
            ("a", "ConfigEntry.ListAll", Some(Rejected::RateLimited)),
            ("admin", "ConfigEntry.ListAll", None),
            ("admin", "KVS.Get", Some(Rejected::RateLimited)),
            ("admin-limited", "ConfigEntry.ListAll", Some(Rejected::RateLimited)),
            (SERVER_TOKEN, "KVS.Apply", None),
        ] {
            assert_eq!(admit(&callers, token, method).err(), expected, "{token} {method}");
        }
    }

    #[test]
    fn a_limit_applies_to_its_token_in_any_letter_case() {
        for (in_config, in_token) in [("AB12", "ab12"), ("ab12", "AB12"), ("AB12", "AB12")] {
            let callers = callers(CallerRates::enforcing(-1.0, -1.0).with_override(in_config, 0.0, 0.0));
            assert!(admit(&callers, in_token, "KVS.Get").is_err(), "{in_config}, {in_token}");
        }
    }

    #[test]
    fn anonymous_calls_use_up_neither_logins_nor_the_tasks_of_agents() {
        let callers = callers(CallerRates::enforcing(-1.0, -1.0).with_override(ANONYMOUS_ACCESSOR, 0.0, 0.0));
        let is_admitted = |method| admit(&callers, ANONYMOUS_ACCESSOR, method).is_ok();
        assert!(!is_admitted("KVS.Get"));
        assert!(!(0..100_000).all(|_| is_admitted("Catalog.Register")), "a flood of a task's method is limited");
        for method in WITHOUT_TOKEN.into_iter().chain(AGENT_TASKS).filter(|name| *name != "Catalog.Register") {
            assert!(is_admitted(method), "{method}");
        }
        let anonymous = Rights::new(Arc::new(Named(ANONYMOUS_ACCESSOR)));
        assert!(callers.admit(&anonymous, row("Catalog.Register"), ([192, 0, 2, 1], 9).into()).is_ok());
    }

    #[test]
    fn an_interrupted_read_is_neither_counted_nor_charged() {
        // One call in an hour.
        let callers = callers(CallerRates::enforcing(1.0 / 3600.0, -1.0));
        let interrupted = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
            let _ticket = admit(&callers, "a", "KVS.List");
            std::panic::resume_unwind(Box::new(()))
        }));
        assert!(interrupted.is_err());
        assert_eq!([0; 2].map(|_| admit(&callers, "a", "KVS.List").is_ok()), [true, false]);
        let counts = &callers.usage().unwrap().tokens(0)[0];
        assert_eq!((counts.reads, counts.limited), (2, 1));
    }

    #[test]
    fn unknown_tokens_are_counted_and_limited_by_address_but_their_lookup_is_not_limited() {
        let callers = callers(CallerRates::enforcing(0.0, 0.0));
        let count = |text: WireText, method| callers.count_unknown(&text.into(), row(method), PEER).err();
        assert_eq!(count(WireText::ACL_NOT_FOUND, "KVS.Get"), Some(Rejected::RateLimited));
        assert_eq!(count(WireText::ACL_NOT_FOUND, "ACL.TokenRead"), None);
        assert_eq!(count(WireText::NO_LEADER, "KVS.Get"), None);
        assert_eq!(callers.usage().unwrap().unknown()[0].calls, 2);
    }
}
