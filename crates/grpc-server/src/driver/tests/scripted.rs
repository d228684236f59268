//! A connection over a scripted byte stream, polled by hand: its system calls, its buffers and its back pressure.
use std::{
    collections::VecDeque,
    task::{Wake, Waker},
};

use proconsul_http2::socket::READ_BYTES;

use super::*;
use crate::{http2::test_frames::*, surface::SurfaceExt as _};

/// Socket that records each write.
#[derive(Default)]
struct Socket {
    /// Results of the next reads. An empty result is the end of the stream.
    incoming: VecDeque<Vec<u8>>,
    writes: Vec<Vec<u8>>,
    is_full: bool,
    is_shut_down: bool,
}

impl AsyncRead for Socket {
    fn poll_read(mut self: Pin<&mut Self>, _: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let Some(bytes) = self.incoming.pop_front() else { return Poll::Pending };
        buffer.put_slice(&bytes);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Socket {
    fn poll_write(mut self: Pin<&mut Self>, _: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        if self.is_full {
            return Poll::Pending;
        }
        self.writes.push(bytes.to_vec());
        Poll::Ready(Ok(bytes.len()))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.is_shut_down = true;
        Poll::Ready(Ok(()))
    }
}

#[derive(Default)]
struct Wakes(AtomicUsize);

impl Wake for Wakes {
    fn wake(self: Arc<Self>) {
        self.0.fetch_add(1, SeqCst);
    }
}

struct Script {
    driver: Driver,
    socket: Socket,
    probe: Arc<Probe>,
    wakes: Arc<Wakes>,
}

impl Script {
    /// Makes a connection that has exchanged settings, and whose client has windows of `window` bytes.
    fn new(window: u32) -> Self {
        Self::of(server(), window)
    }

    fn of((connection, surface, probe): (Arc<Connection>, Arc<Surface>, Arc<Probe>), window: u32) -> Self {
        let driver = Driver::new(connection, surface);
        let mut script = Self { driver, socket: Socket::default(), probe, wakes: Arc::default() };
        script.exchange(&[hello(&[(INITIAL_WINDOW_SIZE, window)]), window_update(0, window)].concat());
        script
    }

    /// Runs one turn, with an unlimited budget of the runtime.
    fn turn(&mut self) -> Poll<Result<(), ConnectionError>> {
        let waker = Waker::from(Arc::clone(&self.wakes));
        let turn = poll_fn(|cx| self.driver.poll(&mut self.socket, &|| true, cx));
        pin!(coop::unconstrained(turn)).poll(&mut Context::from_waker(&waker))
    }

    /// Runs one turn that reads `bytes`, if there are any. Returns the frame types of each write.
    fn exchange(&mut self, bytes: &[u8]) -> Vec<Vec<u8>> {
        self.socket.incoming.extend(bytes.chunks(READ_BYTES).map(<[u8]>::to_vec));
        assert!(self.turn().is_pending());
        self.socket.writes.drain(..).map(|write| split(&write).iter().map(|frame| frame.kind).collect()).collect()
    }

    fn take_wakes(&self) -> usize {
        self.wakes.0.swap(0, SeqCst)
    }
}

fn call(stream: u32, method: &str) -> Vec<u8> {
    [headers(stream, &block(&format!("/t.T/{method}")), false), frame(DATA, END_STREAM, stream, &message(b"hi"))]
        .concat()
}

#[tokio::test(start_paused = true)]
async fn the_calls_of_one_read_take_one_write_no_wake_up_and_leave_no_buffer() {
    let mut script = Script::new(1 << 20);
    assert_eq!(script.exchange(&call(1, "Unary")), [[HEADERS, DATA, HEADERS]]);
    let calls: Vec<u8> = (1..=64).flat_map(|number| call(2 * number + 1, "Unary")).collect();
    assert_eq!(script.exchange(&calls), [[HEADERS, DATA, HEADERS].repeat(64)]);
    assert_eq!(script.take_wakes(), 0);
    assert_eq!((script.driver.session.output().frames.capacity(), script.driver.unprocessed.capacity()), (0, 0));
    assert!(size_of::<Driver>() <= 1024, "every connection holds {} bytes", size_of::<Driver>());
}

#[tokio::test(start_paused = true)]
async fn a_connection_lets_short_tasks_finish_before_it_writes_and_waits_for_no_long_ones() {
    let (connection, _, probe) = server();
    let services = vec![("t.T", Arc::new(TestService(Arc::clone(&probe))) as Arc<dyn Handler>)];
    let surface =
        Surface::for_application(External, crate::application::Application { services, ..Default::default() });
    let mut script = Script::of((connection, Arc::new(surface), probe), 1 << 20);
    let responses = [[HEADERS, DATA, HEADERS].repeat(2)];
    assert!(script.exchange(&[call(1, "Unary"), call(3, "Unary")].concat()).is_empty());
    tokio::task::yield_now().await;
    assert_eq!((script.take_wakes(), script.exchange(&[]).len(), script.take_wakes()), (1, 0, 1));
    assert_eq!(script.exchange(&[]), responses);

    assert!(script.exchange(&[call(5, "Unary"), call(7, "Unary")].concat()).is_empty());
    tokio::time::sleep(Duration::from_millis(1)).await;
    assert_eq!(script.exchange(&[]), responses);
}

/// A server that was stalled finds all of these requests and cancellations in its socket at once.
#[tokio::test(start_paused = true)]
async fn requests_whose_cancellations_are_in_a_later_read_neither_begin_nor_count_as_a_flood() {
    let mut script = Script::new(1 << 20);
    let streams = || (1..).step_by(2).take(2 * crate::PENDING_RESETS_MAX);
    script
        .socket
        .incoming
        .extend(streams().map(|stream| call(stream, "Feed")).collect::<Vec<_>>().chunks(500).map(<[_]>::concat));
    let cancellations: Vec<u8> = streams().flat_map(cancel).chain(call(9999, "Unary")).collect();
    assert_eq!(script.exchange(&cancellations), [[HEADERS, DATA, HEADERS]]);
    assert!(script.probe.feeds.lock().is_empty());
}

#[tokio::test(start_paused = true)]
async fn an_event_takes_one_wake_up_and_one_write_and_the_clients_reaction_takes_no_write() {
    let mut script = Script::new(1 << 20);
    assert_eq!(script.exchange(&[call(1, "Feed"), call(3, "Feed")].concat()), [[HEADERS, HEADERS]]);
    for number in 0..10 {
        for feed in script.probe.feeds.lock().iter() {
            feed.try_send(Frame::data(message(b"event"))).expect("room");
        }
        assert_eq!((script.take_wakes(), script.exchange(&[])), (1, vec![vec![DATA, DATA]]));
        if number == 0 {
            let reaction = [window_update(0, 10), frame(PING, 0, 0, &BDP_PING)].concat();
            assert!(script.exchange(&reaction).is_empty());
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_body_is_polled_no_further_than_the_clients_window() {
    let mut script = Script::new(2500);
    script.exchange(&call(1, "Endless"));
    assert_eq!((script.probe.produced.load(SeqCst), script.take_wakes()), (3000, 0));
    script.exchange(&window_update(1, 1000));
    assert_eq!((script.probe.produced.load(SeqCst), script.take_wakes()), (4000, 0));
}

#[tokio::test(start_paused = true)]
async fn an_endless_response_yields_to_other_calls_and_to_other_connections() {
    let mut script = Script::new(1 << 30);
    script.exchange(&call(1, "Endless"));
    assert_eq!(script.take_wakes(), 1);
    let first_write = &script.exchange(&call(3, "Unary"))[0];
    assert_eq!(first_write.iter().filter(|kind| **kind == HEADERS).count(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_client_that_does_not_read_stops_its_responses_then_its_reads_and_fails_its_keepalive() {
    let mut script = Script::new(1 << 30);
    script.socket.is_full = true;
    script.exchange(&call(1, "Endless"));
    script.exchange(&[]);
    let produced = script.probe.produced.load(SeqCst);
    assert!((16_000..40_000).contains(&produced) && script.take_wakes() == 0);
    // Each of these frames is answered with a reset of its closed stream.
    let provoking = |stream| frame(DATA, END_STREAM, stream, &[]);
    script.exchange(&[call(2001, "Feed"), cancel(2001)].concat());
    let flood: Vec<u8> = (1..300).flat_map(|number| provoking(2 * number + 1)).collect();
    script.socket.incoming.extend(std::iter::repeat_n(flood, 400));
    while script.turn().is_pending() && script.take_wakes() > 0 {}
    assert!(!script.socket.incoming.is_empty() && script.driver.backlog() < BACKLOG_BYTES_STOP_READING + READ_BYTES);
    assert_eq!(script.probe.produced.load(SeqCst), produced);
    tokio::time::sleep(crate::KEEPALIVE_INTERVAL + Duration::from_secs(1)).await;
    assert!(script.turn().is_pending());
    tokio::time::sleep(crate::EXTERNAL_KEEPALIVE_TIMEOUT + Duration::from_secs(1)).await;
    assert!(matches!(script.turn(), Poll::Ready(Err(ConnectionError::KeepaliveTimeout))));
}

/// A handler may hold a lock that other connections need, so a client must not be able to freeze it.
#[tokio::test(start_paused = true)]
async fn handlers_that_have_begun_run_and_expire_while_their_client_does_not_read() {
    let mut script = Script::new(1 << 30);
    let with_deadline = [block("/t.T/Deaf"), field("grpc-timeout", "5S")].concat();
    script.exchange(&[headers(1, &with_deadline, true), headers(3, &block("/t.T/Unary"), false)].concat());
    script.socket.is_full = true;
    script.exchange(&call(5, "Endless"));
    assert!(script.driver.session.is_congested());
    script.exchange(&[frame(DATA, END_STREAM, 3, &message(b"hi")), call(7, "Feed")].concat());
    tokio::time::sleep(Duration::from_secs(6)).await;
    script.exchange(&[]);
    let backlog = split(script.driver.session.output().make_contiguous());
    let others: Vec<_> = backlog.iter().filter(|sent| sent.stream != 5).map(|sent| (sent.kind, sent.stream)).collect();
    assert_eq!(others, [(HEADERS, 3), (HEADERS, 7), (HEADERS, 1)], "all handlers have returned, and data waits");
    script.socket.is_full = false;
    script.exchange(&[]);
    let waiting: Vec<_> = script.driver.calls.connection().calls().iter().map(|call| call.row.path).collect();
    assert!(waiting.len() == 2 && waiting.contains(&"/t.T/Feed") && waiting.contains(&"/t.T/Endless"), "{waiting:?}");
}

#[tokio::test(start_paused = true)]
async fn a_backlog_is_written_in_order_and_then_freed() {
    let mut script = Script::new(1 << 20);
    script.socket.is_full = true;
    assert!(script.exchange(&call(1, "Unary")).is_empty());
    script.socket.is_full = false;
    assert_eq!(script.exchange(&frame(PING, 0, 0, &[1; 8])), [[HEADERS, DATA, HEADERS, PING]]);
    assert_eq!(script.driver.session.output().frames.capacity(), 0);
}

#[tokio::test(start_paused = true)]
async fn after_a_violation_calls_end_at_once_and_the_socket_lingers_for_a_limited_time() {
    for client_closes in [true, false] {
        let mut script = Script::new(1 << 20);
        script.exchange(&call(1, "Feed"));
        assert_eq!(script.exchange(&window_update(0, 0)), [[GOAWAY]]);
        assert!(script.socket.is_shut_down && script.probe.feeds.lock()[0].is_closed());
        assert!(script.exchange(&call(3, "Unary")).is_empty());
        if client_closes {
            script.socket.incoming.push_back(Vec::new());
        } else {
            tokio::time::sleep(2 * LINGERING_CLOSE_MAX).await;
            assert_eq!(script.take_wakes(), 1);
        }
        assert!(matches!(script.turn(), Poll::Ready(Err(ConnectionError::Protocol(_)))));
    }
}

#[tokio::test(start_paused = true)]
async fn a_stop_that_precedes_the_first_turn_is_not_lost() {
    let (connection, surface, _) = server();
    connection.stop(Stop::Drain);
    assert!(matches!(connection.run(surface, Socket::default(), || false).await, Err(ConnectionError::Stopped)));
}
