//! A dialled socket that reads the pieces of large replies together.
//!
//! Consul's servers send a reply while they encode it, 4 KiB at a time. Each piece wakes the reader and is acknowledged in a packet, and
//! that costs more than everything else that a client agent does with the reply. So while such replies keep coming, the socket leaves the
//! runtime's poller and is read by a timer. Small replies, and replies that arrive in one piece, start no such pause.
mod trickle; // decides when reads pause

use std::{
    io::{self, IoSlice, Read, Write},
    mem::replace,
    pin::Pin,
    task::{Context, Poll, Waker, ready},
};

use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::TcpStream,
    time::{Instant, Sleep, sleep},
};

use trickle::{PAUSE, Trickle};

#[derive(Debug)]
pub(super) struct GatheringSocket {
    state: State,
    /// `None`: reads never pause.
    trickle: Option<Trickle>,
    /// A writer waits for the poller, so the socket must stay there.
    is_write_blocked: bool,
}

#[derive(Debug)]
enum State {
    Polled(TcpStream),
    /// The poller does not have the socket, because it would wake for each piece even if no task waits.
    Paused {
        tcp: std::net::TcpStream,
        timer: Pin<Box<Sleep>>,
        reader: Waker,
    },
    /// The socket was closed when it could not leave or join the poller.
    Lost,
}

impl GatheringSocket {
    pub(super) fn new(tcp: TcpStream, may_pause: bool) -> Self {
        let trickle = may_pause.then(|| Trickle::new(Instant::now().into_std()));
        Self { state: State::Polled(tcp), trickle, is_write_blocked: false }
    }

    fn pause(&mut self, reader: &Waker) -> io::Result<()> {
        if let State::Paused { timer, .. } = &mut self.state {
            timer.as_mut().reset(Instant::now() + PAUSE);
        } else if let State::Polled(tcp) = replace(&mut self.state, State::Lost) {
            self.state = State::Paused { tcp: tcp.into_std()?, timer: Box::pin(sleep(PAUSE)), reader: reader.clone() };
        }
        Ok(())
    }

    /// Returns the socket as the poller has it. A pause ends, and its reader is woken to wait for the poller instead.
    fn polled(&mut self) -> io::Result<Pin<&mut TcpStream>> {
        if matches!(self.state, State::Paused { .. })
            && let State::Paused { tcp, reader, .. } = replace(&mut self.state, State::Lost)
        {
            reader.wake();
            self.state = State::Polled(TcpStream::from_std(tcp)?);
        }
        match &mut self.state {
            State::Polled(tcp) => Ok(Pin::new(tcp)),
            _ => Err(io::ErrorKind::ConnectionAborted.into()),
        }
    }

    /// Reads what has arrived. False: nothing has. It is pending during a pause.
    fn poll_arrived(&mut self, cx: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<bool>> {
        let State::Paused { tcp, timer, reader } = &mut self.state else {
            return Poll::Ready(Ok(self.polled()?.poll_read(cx, into)?.is_ready()));
        };
        reader.clone_from(cx.waker());
        ready!(timer.as_mut().poll(cx));
        let count = unless_blocked(tcp.read(into.initialize_unfilled()))?;
        into.advance(count.unwrap_or_default());
        Poll::Ready(Ok(count.is_some()))
    }

    /// Writes with `paused` during a pause, and with `polled` outside one or if the socket is full.
    fn write_with(
        &mut self,
        paused: impl FnOnce(&mut std::net::TcpStream) -> io::Result<usize>,
        polled: impl FnOnce(Pin<&mut TcpStream>) -> Poll<io::Result<usize>>,
    ) -> Poll<io::Result<usize>> {
        self.trickle.iter_mut().for_each(Trickle::record_write);
        if let State::Paused { tcp, .. } = &mut self.state
            && let Some(count) = unless_blocked(paused(tcp))?
        {
            return Poll::Ready(Ok(count));
        }
        let written = polled(self.polled()?);
        self.is_write_blocked = written.is_pending();
        written
    }
}

fn unless_blocked(result: io::Result<usize>) -> io::Result<Option<usize>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(None),
        result => result.map(Some),
    }
}

