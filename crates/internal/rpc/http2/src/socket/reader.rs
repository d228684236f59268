//! Reads bulk data into buffers that bodies can share, which saves a copy of each large frame.
//!
//! One unread frame keeps its whole buffer alive, so flow control does not limit that memory. Instead, the process has a fixed number of
//! these buffers. While all are in use, connections read into their thread's buffer, and bodies copy from it.
use std::{
    io,
    mem::take,
    pin::Pin,
    sync::{Mutex, MutexGuard, PoisonError},
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use tokio::io::{AsyncRead, ReadBuf};

/// The size of a pooled read buffer, to which bodies can refer without a copy.
const SHARED_BYTES: usize = 256 * 1024;
/// The maximum number of pooled read buffers in the process. Each is allocated when it is first needed, and is then
/// reused.
const SHARED_BUFFERS_MAX: usize = 32;
/// A read of at least this size is taken as a sign that the peer is sending bulk data.
const LARGE_READ_BYTES: usize = 64 * 1024;
/// How many reads after a large read use a shared buffer. It is more than one because the end of one message and the
/// headers of the next may arrive as small reads.
const READS_AFTER_LARGE: u8 = 4;

static POOL: Mutex<Pool> = Mutex::new(Pool { spare: Vec::new(), lent: 0 });

struct Pool {
    spare: Vec<Box<[u8]>>,
    lent: usize,
}

/// Reads a connection's input.
#[derive(Debug, Default)]
pub struct Reader {
    shared_reads_left: u8,
}

/// The bytes of one read. They are empty at the end of the stream.
#[derive(Debug)]
pub enum Input<'a> {
    /// Bytes in the caller's read buffer, which the next read overwrites.
    Borrowed(&'a [u8]),
    /// Bytes in a buffer whose parts may be kept without a copy.
    Shared(Bytes),
}

impl Reader {
    /// Reads once: into a shared buffer if the caller allows that and the peer sends bulk data, and otherwise into `space`.
    #[inline]
    pub fn poll_read<'a, IO: AsyncRead + Unpin + ?Sized>(
        &mut self,
        io: &mut IO,
        space: &'a mut [u8],
        may_share: bool,
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<Input<'a>>> {
        let mut loan = if may_share && self.shared_reads_left > 0 { Loan::take() } else { None };
        let mut buffer = ReadBuf::new(loan.as_mut().map_or(&mut *space, |loan| &mut loan.0));
        ready!(Pin::new(io).poll_read(cx, &mut buffer))?;
        let count = buffer.filled().len();
        self.shared_reads_left =
            if count >= LARGE_READ_BYTES { READS_AFTER_LARGE } else { self.shared_reads_left.saturating_sub(1) };
        Poll::Ready(Ok(match loan {
            Some(loan) => Input::Shared(Bytes::from_owner(loan).slice(..count)),
            None => Input::Borrowed(&space[..count]),
        }))
    }
}

impl Input<'_> {
    /// Returns the bytes that were read. If they are in a reference-counted buffer, it also returns that, so that HTTP bodies can keep
    /// slices of it without a copy.
    #[inline]
    pub fn parts(&self) -> (&[u8], Option<&Bytes>) {
        match self {
            Self::Borrowed(bytes) => (bytes, None),
            Self::Shared(buffer) => (buffer, Some(buffer)),
        }
    }
}

/// A buffer that returns to the pool when it is dropped.
struct Loan(Box<[u8]>);

impl Loan {
    fn take() -> Option<Self> {
        let mut pool = Some(pool()).filter(|pool| pool.lent < SHARED_BUFFERS_MAX)?;
        pool.lent += 1;
        let spare = pool.spare.pop();
        drop(pool);
        Some(Self(spare.unwrap_or_else(|| vec![0; SHARED_BYTES].into())))
    }
}

impl AsRef<[u8]> for Loan {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl Drop for Loan {
    fn drop(&mut self) {
        let mut pool = pool();
        pool.lent -= 1;
        pool.spare.push(take(&mut self.0));
    }
}

fn pool() -> MutexGuard<'static, Pool> {
    POOL.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use super::*;

    #[test]
    fn bulk_data_is_shared_while_the_pool_has_a_buffer() {
        let (mut reader, mut space) = (Reader::default(), vec![0; LARGE_READ_BYTES]);
        let mut read = |count, may_share| {
            let sent = vec![7; count];
            let polled =
                reader.poll_read(&mut &sent[..], &mut space, may_share, &mut Context::from_waker(Waker::noop()));
            let Poll::Ready(Ok(input)) = polled else { panic!("a slice is always ready") };
            assert_eq!(input.parts().0, sent);
            input.parts().1.cloned()
        };
        assert!(read(LARGE_READ_BYTES, true).is_none());
        assert!(read(LARGE_READ_BYTES, false).is_none());
        let mut unread: Vec<_> = (0..100).filter_map(|_| read(LARGE_READ_BYTES, true)).collect();
        assert_eq!(unread.len(), SHARED_BUFFERS_MAX);
        let freed = unread.pop().unwrap().as_ptr();
        assert_eq!(read(LARGE_READ_BYTES, true).unwrap().as_ptr(), freed);
        assert_eq!((0..100).filter_map(|_| read(10, true)).count(), usize::from(READS_AFTER_LARGE));
    }
}
