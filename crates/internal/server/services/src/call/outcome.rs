//! Typed results of a call and of a log entry.
use std::fmt;

use futures_util::future::BoxFuture;
use proconsul_backend::CallError;
use proconsul_backend::audit::CallRecord;
use proconsul_netrpc::{Answer, Fault, HandlerFuture};
use proconsul_state::Outcome;
use proconsul_types::WireText;

use crate::Appended;

/// Server that must handle a call in place of this one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ForwardTarget {
    /// Any server of the datacenter that the request names.
    Datacenter,
    /// The leader of this datacenter.
    Leader,
}

/// Reason why a call has no reply. `Display` gives Consul's error text.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Failure {
    /// Another server must handle the call. The request was not applied, so even a write may be sent there. If that server cannot be
    /// reached either, this is the final result.
    Forward(ForwardTarget),
    /// The error for the client. A write may have been applied.
    Refused(Fault),
}

impl Failure {
    /// This server is not the leader, and has not applied the request.
    pub const NOT_LEADER: Self = Self::Forward(ForwardTarget::Leader);

    /// Classifies the error of a [`Log::append`](crate::Log::append) or an [`Entrance`](crate::Entrance).
    /// These interfaces have only Consul's texts to say that a call is for another server.
    pub(crate) fn from_text(fault: Fault) -> Self {
        if fault.text == WireText::NO_LEADER.as_str() {
            Self::NOT_LEADER
        } else if fault.text == WireText::NO_PATH_TO_DATACENTER.as_str() {
            Self::Forward(ForwardTarget::Datacenter)
        } else {
            Self::Refused(fault)
        }
    }

    /// Rewords a refusal. A call that must be forwarded stays one.
    pub(crate) fn map_refusal(self, reword: impl FnOnce(Fault) -> Fault) -> Self {
        match self {
            Self::Refused(fault) => Self::Refused(reword(fault)),
            Self::Forward(_) => self,
        }
    }
}

impl From<Fault> for Failure {
    fn from(fault: Fault) -> Self {
        Self::Refused(fault)
    }
}

impl From<WireText> for Failure {
    fn from(text: WireText) -> Self {
        Self::Refused(text.into())
    }
}

impl From<Failure> for Fault {
    fn from(failure: Failure) -> Self {
        match failure {
            Failure::Forward(ForwardTarget::Leader) => WireText::NO_LEADER.into(),
            Failure::Forward(ForwardTarget::Datacenter) => WireText::NO_PATH_TO_DATACENTER.into(),
            Failure::Refused(fault) => fault,
        }
    }
}

impl From<Failure> for CallError {
    fn from(failure: Failure) -> Self {
        match failure {
            Failure::Forward(ForwardTarget::Leader) => Self::NoLeader,
            Failure::Forward(ForwardTarget::Datacenter) => Self::UnknownDatacenter,
            Failure::Refused(fault) => Self::Failed(fault.text),
        }
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        Fault::from(self.clone()).fmt(f)
    }
}

impl proconsul_trace::ErrorType for Failure {
    fn error_type(&self) -> &'static str {
        match self {
            Self::Forward(ForwardTarget::Leader) => "no_leader",
            Self::Forward(ForwardTarget::Datacenter) => "no_path_to_datacenter",
            Self::Refused(fault) => fault.error_type(),
        }
    }
}

impl std::error::Error for Failure {}

/// Work that has begun on this server. It allocates a future only if it has to wait.
pub enum Attempt<T> {
    /// The work ended in the caller's turn.
    Ready(Result<T, Failure>),
    /// The work waits, for the log or for another server.
    Pending(BoxFuture<'static, Result<T, Failure>>),
}

impl<T: Send + 'static> Attempt<T> {
    /// Creates an attempt that has failed.
    pub fn failed(failure: impl Into<Failure>) -> Self {
        Self::Ready(Err(failure.into()))
    }

    /// Creates an attempt that waits.
    pub fn pending(future: impl Future<Output = Result<T, Failure>> + Send + 'static) -> Self {
        Self::Pending(Box::pin(future))
    }

    /// Waits for the result.
    ///
    /// # Errors
    /// The attempt has failed.
    pub async fn outcome(self) -> Result<T, Failure> {
        match self {
            Self::Ready(result) => result,
            Self::Pending(future) => future.await,
        }
    }

    /// Returns the future of a pending attempt, or a future that is ready. It may move to the pool.
    pub(super) fn boxed(self) -> BoxFuture<'static, Result<T, Failure>> {
        match self {
            Self::Ready(result) => Box::pin(std::future::ready(result)),
            Self::Pending(future) => keep_record(future),
        }
    }

    /// Converts the result, at once if it is ready.
    #[inline]
    pub(crate) fn map<U: Send + 'static>(
        self,
        convert: impl FnOnce(Result<T, Failure>) -> Result<U, Failure> + Send + 'static,
    ) -> Attempt<U> {
        match self {
            Self::Ready(result) => Attempt::Ready(convert(result)),
            Self::Pending(future) => Attempt::pending(async move { convert(future.await) }),
        }
    }
}

/// Keeps the record of the current call for a future that may move to the pool or to another task.
pub(super) fn keep_record<T: 'static>(future: BoxFuture<'static, T>) -> BoxFuture<'static, T> {
    match CallRecord::current() {
        Some(record) => Box::pin(record.around(future)),
        None => future,
    }
}

impl From<Attempt<Answer>> for HandlerFuture {
    #[inline]
    fn from(attempt: Attempt<Answer>) -> Self {
        match attempt {
            Attempt::Ready(result) => Self::ready(result.map_err(Fault::from)),
            Attempt::Pending(future) => Self::pending(async { Ok(future.await?) }),
        }
    }
}

impl From<Attempt<Outcome>> for Appended {
    fn from(proposal: Attempt<Outcome>) -> Self {
        match proposal {
            Attempt::Ready(result) => Self::Done(result.map_err(Fault::from)),
            Attempt::Pending(future) => Self::Pending(Box::pin(async { Ok(future.await?) })),
        }
    }
}
