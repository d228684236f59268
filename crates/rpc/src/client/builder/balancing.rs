//! The builder's settings for load balancing, outlier detection and retries.
use std::sync::Arc;

use futures_util::{Stream, StreamExt};
use proconsul_router::{Balancer, FinalStatus, Split};

use super::{ClientBuilder, ext::ClientBuilderExt};
use crate::client::{MethodConfig, discovery::unnamed};

impl ClientBuilder {
    /// Like [`discover_weighted`](Self::discover_weighted), but with traffic splitting, for example for a canary release.
    ///
    /// Each [`Split`] gets a share of the calls in proportion to its weight. Within a split, the servers are grouped into
    /// [priorities](crate::Priority) for failover.
    ///
    /// Servers from [`servers`](Self::servers) join the first priority of the first split.
    ///
    /// ```
    /// use proconsul_rpc::{Client, Priority, Split};
    ///
    /// let at = |host| (std::net::SocketAddr::from(([10, 0, 0, host], 7000)), 1);
    /// let stable = Split::new(99, [Priority::new([at(1), at(2)]), Priority::new([at(101)])]);
    /// let canary = Split::new(1, [Priority::new([at(3)])]);
    /// let builder = Client::builder().discover_splits(futures_util::stream::iter([vec![stable, canary]]));
    /// ```
    pub fn discover_splits(self, lists: impl Stream<Item = Vec<Split>> + Send + 'static) -> Self {
        self.discover_named_splits(lists.map(unnamed))
    }

    /// Sets a custom load-balancing policy instead of a [`Balance`](crate::Balance). The balancer chooses among the healthy servers.
    ///
    /// ```
    /// use proconsul_rpc::{Balancer, Candidate, Client};
    ///
    /// struct LeastRequest;
    ///
    /// impl Balancer for LeastRequest {
    ///     fn pick(&self, _method: &str, servers: &[Candidate<'_>]) -> usize {
    ///         (0..servers.len()).min_by_key(|at| servers[*at].in_flight()).unwrap_or(0)
    ///     }
    /// }
    ///
    /// let builder = Client::builder().balancer(LeastRequest);
    /// ```
    pub fn balancer(self, balancer: impl Balancer) -> Self {
        Self { balancer: Some(Arc::new(balancer)), ..self }
    }

    /// Sets which statuses count against a server in outlier detection. The default is [`is_server_fault`](crate::is_server_fault).
    ///
    /// `is_fault` runs while the client's list of servers is locked. So it must be quick, and must not call the client.
    ///
    /// ```
    /// use proconsul_rpc::{Client, Code, is_server_fault};
    ///
    /// // These servers shed load with RESOURCE_EXHAUSTED.
    /// let builder = Client::builder().server_faults(|status| status.code == Code::ResourceExhausted || is_server_fault(status));
    /// ```
    pub fn server_faults(self, is_fault: impl Fn(&FinalStatus<'_>) -> bool + Send + Sync + 'static) -> Self {
        Self { fault_test: Some(Box::new(is_fault)), ..self }
    }

    /// Sets the [retry budget](crate::guide::calls#waiting-for-a-server-and-the-retry-budget), which limits this client's failovers and
    /// hedged requests together.
    ///
    /// If you set the budget explicitly, it also throttles the retries of a [`RetryPolicy`](crate::RetryPolicy), as gRPC's
    /// `retryThrottling` does. A retry that succeeds does not count against the budget.
    ///
    /// Each call adds `ratio` retries to the budget; the default is 0.2, and a negative ratio counts as 0. The client also has a `reserve`
    /// of retries, which refills within 10 s; the default is 10. A reserve of `u32::MAX` turns throttling off.
    ///
    /// ```
    /// let builder = proconsul_rpc::Client::builder().retry_budget(0.5, 100);
    /// ```
    pub fn retry_budget(self, ratio: f64, reserve: u32) -> Self {
        Self { retry_budget: Some((ratio, reserve)), ..self }
    }

    /// Sets the idempotency, the timeout and the retry policy of a method or a service, like gRPC's service config.
    ///
    /// | `name` | gRPC | net/rpc |
    /// |---|---|---|
    /// | a method | `shop.Shop/Price` | `Shop.Price` |
    /// | a service | `shop.Shop` | `Shop` |
    /// | all methods | empty | empty |
    ///
    /// A call uses only the configuration with the most specific name. Configurations are not merged, so in this example `Buy` is not
    /// repeatable, and has no timeout and no retry policy.
    ///
    /// ```
    /// use std::time::Duration;
    ///
    /// use proconsul_rpc::{Client, Code, MethodConfig, RetryPolicy};
    ///
    /// let reads = MethodConfig::new().repeatable().timeout(Duration::from_secs(2)).retry(RetryPolicy::on([Code::Unavailable]));
    /// let builder = Client::builder().method_config("shop.Shop", reads).method_config("shop.Shop/Buy", MethodConfig::new());
    /// ```
    pub fn method_config(mut self, name: impl AsRef<str>, config: MethodConfig) -> Self {
        self.methods.insert(name.as_ref(), config);
        self
    }
}
