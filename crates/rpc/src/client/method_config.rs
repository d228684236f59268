//! Settings for individual methods and services, like `methodConfig` in gRPC's service config.
use std::{
    collections::BTreeMap,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    time::Duration,
};

use proconsul_router::RetryPolicy;

use super::{Servers, time_limits::CallLimits};

/// The idempotency, the timeout and the retry policy of a method or a service, like `methodConfig` in gRPC's service config.
///
/// Pass it to [`ClientBuilder::method_config`](crate::ClientBuilder::method_config). It does not apply to watches.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
#[must_use = "pass the settings to `ClientBuilder::method_config`"]
pub struct MethodConfig {
    pub(super) is_repeatable: bool,
    timeout: Option<Duration>,
    pub(super) retry: Option<RetryPolicy>,
}

impl MethodConfig {
    /// Returns an empty configuration, which leaves the client's behaviour unchanged.
    pub fn new() -> Self {
        Self::default()
    }

    /// Declares that the method is idempotent: a read, or a write with an idempotency key.
    ///
    /// Its calls are then retried after a lost connection, and hedged if their server stops responding to pings. They are also
    /// load-balanced under [`Balance::StickyWrites`](crate::Balance::StickyWrites). A call is not retried once its response has begun.
    ///
    /// ```
    /// let config = proconsul_rpc::MethodConfig::new().repeatable();
    /// ```
    pub fn repeatable(self) -> Self {
        Self { is_repeatable: true, ..self }
    }

    /// Sets the timeout of each call, including all its attempts and its streams. The deadline is sent to the server. If you also set a
    /// timeout on the call or on the client, the shortest one applies.
    ///
    /// ```
    /// let config = proconsul_rpc::MethodConfig::new().timeout(std::time::Duration::from_secs(2));
    /// ```
    pub fn timeout(self, timeout: Duration) -> Self {
        Self { timeout: Some(timeout), ..self }
    }

    /// Retries a call that fails with one of the policy's statuses before its response has begun.
    ///
    /// The policy applies even if the method is not repeatable, so the handler may run more than once.
    ///
    /// ```
    /// use proconsul_rpc::{Code, MethodConfig, RetryPolicy};
    ///
    /// let config = MethodConfig::new().retry(RetryPolicy::on([Code::Unavailable]).max_attempts(4));
    /// ```
    pub fn retry(self, policy: RetryPolicy) -> Self {
        Self { retry: Some(policy), ..self }
    }

    /// Applies this configuration's timeout to a call's limits. With `timeouts_as_defaults`, it does nothing if the call has its own time
    /// limit.
    pub(super) fn limit(&self, limits: &mut CallLimits, servers: &Servers) {
        if let Some(timeout) = self.timeout.filter(|_| !(servers.replaces_timeouts && limits.has_own())) {
            limits.shorten(&CallLimits::of_timeout(timeout));
        }
    }
}

/// The method configurations by name. A name is a method, a service, or the empty string for all methods.
#[derive(Debug, Default)]
pub(super) struct MethodConfigs(BTreeMap<Box<str>, Entry>);

#[derive(Debug)]
struct Entry {
    config: MethodConfig,
    /// True once the method or service name under which this entry is configured has matched a call, or has been logged as a likely
    /// misspelling. The search for misspelled names skips such an entry.
    is_checked: AtomicBool,
}

impl MethodConfigs {
    pub(super) fn insert(&mut self, name: &str, config: MethodConfig) {
        self.0.insert(name.trim_matches('/').into(), Entry { config, is_checked: AtomicBool::new(false) });
    }

    /// Returns the most specific settings for `Service.Method` or `/package.Service/Method`. As in gRPC, settings are not merged.
    #[inline]
    pub(super) fn of(&self, method: &str) -> Option<&MethodConfig> {
        if self.0.is_empty() {
            return None;
        }
        let (method, separator) = method.strip_prefix('/').map_or((method, '.'), |path| (path, '/'));
        let service = method.rsplit_once(separator).map_or("", |(service, _)| service);
        // `parts` is how many components the name has without its package: two for `Service/Method`, and one for `Service`.
        for (name, parts) in [(method, 2), (service, 1)] {
            if let Some(entry) = self.0.get(name) {
                // Write only if the flag is unset. A write for every call would bounce the cache line between threads.
                if !entry.is_checked.load(Relaxed) {
                    entry.is_checked.store(true, Relaxed);
                }
                return Some(&entry.config);
            }
            self.warn_of_near_misses(name, parts);
        }
        self.0.get("").map(|entry| &entry.config)
    }

    /// Logs a warning if a name that was passed to `method_config` looks like a misspelling of `called`, the method or service of a call.
    /// Each name is reported at most once.
    ///
    /// That is the case if their last `parts` components are equal, so that they differ only in the package or the separator.
    fn warn_of_near_misses(&self, called: &str, parts: usize) {
        for (configured, entry) in self.0.iter().filter(|(_, entry)| !entry.is_checked.load(Relaxed)) {
            let is_near = configured.rsplit(['.', '/']).take(parts).eq(called.rsplit(['.', '/']).take(parts));
            if is_near && !entry.is_checked.swap(true, Relaxed) {
                tracing::warn!(
                    %configured,
                    called,
                    "a method_config does not apply, because its name has another package or separator: use the called name"
                );
            }
        }
    }
}
