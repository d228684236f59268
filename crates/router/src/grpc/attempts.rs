//! A call on a channel. [`GrpcOptions::retries`] repeats whole calls on top of it, by the service config of Consul's agents.
use std::{future::Future, time::Duration};

use http::{Request, Response};
use tokio::time::{Instant, sleep, timeout_at};
use tonic::{Code, Status, body::Body};

use super::{
    ATTEMPTS_MAX, GrpcChannel, GrpcOptions,
    answer::{self, AnswerBody},
    overload::Overload,
    retry::{self, Pushback},
    span,
    transport::{GrpcRequest, retryable_status},
};

/// Extension of a request that may run twice. After a lost connection, the channel sends it again at once, on a new connection.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct Repeatable;

/// Chooses the server of each attempt.
pub trait Target: Sync {
    /// Returns the server for the next attempt. `None`: there is none before `deadline`, or none soon.
    fn next(&self, deadline: Option<Instant>) -> impl Future<Output = Option<Server>> + Send;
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
    let mut made = 0;
    while let Some(Server { channel, overload }) = target.next(request.deadline).await {
        made += 1;
        let mut result = Box::pin(channel.send(request)).await;
        let (status, pushback) = match &mut result {
            Ok(response) => {
                response.body_mut().overload = Some(overload.clone());
                response.body_mut().detach_upload();
                let Some(status) = retryable_status(response) else { return result };
                (status, Pushback::of(response.headers()))
            }
            Err(status) => (status.clone(), Pushback::Silent),
        };
        overload.ended_with(status.code());
        let is_lost = answer::may_have_run(&status) == Some(true) && !channel.is_routed();
        let pause = match is_lost && request.is_repeatable && made < ATTEMPTS_MAX {
            true => Some(Duration::ZERO),
            false if options.retries => {
                retry::next(request.parts.uri.path(), status.code(), made, pushback, (options.random)())
            }
            false => None,
        };
        // An earlier call may have run.
        last = if made > 1 && result.is_err() { answer::with_outcome(status, true) } else { status };
        let Some(pause) = pause.filter(|_| request.body.is_whole()) else { return result.map_err(|_| last) };
        tracing::debug!(server = %channel.server(), code = ?last.code(), made, ?pause, "the call is attempted again");
        drop(result);
        sleep(pause).await;
    }
    Err(last)
}
