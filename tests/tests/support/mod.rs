//! Server in the test's own process, helpers for misbehaving peers, and a well-behaved client that must not be affected by them.
#![allow(dead_code, reason = "each test file uses its own part")]
use std::{
    env, fs,
    future::Future,
    net::{IpAddr, Ipv4Addr, SocketAddr},
    panic,
    sync::{
        Arc, Once,
        atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst},
    },
    thread,
    time::{Duration, Instant},
};

use proconsul_netrpc::client::Client;
use proconsul_server::{Config, PortAt, Server, Setup};
use proconsul_tests::golden::call;
use proconsul_yamux::{Connection, Control, Side};
use serde_json::{Value, json};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpSocket, TcpStream},
    task::JoinHandle,
    time::{sleep, timeout},
};

pub(crate) mod frames;
pub(crate) mod http2;
pub(crate) mod pki;
pub(crate) mod reasons;
pub(crate) mod tls;

/// Maximum time of one step on a busy machine.
pub(crate) const PROMPTLY: Duration = Duration::from_secs(10);

/// Source address of misbehaving peers.
pub(crate) const PEER_IP: Ipv4Addr = Ipv4Addr::LOCALHOST;

/// Source address of the [`Neighbour`]. It differs from [`PEER_IP`], so that limits by address do not affect the neighbour.
pub(crate) const NEIGHBOUR_IP: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 2);

/// Configuration of `--dev` with a server port that the operating system chooses.
pub(crate) fn config() -> Config {
    Config { server_port: 0, grpc: PortAt::Off, grpc_tls: PortAt::Off, ..Config::dev() }
}

/// Configuration without a limit on the connections of a client.
pub(crate) fn unlimited() -> Config {
    Config { rpc_max_conns_per_client: 0, ..config() }
}

/// Starts a server. Panics are counted from then on.
pub(crate) async fn start(config: Config) -> Server {
    start_with_setup(config, Setup::default()).await
}

pub(crate) async fn start_with_setup(config: Config, setup: Setup) -> Server {
    count_panics();
    Server::start_with_setup(config, setup).await.expect("a port of the operating system's choice is free")
}

static PANICS: AtomicUsize = AtomicUsize::new(0);

/// Counts panics on runtime threads. Such a panic ends only its task, and no test would fail. Panics of the tests themselves, on
/// threads with the tests' names, fail them anyway.
fn count_panics() {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let before = panic::take_hook();
        panic::set_hook(Box::new(move |info| {
            if thread::current().name().is_some_and(|name| name.starts_with("tokio")) {
                PANICS.fetch_add(1, SeqCst);
            }
            before(info);
        }));
    });
}

/// Checks that no runtime thread of this process has panicked.
pub(crate) fn assert_no_panic() {
    assert_eq!(PANICS.load(SeqCst), 0, "something has panicked; its message is above");
}

/// Waits for a condition and returns the time that it took.
pub(crate) async fn until(what: &str, within: Duration, mut condition: impl FnMut() -> bool) -> Duration {
    let start = Instant::now();
    while !condition() {
        assert!(start.elapsed() < within, "waited {within:?} for {what}");
        sleep(Duration::from_millis(1)).await;
    }
    start.elapsed()
}

/// Awaits a future for at most [`PROMPTLY`].
pub(crate) async fn promptly<T>(what: &str, future: impl Future<Output = T>) -> T {
    timeout(PROMPTLY, future).await.unwrap_or_else(|_| panic!("waited {PROMPTLY:?} for {what}"))
}

/// Connects from an address of this machine and writes the type byte, if there is one.
pub(crate) async fn dial(from: Ipv4Addr, to: SocketAddr, first: &[u8]) -> TcpStream {
    let socket = TcpSocket::new_v4().expect("a socket");
    socket.bind(SocketAddr::new(IpAddr::V4(from), 0)).expect("all of 127/8 is this machine");
    let mut tcp = promptly("a connection", socket.connect(to)).await.expect("the server listens");
    tcp.set_nodelay(true).expect("a TCP option");
    tcp.write_all(first).await.expect("it takes the first byte");
    tcp
}

/// Writes `bytes`. The server may close the connection before it has read them all.
pub(crate) async fn write_until_closed(tcp: &mut TcpStream, bytes: &[u8]) {
    // After a refusal the server closes the connection, and the rest of the write fails.
    let _closed = promptly("the server to take or refuse the bytes", tcp.write_all(bytes)).await;
}

/// Reads until the server closes the connection.
pub(crate) async fn read_until_closed(what: &str, tcp: &mut TcpStream) -> Vec<u8> {
    let mut got = Vec::new();
    // A reset is an end too.
    let _reset = promptly(&format!("the end of {what}"), tcp.read_to_end(&mut got)).await;
    got
}

/// Closes the connection with a reset.
pub(crate) fn reset(tcp: TcpStream) {
    socket2::SockRef::from(&tcp).set_linger(Some(Duration::ZERO)).expect("a TCP option");
}

/// Encodes a request.
pub(crate) fn request(method: &str, args: &Value) -> Vec<u8> {
    call::request(1, method, args).expect("the arguments have an encoding")
}

