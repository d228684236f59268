//! Cancels the call of a write whose client has given up, if it could overwrite a later one.
//!
//! Servers delay a write for seconds while they have no leader or are over a rate limit. A client that gives up meanwhile may send its
//! next write, which the delayed write would then overwrite. But a client may also close its side right after its request, and still read
//! the response or rely on the write. The two cases look the same in TCP, so they are told apart by how soon the client closes.
use std::{future::poll_fn, pin::pin, task::Poll, time::Duration};

use futures_util::FutureExt;
use http::{Method, StatusCode};
use parking_lot::Mutex;
use proconsul_backend::CallError;
use tokio::{sync::oneshot, time::Instant};

use crate::error::Error;

/// Time after a request in which a close by its client merely ends that request.
const HALF_CLOSE_TIME: Duration = Duration::from_millis(250);

/// Status of a write that was cancelled, as in nginx. Only a client that has half-closed can read it.
pub(crate) const CANCELLED_STATUS: u16 = 499;

const CANCELLED_TEXT: &str =
    "the client has closed its connection, so its write was cancelled; it may have been applied before";

/// The connection's end of a [`ClientWatch`]. The connection drops it when the client closes its side, or resets the write's stream.
pub(crate) struct ClientPresence {
    gives_up: Option<oneshot::Sender<()>>,
    waiting_since: Option<Instant>,
}

impl ClientPresence {
    /// Notes that the client sends nothing and has not closed its side.
    pub(crate) fn note_waiting(&mut self) {
        self.waiting_since.get_or_insert_with(Instant::now);
    }

    /// Notes that the client has sent more of its request.
    pub(crate) fn note_sending(&mut self) {
        self.waiting_since = None;
    }
}

impl Drop for ClientPresence {
    fn drop(&mut self) {
        if let Some(gives_up) = self.gives_up.take().filter(|it| !it.is_closed())
            && self.waiting_since.is_some_and(|since| since.elapsed() >= HALF_CLOSE_TIME)
        {
            let _the_request_may_have_ended = gives_up.send(());
        }
    }
}

/// What a request knows about its client. By default the client is not watched.
#[derive(Default)]
pub(crate) struct ClientWatch(Mutex<State>);

#[derive(Default)]
enum State {
    #[default]
    Unwatched,
    Watched(oneshot::Receiver<()>),
    /// The client has given up, and no call was cancelled so far.
    GivenUp,
    Cancelled,
}

impl ClientWatch {
    /// Returns both ends for a request. A `GET` is not watched, because it changes nothing.
    pub(crate) fn of(method: &Method) -> (Option<ClientPresence>, Self) {
        if method == Method::GET {
            return (None, Self::default());
        }
        let (gives_up, gave_up) = oneshot::channel();
        (
            Some(ClientPresence { gives_up: Some(gives_up), waiting_since: None }),
            Self(Mutex::new(State::Watched(gave_up))),
        )
    }

    /// Returns the result of a call. If the client gives up first and `could_overwrite` agrees, the call is dropped and fails.
    pub(crate) async fn unless_given_up<T>(
        &self,
        call: impl Future<Output = Result<T, CallError>>,
        could_overwrite: impl FnOnce() -> bool,
    ) -> Result<T, CallError> {
        let mut call = pin!(call);
        let mut could_overwrite = Some(could_overwrite);
        poll_fn(|cx| {
            let mut state = self.0.lock();
            if let State::Watched(gave_up) = &mut *state
                && let Poll::Ready(result) = gave_up.poll_unpin(cx)
            {
                *state = if result.is_ok() { State::GivenUp } else { State::Unwatched };
            }
            if matches!(*state, State::GivenUp) && could_overwrite.take().is_some_and(|decide| decide()) {
                *state = State::Cancelled;
            }
            if matches!(*state, State::Cancelled) {
                return Poll::Ready(Err(CallError::Failed(CANCELLED_TEXT.into())));
            }
            drop(state);
            call.poll_unpin(cx)
        })
        .await
    }

    /// Returns the error of the whole request if a call was cancelled, whatever its handler has made of that.
    pub(crate) fn error(&self) -> Option<Error> {
        let status = StatusCode::from_u16(CANCELLED_STATUS).ok()?;
        matches!(*self.0.lock(), State::Cancelled).then(|| Error::new(status, CANCELLED_TEXT))
    }
}
