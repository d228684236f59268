//! Aborts a session with an explicit `GoAway`, for transports on which the peer may not notice that the connection was closed.
use std::{future::poll_fn, io, task::Poll};

use proconsul_yamux::Code;
use tokio::io::AsyncWrite;

use super::SessionServer;
use crate::server::now;

/// Aborts a session: cancels its pending calls, and returns a future that notifies the peer.
///
/// The future first writes the unsent output, because the socket may have accepted only part of a frame. It then writes a `GoAway` with an
/// error code, which terminates a yamux session. It waits for as long as the peer does not read, so the caller should apply a timeout.
///
/// # Errors
/// Writing to the connection failed.
pub fn abort_session<IO: AsyncWrite + Unpin, S, F>(
    server: SessionServer<IO, S, F>,
) -> impl Future<Output = io::Result<()>> {
    let SessionServer { mut io, mut session, mut unsent, .. } = server;
    session.go_away(Code::InternalError);
    let mut output = std::mem::take(session.output_mut());
    poll_fn(move |cx| {
        unsent.write(&mut io, &mut output, now(), cx)?;
        if unsent.len() > 0 || unsent.needs_flush() { Poll::Pending } else { Poll::Ready(Ok(())) }
    })
}
