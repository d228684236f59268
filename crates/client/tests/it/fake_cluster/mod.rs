//! Fake cluster of servers with one state. It answers reads of a key as Consul does, and fails on demand.
use std::{io, pin::pin, sync::Arc, time::Duration};

use futures_util::future::BoxFuture;
use proconsul_client::{
    Dialler, Io,
    structs::{
        kvs::{DirEntry, IndexedDirEntries, KeyRequest},
        query::QueryMeta,
    },
};
use proconsul_msgpack::{Scan, Scanner};
use proconsul_mux::{
    Route,
    driver::dial::{Cause, DialError, Step},
};
use proconsul_netrpc::internal::{read_request_header, write_error, write_response_header};
use proconsul_yamux::{Config, Connection, Side, Stream};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt, duplex},
    sync::{Notify, watch},
    time::{sleep, timeout},
};

/// State of the cluster: the flags of the only key, and the index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct World {
    pub(crate) index: u64,
    pub(crate) content: u64,
}

/// Fault of a server in place of an answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    Answers(&'static str),
    ClosesTheConnection,
    ClosesTheStream,
    ClosesTheStreamAfterAnswering,
    SaysNothing,
    /// The process is stopped: the connection stands, and nothing is read or written any more.
    Freezes,
    RefusesConnections,
}

#[derive(Clone)]
pub(crate) struct FakeCluster(Arc<Inner>);

struct Inner {
    world: watch::Sender<World>,
    restored: Notify,
    state: parking_lot::Mutex<State>,
}

/// Faults that end a connection.
#[derive(Default)]
struct Ends {
    closes: Notify,
    freezes: Notify,
}

#[derive(Default)]
struct State {
    always: Option<Fault>,
    once: Option<Fault>,
    waits: bool,
    leaves_out: bool,
    is_cut_off: bool,
    asked: Vec<u64>,
    written: usize,
    dialled: Vec<String>,
    /// Number of open streams, and of all streams so far.
    streams: (usize, usize),
}

impl FakeCluster {
    pub(crate) fn new(world: World) -> Self {
        let state = State { waits: true, ..State::default() };
        Self(Arc::new(Inner { world: watch::Sender::new(world), restored: Notify::new(), state: state.into() }))
    }

    pub(crate) fn change(&self, change: impl FnOnce(&mut World)) {
        self.0.world.send_modify(change);
    }

    /// Replaces the state. As in Consul, each blocking query ends with its result from before the restore.
    pub(crate) fn restore(&self, world: World) {
        self.0.world.send_replace(world);
        self.0.restored.notify_waiters();
    }

    pub(crate) fn always(&self, fault: Option<Fault>) {
        self.0.state.lock().always = fault;
    }

    pub(crate) fn once(&self, fault: Fault) {
        self.0.state.lock().once = Some(fault);
    }

    /// Makes leader checks find no leader.
    pub(crate) fn cut_off(&self) {
        self.0.state.lock().is_cut_off = true;
    }

    pub(crate) fn does_not_wait(&self) {
        self.0.state.lock().waits = false;
    }

    pub(crate) fn leaves_out_what_is_known(&self) {
        self.0.state.lock().leaves_out = true;
    }

    /// Returns the index of every question so far.
    pub(crate) fn asked(&self) -> Vec<u64> {
        self.0.state.lock().asked.clone()
    }

    /// Returns the number of writes so far.
    pub(crate) fn written(&self) -> usize {
        self.0.state.lock().written
    }

    pub(crate) fn dialled(&self) -> Vec<String> {
        self.0.state.lock().dialled.clone()
    }

    /// Returns the number of open streams, and of all streams so far.
    pub(crate) fn streams(&self) -> (usize, usize) {
        self.0.state.lock().streams
    }

    fn fault(&self) -> Option<Fault> {
        let mut state = self.0.state.lock();
        state.once.take().or(state.always)
    }

    /// Serves one connection until the peer goes or a fault ends it.
    async fn serve(self, io: tokio::io::DuplexStream) {
        let (control, mut incoming, driver) = Connection::new(io, Side::Server, Config::default());
        let ends = Arc::new(Ends::default());
        let mut driver = pin!(driver);
        let accepting = async {
            while let Some(stream) = incoming.accept().await {
                let (cluster, ends) = (self.clone(), Arc::clone(&ends));
                tokio::spawn(async move {
                    let opened = |now: isize| {
                        let mut state = cluster.0.state.lock();
                        state.streams.0 = state.streams.0.saturating_add_signed(now);
                        state.streams.1 += usize::from(now > 0);
                    };
                    opened(1);
                    cluster.clone().serve_stream(stream, ends).await;
                    opened(-1);
                });
            }
        };
        tokio::select! {
            _ = &mut driver => {}
            () = async { accepting.await; control.closed().await } => {}
            // The connection is dropped without a close.
            () = ends.closes.notified() => {}
            () = ends.freezes.notified() => std::future::pending().await,
        }
    }

