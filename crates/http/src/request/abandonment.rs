//! Cancels the call of a write whose client has given up.
//!
//! Servers hold a write for seconds while they have no leader or are over a rate limit. A client that gives up meanwhile goes on to its
//! next write, which the held one would then overwrite. But a client may also close its side right after its request, and still read
//! the response or rely on the write. TCP does not tell these two apart, so the time of the close decides.
use std::{future::poll_fn, task::Poll, time::Duration};

use futures_util::FutureExt;
use http::StatusCode;
use parking_lot::Mutex;
use tokio::{sync::oneshot, time::Instant};

use crate::error::Error;

/// Time after the start of a call in which a close by its client merely ends the request.
const HALF_CLOSE_TIME: Duration = Duration::from_millis(250);

/// Status of a request that its client has given up, in logs and metrics. It is nginx's.
pub(crate) const ABANDONED: u16 = 499;

/// The connection drops this when the client closes it, or resets the stream of the write.
pub(crate) type ClientPresence = oneshot::Sender<()>;

/// What a request knows about its client. By default the client is not watched.
#[derive(Default)]
pub(crate) struct ClientWatch(Mutex<State>);

#[derive(Default)]
enum State {
    #[default]
    Unwatched,
    Present(oneshot::Receiver<()>),
    GaveUp,
}

impl ClientWatch {
    /// Returns the two ends for a request. Only a write is watched, because the connection simply drops a read.
    pub(crate) fn of(method: &http::Method) -> (Option<ClientPresence>, Self) {
        let (presence, gone) = (method != http::Method::GET).then(oneshot::channel).unzip();
        (presence, Self(Mutex::new(gone.map_or(State::Unwatched, State::Present))))
    }

    pub(crate) fn is_watching(&self) -> bool {
        !matches!(*self.0.lock(), State::Unwatched)
    }

    /// Returns the result of a call, or drops the call and returns `None` if the client gives up first.
    pub(crate) async fn unless_given_up<T>(&self, mut call: impl Future<Output = T> + Unpin) -> Option<T> {
        let began = Instant::now();
        poll_fn(|cx| {
            let mut state = self.0.lock();
            if let State::Present(gone) = &mut *state
                && gone.poll_unpin(cx).is_ready()
            {
                *state = if began.elapsed() < HALF_CLOSE_TIME { State::Unwatched } else { State::GaveUp };
            }
            let has_given_up = matches!(*state, State::GaveUp);
            drop(state);
            if has_given_up { Poll::Ready(None) } else { call.poll_unpin(cx).map(Some) }
        })
        .await
    }

    /// Returns the error of the whole request if a call was dropped, whatever its handler has made of that.
    pub(crate) fn error(&self) -> Option<Error> {
        let status = StatusCode::from_u16(ABANDONED).ok().filter(|_| matches!(*self.0.lock(), State::GaveUp))?;
        Some(Error::new(status, GIVEN_UP))
    }
}

/// Text of the error of a call that was dropped.
pub(crate) const GIVEN_UP: &str =
    "the client has closed its connection, so its write was cancelled; it may have been applied before";
