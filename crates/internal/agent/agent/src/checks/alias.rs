//! Copies the health of another service or node.
use std::{sync::Arc, time::Duration};

use proconsul_msgpack::GoStr;
use proconsul_structs::{
    Token,
    check::{CRITICAL, HealthCheck, PASSING, WARNING},
};
use proconsul_types::internal::GoQuoted;
use tokio::time::{sleep, timeout};

use super::{CheckSpec, Status, remote_nodes::RemoteNodes, runner::Reporter};

/// Longest time between two evaluations.
pub(super) const REFRESH_INTERVAL: Duration = Duration::from_secs(60);

/// Shortest time between two evaluations. It limits the work of aliases that follow each other in a circle.
pub(super) const EVALUATION_PAUSE: Duration = Duration::from_millis(20);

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

    pub(super) async fn run(self, nodes: Arc<RemoteNodes>, reporter: Reporter) {
        match self.node.is_empty() {
            true => self.follow_local(reporter).await,
            false => Box::pin(self.follow_remote(&nodes, reporter)).await,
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

    async fn follow_remote(&self, nodes: &Arc<RemoteNodes>, mut reporter: Reporter) {
        let (node, mut results) = nodes.follow(&self.node, &self.token);
        while results.changed().await.is_ok() {
            let Some(result) = results.borrow_and_update().clone() else { continue };
            let (status, output) = match result {
                Ok(health) => {
                    let checks = health.decisive(&self.service_id);
                    let exists =
                        self.has_own_check(&checks) || Box::pin(node.has_service(&health, &self.service_id)).await;
                    self.evaluate(&checks, exists)
                }
                Err(error) => (Status::Critical, format!("Failure checking aliased node or service: {error}").into()),
            };
            reporter.report(status, output);
        }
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
        let name = String::from_utf8_lossy(failing.name.get(..self.output_bytes_max).unwrap_or(&failing.name));
        let mut output = format!("Aliased check {} failing: ", GoQuoted(&name)).into_bytes();
        output.extend(failing.output.iter().take(self.output_bytes_max));
        // An alias of itself would otherwise grow with each evaluation.
        output.truncate(self.output_bytes_max);
        (status, output.into())
    }
}
