//! Reports the final status of a call whose response is still streaming. That status arrives in gRPC's trailers, or at the end of a net/rpc
//! stream.
use std::{
    fmt,
    sync::{Arc, Weak},
    time::{Duration, Instant},
};

use super::{
    Attempt, Inner, OpenSpan,
    finished::{CallReporter, code_of_drop},
};
use crate::{
    RpcSession,
    cause::Cause,
    directory::{FinishedAttempt, Pick, StatusOrigin},
    liveness::now,
    policy::Evidence,
    pool::Pooled,
    status::{Code, FinalStatus},
};

/// The name of a method, kept without a copy.
pub(crate) enum MethodName {
    NetRpc(&'static str),
    #[cfg(feature = "grpc")]
    Grpc(Option<http::uri::PathAndQuery>),
}

/// A handle for reporting the final status of a call whose response is still streaming. Dropping it before the call's deadline reports
/// `CANCELLED`.
pub struct OpenCall {
    /// `None` once the status has been reported. The reference is weak, so that a long stream does not keep the router and its other
    /// connections alive.
    router: Option<Weak<Inner>>,
    method: MethodName,
    reporter: Option<CallReporter>,
    span: OpenSpan,
    pick: Pick,
    call_began: Instant,
    deadline: Option<Instant>,
    /// The final status is reported to outlier detection. If this is false, the head of the response was already reported in its place.
    judges_server: bool,
    has_messages: bool,
    /// The server has announced a graceful stop, so an error at the end of this call does not count against the server.
    is_server_stopping: bool,
    /// The session of a net/rpc stream. It is asked whether the server has announced a graceful stop.
    session: Weak<Pooled>,
}

impl OpenCall {
    pub(crate) fn new(router: &Arc<Inner>, attempt: &Attempt<'_>, method: MethodName) -> Self {
        Self {
            router: Some(Arc::downgrade(router)),
            method,
            reporter: attempt.call.reporter.clone(),
            span: attempt.span.get().unwrap_or(&attempt.call.span).clone(),
            pick: attempt.pick.copy(),
            call_began: attempt.call.driver.began,
            deadline: None,
            judges_server: attempt.plan().evidence != Evidence::ResponseHead,
            has_messages: false,
            is_server_stopping: false,
            session: Weak::new(),
        }
    }

    pub(crate) fn on_session(mut self, session: &Arc<Pooled>) -> Self {
        self.session = Arc::downgrade(session);
        self
    }

    /// Notes that the server has announced a graceful stop.
    pub(crate) fn server_stops(&mut self) {
        self.is_server_stopping = true;
    }

    /// Sets the deadline of the whole response.
    pub(crate) fn with_deadline(mut self, deadline: Option<tokio::time::Instant>) -> Self {
        self.deadline = deadline.map(Into::into);
        self
    }

    /// Records that the server has sent a message. If the caller later drops the stream, outlier detection still counts the server as
    /// having responded.
    #[inline]
    pub fn received(&mut self) {
        if !std::mem::replace(&mut self.has_messages, true) {
            self.reporter.iter().for_each(CallReporter::response_began);
        }
    }

    /// Reports the call's final status to the router's outlier detection, metrics and tracing. Only the first report counts.
    ///
    /// Use this if the server has not sent an error, for example with `OK`, or when the deadline has passed.
    pub fn finish(&mut self, code: Code) {
        self.report(code, "", None, StatusOrigin::Other);
    }

    /// Reports the end of a response of plain HTTP.
    #[cfg(feature = "grpc")]
    pub(crate) fn finish_http(&mut self, code: Code) {
        self.report(
            code,
            "",
            None,
            if code == Code::Unavailable { StatusOrigin::BusyServer } else { StatusOrigin::Other },
        );
    }

    /// Reports that a streaming net/rpc response was cut short, for example by a lost connection. Metrics and outlier detection record the
    /// call as `UNAVAILABLE`.
    pub fn cut(&mut self) {
        self.check_session();
        self.report(Code::Unavailable, "", None, StatusOrigin::LostConnection);
    }

    /// Reports the error with which a net/rpc server has ended the stream. `is_declared` says that the error carries a value of the
    /// method's error type.
    pub fn fail(&mut self, text: &str, is_declared: bool) {
        self.check_session();
        self.report(Cause::code_of_text(text, is_declared), text, None, StatusOrigin::Other);
    }

    fn check_session(&mut self) {
        let pooled = self.session.upgrade();
        if pooled.is_some_and(|pooled| pooled.session.as_rpc_session().is_some_and(RpcSession::is_going_away)) {
            self.server_stops();
        }
    }

    /// Reports the final status to outlier detection, the span and the metrics. Only the first report counts. See [`FinishedAttempt`] for
    /// `latency` and `origin`.
    pub(crate) fn report(&mut self, code: Code, message: &str, latency: Option<Duration>, origin: StatusOrigin) {
        let Some(router) = self.router.take() else { return };
        let now = now();
        let status = FinalStatus { message, ..FinalStatus::new(self.method.as_str(), code) };
        self.pick.sticky_call = None;
        if self.judges_server
            && (code == Code::Ok || !self.is_server_stopping)
            && let Some(router) = router.upgrade()
        {
            router.judge(&self.pick, FinishedAttempt { status, latency, origin }, now);
        }
        self.span.finish(code);
        if let Some(reporter) = &self.reporter {
            reporter.attempt_finished(&status, now.saturating_duration_since(self.pick.began));
            reporter.call_finished(&status, now.saturating_duration_since(self.call_began));
        }
    }
}

impl MethodName {
    fn as_str(&self) -> &str {
        match self {
            Self::NetRpc(name) => name,
            #[cfg(feature = "grpc")]
            Self::Grpc(target) => target.as_ref().map_or("", |target| target.path()),
        }
    }
}

impl Drop for OpenCall {
    fn drop(&mut self) {
        if self.router.is_none() {
            return;
        }
        let code = code_of_drop(self.call_began, self.deadline, now());
        // A call that is cancelled before any message must not count as a success, or a server that sends headers and then hangs would look
        // healthy.
        self.judges_server &= self.has_messages || code == Code::DeadlineExceeded;
        self.finish(code);
    }
}

impl fmt::Debug for OpenCall {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("OpenCall").field("method", &self.method.as_str()).finish_non_exhaustive()
    }
}
