//! Tells the peer of a session's abrupt end, on a connection whose closing the peer may not see.
use std::{future::poll_fn, io, task::Poll};

use proconsul_yamux::Code;
use tokio::io::AsyncWrite;

use super::SessionServer;
use crate::server::now;

/// Cancels the pending calls. The future writes the unsent output, which may end within a frame, and then a
/// `GoAway` with an error code, which ends a yamux session. It waits for the peer to read, so the caller limits its
/// time.
///
/// # Errors
/// The connection's error.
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
