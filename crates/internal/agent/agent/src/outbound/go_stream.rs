//! The stream under hyper's HTTP/1 client, which makes one exchange look to the target as it would from Go's client.
use std::{
    io,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, Waker, ready},
};

use bytes::{Buf, Bytes};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::{dial::Stream, response_head::HeadReader};

/// Names of header fields as a check spells them, one for each value. As an extension of a request, they replace hyper's title case.
#[derive(Clone, Default)]
pub(crate) struct Spellings(pub(crate) Arc<[Bytes]>);

impl Spellings {
    /// Respells the fields of the head with which `request` begins.
    fn apply(&self, request: &mut [u8]) {
        let mut unused = self.0.to_vec();
        for line in request.split_mut(|byte| *byte == b'\n').skip(1).take_while(|line| line.len() > 1) {
            let Some(name) = line.split_mut(|byte| *byte == b':').next() else { continue };
            if let Some(at) = unused.iter().position(|spelling| spelling.eq_ignore_ascii_case(name)) {
                name.copy_from_slice(&unused.remove(at));
            }
        }
    }
}

/// A connection for one request.
///
/// - Nothing is read before the request has begun, because hyper takes an early response for a fault.
/// - A failed write is no error: a target may respond and close without reading, and then the response decides.
/// - The head of the response passes through [`HeadReader`].
pub(super) struct GoStream {
    stream: Box<dyn Stream>,
    /// `None` once the request has begun.
    spellings: Option<Spellings>,
    /// The reader that waits for the request to begin.
    early_reader: Option<Waker>,
    /// The rest of the first write.
    unsent: Bytes,
    /// `None` once the head is complete.
    head: Option<HeadReader>,
    /// The rewritten head, and the bytes that came with it.
    unread: Bytes,
}

impl GoStream {
    pub(super) fn new(stream: Box<dyn Stream>, spellings: Spellings) -> Self {
        let (spellings, head) = (Some(spellings), Some(HeadReader::default()));
        Self { stream, spellings, early_reader: None, unsent: Bytes::new(), head, unread: Bytes::new() }
    }

    fn poll_unsent(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        while !self.unsent.is_empty() {
            match ready!(Pin::new(&mut self.stream).poll_write(cx, &self.unsent)) {
                Ok(count @ 1..) => self.unsent.advance(count),
                _ => self.unsent.clear(),
            }
        }
        Poll::Ready(())
    }
}

impl AsyncRead for GoStream {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        if this.spellings.is_some() {
            this.early_reader = Some(cx.waker().clone());
            return Poll::Pending;
        }
        while let Some(head) = &mut this.head {
            let start = buffer.filled().len();
            ready!(Pin::new(&mut this.stream).poll_read(cx, buffer))?;
            if buffer.filled().len() == start {
                return Poll::Ready(Ok(()));
            }
            let pushed = head.push(&buffer.filled()[start..]);
            buffer.set_filled(start);
            let broken = |why| io::Error::other(format!("net/http: HTTP/1.x transport connection broken: {why}"));
            if let Some(rewritten) = pushed.map_err(broken)? {
                (this.head, this.unread) = (None, rewritten.into());
            }
        }
        if this.unread.is_empty() {
            return Pin::new(&mut this.stream).poll_read(cx, buffer);
        }
        buffer.put_slice(&this.unread.split_to(this.unread.len().min(buffer.remaining())));
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for GoStream {
    /// hyper's first write has the whole head.
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        if let Some(spellings) = self.spellings.take() {
            let mut request = bytes.to_vec();
            spellings.apply(&mut request);
            self.unsent = request.into();
            if let Some(reader) = self.early_reader.take() {
                reader.wake();
            }
            return Poll::Ready(Ok(bytes.len()));
        }
        ready!(self.poll_unsent(cx));
        Pin::new(&mut self.stream).poll_write(cx, bytes).map(|written| Ok(written.unwrap_or(bytes.len())))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_unsent(cx));
        Pin::new(&mut self.stream).poll_flush(cx).map(|_| Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
