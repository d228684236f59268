//! Retries for the unary gRPC calls that an agent makes on behalf of its own HTTP API. The caller supplies each attempt as a closure, so an
//! attempt need not use a connection.
use std::time::Duration;

use parking_lot::Mutex;
use tonic::Status;

use crate::{
    Cause, Outgoing, SendOptions,
    attempts::{Driver, FailedAttempt, Picker},
    budget::RetryBudget,
    cause::Fact,
    policy::service_config::{ATTEMPT_PAUSES, GrpcMethod, ServiceConfig},
    request::{RpcRequest, Target},
};

/// Runs `attempt`, and retries it as the gRPC service config of Consul's agents prescribes for the method at `path`. The argument of
/// `attempt` is true for a retry.
///
/// # Errors
/// The status of the last attempt.
pub async fn with_agent_retries<T: Send, F>(path: &str, attempt: impl FnMut(bool) -> F + Send) -> Result<T, Status>
where
    F: Future<Output = Result<T, Status>> + Send,
{
    let GrpcMethod { policy, is_repeatable, .. } = ServiceConfig::method_of_agent(path);
    let call = Outgoing { repeatable: is_repeatable, ..Outgoing::default() };
    let request = RpcRequest::new(Target::Datacenter(""), call, SendOptions::default());
    // Retries have no time limit here. Only the service config's maximum number of attempts ends them.
    let driver = Driver::new(&policy, &request, Duration::MAX, ATTEMPT_PAUSES);
    driver.run(&AgentCall(Mutex::new(attempt))).await.map_err(|error| match error.cause {
        Cause::Grpc(_, status) => status,
        other => Status::unavailable(other.to_string()),
    })
}

struct AgentCall<A>(Mutex<A>);

impl<T: Send, F, A> Picker for AgentCall<A>
where
    A: FnMut(bool) -> F + Send,
    F: Future<Output = Result<T, Status>> + Send,
{
    type Reply = T;

    async fn attempt(&self, driver: &Driver<'_>) -> Result<T, FailedAttempt> {
        let attempt = (self.0.lock())(!driver.is_first());
        attempt.await.map_err(|status| Cause::Grpc(Fact::Answered, status).into())
    }

    /// Provides a fresh budget each time. The service config limits the attempts of each call, and has no budget that calls share.
    fn with_budget<R>(&self, use_budget: impl FnOnce(&mut RetryBudget) -> R) -> R {
        use_budget(&mut RetryBudget::default())
    }

    fn random(&self) -> u64 {
        fastrand::u64(..)
    }
}
