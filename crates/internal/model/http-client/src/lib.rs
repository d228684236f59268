//! The parts that proconsul's HTTP clients share: an HTTP/1 [`Connection`] that runs in its caller's task, the choice of a [`proxy`], and
//! tunnels through that proxy.
//!
//! The caller opens the socket and sets time limits. The feature `bounded` adds a complete client for outside services.
#[cfg(feature = "bounded")]
pub mod bounded; // the client for Vault, auth methods and cloud auto-join
pub mod proxy; // proxies of the environment
mod tunnel; // the method CONNECT

#[cfg(feature = "agent")]
pub mod agent; // the address and the TLS settings of an agent

use std::{
    error::Error,
    future::poll_fn,
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicU8, Ordering::SeqCst},
    },
    task::{Context, Poll, Wake, Waker},
};

use futures_util::task::AtomicWaker;
use hyper::{
    Request, Response,
    body::{Body, Incoming},
    client::conn::http1::{self, Builder, SendRequest},
};
use hyper_util::rt::TokioIo;
#[cfg(feature = "proxies")]
pub use proxy::Proxies;
use tokio::io::{AsyncRead, AsyncWrite};
pub use tunnel::{TunnelError, open_tunnel};

/// Polls of a connection before its task yields to others.
const POLLS_IN_A_ROW_MAX: usize = 16;

/// A byte stream of any kind.
pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// An HTTP/1 connection. It reads and writes only while one of its methods is awaited, and dropping it closes the stream.
pub struct Connection<B: Body + 'static> {
    sender: SendRequest<B>,
    /// `None`: the connection has closed.
    driver: Option<Box<Driver<B>>>,
}

type Driver<B> = http1::Connection<TokioIo<Box<dyn Stream>>, B>;

impl<B: Body<Data: Send, Error: Into<Box<dyn Error + Send + Sync>>> + Unpin> Connection<B> {
    /// Begins HTTP/1 on a stream.
    pub async fn open(stream: Box<dyn Stream>, options: &Builder) -> hyper::Result<Self> {
        let (sender, driver) = options.handshake(TokioIo::new(stream)).await?;
        Ok(Self { sender, driver: Some(Box::new(driver)) })
    }

    /// Waits until the connection can take another request. Returns false if it has closed.
    pub async fn is_reusable(&mut self) -> bool {
        drive(serve(&mut self.driver), self.sender.ready()).await.is_ok()
    }

    /// Sends a request, and returns the response as soon as its head has arrived. Read its body in [`during`](Self::during).
    pub async fn send(&mut self, request: Request<B>) -> hyper::Result<Response<Incoming>> {
        drive(serve(&mut self.driver), self.sender.send_request(request)).await
    }

    /// Serves the connection until `work` is done.
    pub async fn during<T>(&mut self, work: impl Future<Output = T>) -> T {
        drive(serve(&mut self.driver), work).await
    }
}

/// Polls a driver until its connection closes. The driver's errors reach the request or its body, too.
async fn serve(driver: &mut Option<impl Future + Unpin>) {
    if let Some(open) = driver {
        open.await;
        *driver = None;
    }
}

/// Runs `work` and the connection that serves it in the calling task, and drops `connection` when the work is done.
///
/// The two wake each other several times for one request. Given the task's own waker, each of those wakes would send the task through
/// the scheduler, which also rouses an idle worker thread; that costs more than the request. So a wake that arrives during a poll only
/// causes another poll.
pub async fn drive<T>(connection: impl Future, work: impl Future<Output = T>) -> T {
    let mut connection = pin!(Some(connection));
    let mut work = pin!(work);
    let wakes = Arc::new(InlineWakes::default());
    let waker = Waker::from(wakes.clone());
    poll_fn(|task| {
        wakes.task.register(task.waker());
        let mut context = Context::from_waker(&waker);
        for _ in 0..POLLS_IN_A_ROW_MAX {
            wakes.state.store(POLLING, SeqCst);
            if connection.as_mut().as_pin_mut().is_some_and(|open| open.poll(&mut context).is_ready()) {
                connection.set(None);
            }
            let outcome = work.as_mut().poll(&mut context);
            if outcome.is_ready() || wakes.state.compare_exchange(POLLING, IDLE, SeqCst, SeqCst).is_ok() {
                return outcome;
            }
        }
        task.waker().wake_by_ref();
        Poll::Pending
    })
    .await
}

const IDLE: u8 = 0;
const POLLING: u8 = 1;
const WOKEN: u8 = 2;

#[derive(Default)]
struct InlineWakes {
    state: AtomicU8,
    task: AtomicWaker,
}

impl Wake for InlineWakes {
    fn wake(self: Arc<Self>) {
        if self.state.swap(WOKEN, SeqCst) == IDLE {
            self.task.wake();
        }
    }
}
