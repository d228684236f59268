//! Copies the health of another service or node.
use std::time::Duration;

use proconsul_backend::{Backend, Origin, SharedBackend};
use proconsul_msgpack::GoStr;
use proconsul_structs::{
    Token,
    catalog::NodeSpecificRequest,
    check::{CRITICAL, HealthCheck, PASSING, WARNING},
    methods::{catalog::NodeServices, health::NodeChecks},
    query::QueryOptions,
};
use proconsul_types::{GoQuoted, backoff::pause_after};
use tokio::time::{sleep, timeout};

use super::{CheckSpec, Status, runner::Reporter};

/// Longest time between two evaluations.
const REFRESH_INTERVAL: Duration = Duration::from_secs(60);

/// Shortest time between two evaluations. It limits the work of aliases that follow each other in a circle.
const EVALUATION_PAUSE: Duration = Duration::from_millis(20);

/// Failed queries in a row that are repeated without a backoff.
const FAILURES_BEFORE_BACKOFF: u32 = 3;

/// Room in the output for the text around the copied output.
const OUTPUT_MARGIN_BYTES: usize = 1024;

/// Service or node whose health an alias check copies.
pub(super) struct Alias {
    /// Empty for this node.
    node: GoStr,
    /// Empty for the node as a whole.
    service_id: GoStr,
    token: Token,
    output_bytes_max: usize,
}

impl Alias {
    pub(super) fn new(spec: &CheckSpec) -> Self {
        Self {
            node: spec.definition.alias_node.clone(),
            service_id: spec.definition.alias_service.clone(),
            token: Token::new(spec.token.clone()),
            output_bytes_max: spec.output_limit() + OUTPUT_MARGIN_BYTES,
        }
    }

    pub(super) async fn run(self, backend: SharedBackend, datacenter: GoStr, reporter: Reporter) {
        match self.node.is_empty() {
            true => self.follow_local(reporter).await,
            false => Box::pin(self.follow_remote(backend, datacenter, reporter)).await,
        }
    }

    async fn follow_local(&self, mut reporter: Reporter) {
        let mut changes = reporter.sink().local_changes();
        loop {
            changes.mark_unchanged();
            let mut health = reporter.sink().local_health(&self.service_id);
            // Whoever may read a service may read the checks of its node too, in `/v1/agent/health/service/`.
            for check in
                health.checks.iter_mut().filter(|check| !check.service_id.is_empty() && check.status != PASSING)
            {
                if !reporter.sink().may_read(&check.service_name).await {
                    (check.name, check.output) = ("hidden".into(), "the token of this check lacks service:read".into());
                }
            }
            let (status, output) = self.evaluate(&health.checks.iter().collect::<Vec<_>>(), health.service_exists);
            drop(health);
            reporter.report(status, output);
            sleep(EVALUATION_PAUSE).await;
            if let Ok(Err(_agent_is_gone)) = timeout(REFRESH_INTERVAL, changes.changed()).await {
                return;
            }
        }
    }

    async fn follow_remote(&self, backend: SharedBackend, datacenter: GoStr, mut reporter: Reporter) {
        let query_options = QueryOptions {
            token: self.token.clone(),
            allow_stale: true,
            max_query_time: REFRESH_INTERVAL.into(),
            ..Default::default()
        };
        let request = NodeSpecificRequest { datacenter, node: self.node.clone(), query_options, ..Default::default() };
        let mut checks = backend.watch::<NodeChecks>(Origin::local(), request.clone());
        let mut failures = 0u32;
        loop {
            match checks.next().await {
                Ok(reply) => {
                    failures = 0;
                    let checks: Vec<&HealthCheck> =
                        reply.health_checks.iter().flatten().map(|check| &*check.0).collect();
                    let exists = self.has_own_check(&checks) || self.exists_remotely(&backend, &request).await;
                    let (status, output) = self.evaluate(&checks, exists);
                    reporter.report(status, output);
                }
                Err(error) => {
                    failures = failures.saturating_add(1);
                    // A blocking query would leave the failure in the output until the next change.
                    checks = backend.watch::<NodeChecks>(Origin::local(), request.clone());
                    if failures > 1 {
                        reporter.report(
                            Status::Critical,
                            format!("Failure checking aliased node or service: {error}").into(),
                        );
                    }
                }
            }
            sleep(match failures.saturating_sub(FAILURES_BEFORE_BACKOFF) {
                0 => EVALUATION_PAUSE,
                failures => pause_after(failures, Duration::from_secs(2), REFRESH_INTERVAL),
            })
            .await;
        }
    }

    /// As in Consul, only a node that is known and lacks the service counts as proof that the service does not exist.
    async fn exists_remotely(&self, backend: &SharedBackend, request: &NodeSpecificRequest) -> bool {
        let node = backend
            .call::<NodeServices>(Origin::local(), request.clone())
            .await
            .ok()
            .and_then(|reply| reply.node_services);
        node.is_none_or(|node| node.services.iter().flatten().any(|(_, service)| service.0.id == self.service_id))
    }

    fn has_own_check(&self, checks: &[&HealthCheck]) -> bool {
        checks.iter().any(|check| check.service_id == self.service_id)
    }

    /// Returns the worst status among the checks of the service and of its node.
    fn evaluate(&self, checks: &[&HealthCheck], service_exists: bool) -> (Status, GoStr) {
        if !service_exists && !self.has_own_check(checks) {
            return (
                Status::Critical,
                format!("Service {} could not be found on node {}", self.service_id, self.node).into(),
            );
        }
        let relevant =
            || checks.iter().filter(|check| check.service_id.is_empty() || check.service_id == self.service_id);
        let critical = relevant().find(|check| check.status == CRITICAL).map(|check| (Status::Critical, check));
        let warning = || relevant().rfind(|check| check.status == WARNING).map(|check| (Status::Warning, check));
        let Some((status, failing)) = critical.or_else(warning) else {
            return (
                Status::Passing,
                if relevant().next().is_some() { "All checks passing." } else { "No checks found." }.into(),
            );
        };
        let mut output = format!("Aliased check {} failing: ", GoQuoted(&failing.name.to_str_lossy())).into_bytes();
        output.extend_from_slice(&failing.output);
        // An alias of itself would otherwise grow with each evaluation.
        output.truncate(self.output_bytes_max);
        (status, output.into())
    }
}
