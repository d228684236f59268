//! A call whose channel chooses the server itself. The engine decides on its attempts, with Consul's service config as the policy.
use futures_util::FutureExt;
use http::{Request, Response};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, timeout_at};
use tonic::{Code, Status, body::Body};

use super::{
    GrpcChannel, GrpcOptions,
    answer::{self, AnswerBody},
    overload::Overload,
    retry::ServiceConfig,
    span,
    transport::{GrpcRequest, retryable_status},
};
use crate::engine::{RetryBudget, Retrying};

/// Extension of a request that may run twice. After a lost connection, the channel sends it again at once, on a new connection.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct Repeatable;

/// Chooses the server of each attempt.
pub trait Target: Sync {
    /// Returns the server for the next attempt. `None`: there is none before `deadline`, or none soon.
    fn next(&self, deadline: Option<Instant>) -> impl Future<Output = Option<Server>> + Send;

    /// Returns the retry budget of all its calls.
    fn budget(&self) -> &Mutex<RetryBudget>;
}

/// A server that an attempt goes to.
pub struct Server {
    /// Its channel.
    pub channel: GrpcChannel,
    /// Told when the server sheds load.
    pub overload: Overload,
}

/// Makes a call: until its deadline, and as often as the policy of `options` allows.
pub async fn call(
    target: &impl Target,
    options: &GrpcOptions,
    request: Request<Body>,
) -> Result<Response<AnswerBody>, Status> {
    let (mut parts, body) = request.into_parts();
    let span = span::begin(&mut parts, true);
    let request = GrpcRequest::new(parts, body);
    let mut result = until(request.deadline, repeat(target, options, &request))
        .await
        .unwrap_or_else(|| Err(answer::deadline_exceeded(false)));
    request.body.settle();
    span::end(span, &mut result);
    result
}

/// Returns `None` if the deadline passes first.
pub(super) async fn until<F: Future>(deadline: Option<Instant>, future: F) -> Option<F::Output> {
    match deadline {
        None => Some(future.await),
        Some(deadline) => timeout_at(deadline, future).await.ok(),
    }
}

async fn repeat(
    target: &impl Target,
    options: &GrpcOptions,
    request: &GrpcRequest,
) -> Result<Response<AnswerBody>, Status> {
    let mut last = answer::no_answer(Code::Unavailable, "no server is connected to");
    let mut policy = ServiceConfig {
        options,
        path: request.parts.uri.path(),
        is_declared_repeatable: request.is_repeatable,
        made: 0,
    };
    let mut retrying = Retrying::new(policy.rules(), target.budget(), options.random);
    let mut may_have_run = false;
    while let Some(Server { channel, overload }) = target.next(request.deadline).await {
        let mut result = Box::pin(channel.send(request)).await;
        let failure = match &mut result {
            Ok(response) => {
                response.body_mut().overload = Some(overload.clone());
                response.body_mut().detach_upload();
                retryable_status(response)
            }
            Err(status) => Some(status.clone()),
        };
        retrying.ended(failure.is_none());
        let Some(status) = failure else { return result };
        overload.ended_with(status.code());
        let verdict = policy.judge(&status);
        may_have_run |= answer::may_have_run(&status) != Some(false);
        last = if policy.made > 1 && result.is_err() { answer::with_outcome(status, may_have_run) } else { status };
        // The response gives up its place among the channel's calls before a pause.
        let mut result = Some(result);
        let pause = |pause| {
            tracing::debug!(server = %channel.server(), code = ?last.code(), ?pause, "the call is attempted again");
            result = None;
            sleep(pause).map(|()| false)
        };
        if !request.body.is_whole() || !retrying.again(verdict, pause).await {
            return result.and_then(Result::ok).ok_or(last);
        }
    }
    Err(last)
}