    async fn serve_stream(self, mut stream: Stream, ends: Arc<Ends>) {
        let mut input = Vec::new();
        loop {
            let Some(header) = value(&mut stream, &mut input).await else { return };
            let Some(body) = value(&mut stream, &mut input).await else { return };
            let (header, _) = read_request_header(&header).expect("a header").expect("all of it");
            if &*header.method == b"Status.Leader" {
                let mut out = Vec::new();
                write_response_header(&mut out, b"", header.seq, &header.method);
                let is_cut_off = self.0.state.lock().is_cut_off;
                out.extend_from_slice(if is_cut_off { b"\xa0" } else { b"\xa6leader" });
                match stream.write_all(&out).await {
                    Ok(()) => continue,
                    Err(_) => return,
                }
            }
            let is_write = &*header.method == b"KVS.Apply";
            let request: KeyRequest = match is_write {
                true => KeyRequest::default(),
                false => proconsul_msgpack::from_slice(&body).expect("a request"),
            };
            let index = request.query_options.min_query_index;
            {
                let mut state = self.0.state.lock();
                state.written += usize::from(is_write);
                if !is_write {
                    state.asked.push(index);
                }
            }
            let mut out = Vec::new();
            let mut fault = self.fault();
            let mut world = *self.0.world.borrow();
            if fault.is_none() && !is_write {
                tokio::select! {
                    () = self.wait(&request) => world = *self.0.world.borrow(),
                    () = self.0.restored.notified() => {}
                }
                // A fault that is set during the wait applies to this answer.
                fault = self.fault();
            }
            match fault {
                Some(Fault::Answers(text)) => write_error(&mut out, text.as_bytes(), header.seq, &header.method),
                Some(Fault::ClosesTheConnection) => return ends.closes.notify_one(),
                Some(Fault::Freezes) => {
                    ends.freezes.notify_one();
                    std::future::pending().await
                }
                Some(Fault::ClosesTheStream) => return,
                Some(Fault::SaysNothing | Fault::RefusesConnections) => std::future::pending().await,
                None | Some(Fault::ClosesTheStreamAfterAnswering) => {
                    write_response_header(&mut out, b"", header.seq, &header.method);
                    match is_write {
                        true => out.push(0xc3),
                        false => {
                            proconsul_msgpack::encode_into(&mut out, &self.answer(world, index)).expect("an answer")
                        }
                    }
                }
            }
            let is_last = fault == Some(Fault::ClosesTheStreamAfterAnswering);
            if stream.write_all(&out).await.is_err() || is_last {
                return;
            }
        }
    }

    async fn wait(&self, request: &KeyRequest) {
        let options = &request.query_options;
        let waits = options.min_query_index > 0 && self.0.state.lock().waits;
        let most = if waits { options.max_query_time.positive().expect("a wait") } else { Duration::ZERO };
        let mut world = self.0.world.subscribe();
        let index = options.min_query_index;
        let _ = timeout(most, world.wait_for(|world| world.index > index)).await;
    }

    fn answer(&self, World { index, content }: World, asked: u64) -> IndexedDirEntries {
        let not_modified = self.0.state.lock().leaves_out && asked == index;
        let entries = (!not_modified).then(|| vec![DirEntry { flags: content, ..DirEntry::default() }]);
        IndexedDirEntries { entries, query_meta: QueryMeta { index, not_modified, ..QueryMeta::default() } }
    }
}

/// Reads one msgpack value; `None` at the end.
pub(crate) async fn value(stream: &mut Stream, input: &mut Vec<u8>) -> Option<Vec<u8>> {
    loop {
        if let Scan::Complete { used } = Scanner::new().feed(input).expect("msgpack") {
            let rest = input.split_off(used);
            return Some(std::mem::replace(input, rest));
        }
        if stream.read_buf(input).await.ok()? == 0 {
            return None;
        }
    }
}

impl Dialler for FakeCluster {
    fn dial<'a>(&'a self, server: &'a str, _: Route) -> BoxFuture<'a, Result<Box<dyn Io>, DialError>> {
        Box::pin(async move {
            self.0.state.lock().dialled.push(server.to_owned());
            sleep(Duration::from_millis(1)).await;
            if self.0.state.lock().always == Some(Fault::RefusesConnections) {
                let cause = Cause::Io(io::ErrorKind::ConnectionRefused.into());
                return Err(DialError { server: server.to_owned(), step: Step::Connect, cause });
            }
            let (here, there) = duplex(64 * 1024);
            tokio::spawn(self.clone().serve(there));
            Ok(Box::new(here) as Box<dyn Io>)
        })
    }
}