impl AsyncRead for GatheringSocket {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let before = into.filled().len();
        loop {
            if ready!(this.poll_arrived(cx, into))? {
                this.trickle.iter_mut().for_each(|trickle| trickle.record_read(into.filled().len() - before));
                return Poll::Ready(Ok(()));
            }
            let pauses = this.trickle.as_mut().is_some_and(|trickle| trickle.pauses(|| Instant::now().into_std()));
            if !pauses || this.is_write_blocked {
                this.polled()?;
                return Poll::Pending;
            }
            this.pause(cx.waker())?;
        }
    }
}

impl AsyncWrite for GatheringSocket {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.write_with(|tcp| tcp.write(bytes), |tcp| tcp.poll_write(cx, bytes))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.write_with(|tcp| tcp.write_vectored(parts), |tcp| tcp.poll_write_vectored(cx, parts))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    /// A socket has no buffer of its own.
    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.polled()?.poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::{
        io::{AsyncReadExt, AsyncWriteExt},
        net::TcpListener,
    };

    use super::*;

    const PIECE: [u8; 4096] = [7; 4096];

    fn is_pending(future: impl Future) -> bool {
        std::pin::pin!(future).poll(&mut Context::from_waker(Waker::noop())).is_pending()
    }

    /// Returns a server's end of a connection, and the other end in a pause.
    async fn in_pause() -> (TcpStream, GatheringSocket) {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let tcp = TcpStream::connect(listener.local_addr().expect("an address")).await.expect("a connection");
        let mut socket = GatheringSocket::new(tcp, true);
        let (mut server, _) = listener.accept().await.expect("a connection");
        server.set_nodelay(true).expect("an option");
        let mut bytes = [0; 2 * PIECE.len()];
        for _ in 0..10_000 {
            server.write_all(&PIECE).await.expect("written");
            socket.read_exact(&mut bytes[..PIECE.len()]).await.expect("a piece");
            assert!(is_pending(socket.read(&mut bytes)));
            if matches!(socket.state, State::Paused { .. }) {
                return (server, socket);
            }
        }
        panic!("the reads never paused");
    }

    #[tokio::test]
    async fn both_directions_work_in_a_pause_and_silence_ends_it() {
        let (mut server, mut socket) = in_pause().await;
        socket.write_all(b"ping").await.expect("written");
        assert!(matches!(socket.state, State::Paused { .. }));
        let mut bytes = [0; 4];
        server.read_exact(&mut bytes).await.expect("a request");
        server.write_all(&bytes).await.expect("written");
        assert_eq!(socket.read_u32().await.expect("a reply").to_be_bytes(), *b"ping");
        assert!(is_pending(socket.read(&mut bytes)));
        assert!(matches!(socket.state, State::Polled(_)));
        drop(server);
        assert_eq!(socket.read(&mut bytes).await.expect("a clean end"), 0);
    }

    #[tokio::test]
    async fn a_reader_and_a_writer_on_two_tasks_lose_no_wakeup_when_the_socket_fills_in_a_pause() {
        let (server, socket) = in_pause().await;
        let sent: Vec<u8> = (0..16_000_000_u32).map(|at| (at % 251) as u8).collect();
        let (mut reader, mut writer) = tokio::io::split(socket);
        let reading = tokio::spawn(async move {
            let mut received = Vec::new();
            reader.read_to_end(&mut received).await.map(|_| received)
        });
        tokio::spawn(async move {
            let (mut from, mut to) = server.into_split();
            tokio::io::copy(&mut from, &mut to).await
        });
        let echoed = async {
            tokio::task::yield_now().await;
            writer.write_all(&sent).await.expect("written");
            writer.shutdown().await.expect("closed");
            reading.await.expect("no panic").expect("an echo")
        };
        assert!(tokio::time::timeout(Duration::from_secs(60), echoed).await.expect("no wakeup is lost") == sent);
    }
}
