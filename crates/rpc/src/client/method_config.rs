//! Settings of single methods and services, as in the `methodConfig` of gRPC's service config.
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

    /// Declares that the method is a read, or a write with an idempotency key. Its calls are then balanced under the default policy, resent
    /// after a lost connection, and hedged if their server stops responding to pings. A call is not resent once its response has begun.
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

    /// Adds the timeout to the limits of a call.
    pub(super) fn limit(&self, limits: &mut CallLimits, servers: &Servers) {
        if let Some(timeout) = self.timeout.filter(|_| !(servers.replaces_timeouts && limits.has_own())) {
            limits.shorten(&CallLimits::of_timeout(timeout));
        }
    }
}

/// The settings by name: of a method, of a service, or with the empty name of all methods.
#[derive(Debug, Default)]
pub(super) struct MethodConfigs(BTreeMap<Box<str>, Entry>);

#[derive(Debug)]
struct Entry {
    config: MethodConfig,
    /// The name has matched a call, or has had its warning.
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
        // These are the parts of each name that remain without the package.
        for (name, parts) in [(method, 2), (service, 1)] {
            if let Some(entry) = self.0.get(name) {
                // A write for each call would move the entry's memory between the threads.
                if !entry.is_checked.load(Relaxed) {
                    entry.is_checked.store(true, Relaxed);
                }
                return Some(&entry.config);
            }
            self.warn_of_near_misses(name, parts);
        }
        self.0.get("").map(|entry| &entry.config)
    }

    /// Warns once of each configured name that ends in the same `parts` as a called name without settings.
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