/// Opens a yamux session of a well-behaved client.
pub(crate) async fn session(from: Ipv4Addr, to: SocketAddr) -> Control {
    let (control, _incoming, driver) =
        Connection::new(dial(from, to, &[4]).await, Side::Client, proconsul_yamux::Config::default());
    tokio::spawn(driver);
    control
}

/// Calls a method on a stream of its own. Returns the encoded reply or the error's text.
pub(crate) async fn call(session: &Control, method: &str, args: &Value) -> Result<Vec<u8>, String> {
    let mut body = Vec::new();
    proconsul_tests::golden::value::encode(args, &mut body).expect("the arguments have an encoding");
    promptly(method, async {
        let stream = session.open().await.map_err(|error| format!("no stream: {error}"))?;
        let reply = Client::new(stream).call_raw(method, &body, None).await.map_err(|error| error.to_string())?;
        Ok(reply.to_vec())
    })
    .await
}

/// Writes a key.
pub(crate) async fn put(session: &Control, key: &str, value: &str) {
    let args = json!({"Op": "set", "DirEnt": {"Key": key, "Value": value}});
    call(session, "KVS.Apply", &args).await.expect("a write succeeds");
}

/// Well-behaved client that runs beside misbehaving ones. It makes calls all the time, and each must be answered in bounded time.
pub(crate) struct Neighbour {
    stop: Arc<AtomicBool>,
    calls: Arc<AtomicUsize>,
    task: JoinHandle<Duration>,
}

impl Neighbour {
    /// Connects on a session of its own and starts to make calls.
    pub(crate) async fn connect(server: &Server) -> Self {
        let session = session(NEIGHBOUR_IP, server.rpc_address()).await;
        let (stop, calls) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicUsize::new(0)));
        let (stopped, count) = (Arc::clone(&stop), Arc::clone(&calls));
        let task = tokio::spawn(async move {
            let mut slowest = Duration::ZERO;
            while !stopped.load(SeqCst) {
                let start = Instant::now();
                call(&session, "Status.Ping", &json!({})).await.expect("the neighbour's ping is answered");
                call(&session, "KVS.Get", &json!({"Key": "neighbour"}))
                    .await
                    .expect("the neighbour's read is answered");
                slowest = slowest.max(start.elapsed());
                count.fetch_add(1, SeqCst);
                sleep(Duration::from_millis(2)).await;
            }
            slowest
        });
        let neighbour = Self { stop, calls, task };
        neighbour.assert_answered().await;
        neighbour
    }

    /// Waits for the answer to another call.
    pub(crate) async fn assert_answered(&self) {
        let before = self.calls.load(SeqCst);
        until("the neighbour's next answer", PROMPTLY, || self.calls.load(SeqCst) > before || self.task.is_finished())
            .await;
        assert!(!self.task.is_finished(), "the neighbour was not answered; its message is above");
    }

    /// Stops the client. Checks that all its calls were answered in time and that nothing has panicked.
    pub(crate) async fn assert_unaffected(self) {
        self.assert_answered().await;
        self.stop.store(true, SeqCst);
        let slowest = self.task.await.expect("every call of the neighbour is answered");
        println!("neighbour: {} rounds, the slowest took {slowest:?}", self.calls.load(SeqCst));
        assert!(slowest < PROMPTLY);
        assert_no_panic();
    }
}

/// Random numbers from a seed, so that a failure can be repeated.
pub(crate) struct Random(u64);

impl Random {
    /// Creates a generator seeded by `PROCONSUL_SEED`, or by 1. Prints the seed.
    pub(crate) fn new() -> Self {
        let seed = env::var("PROCONSUL_SEED").map_or(1, |text| text.parse().expect("PROCONSUL_SEED is a number"));
        println!("PROCONSUL_SEED={seed}");
        Self(seed)
    }

    /// The next number (splitmix64).
    pub(crate) fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    /// A number below `end`.
    pub(crate) fn below(&mut self, end: usize) -> usize {
        (self.next() % end.max(1) as u64) as usize
    }

    /// Returns `count` random bytes.
    pub(crate) fn bytes(&mut self, count: usize) -> Vec<u8> {
        (0..count).map(|_| self.next() as u8).collect()
    }
}

/// Resident memory of this process in bytes.
pub(crate) fn resident_bytes() -> u64 {
    let status = fs::read_to_string("/proc/self/status").expect("Linux has it");
    let kib = status.lines().find_map(|line| line.strip_prefix("VmRSS:")?.strip_suffix("kB"));
    kib.expect("a line VmRSS").trim().parse::<u64>().expect("a number") * 1024
}

/// Maximum open descriptors of this process; 256 if the system does not report it.
pub(crate) fn descriptors_max() -> usize {
    let limits = fs::read_to_string("/proc/self/limits").unwrap_or_default();
    let line = limits.lines().find_map(|line| line.strip_prefix("Max open files"));
    line.and_then(|line| line.split_whitespace().next()?.parse().ok()).unwrap_or(256)
}
