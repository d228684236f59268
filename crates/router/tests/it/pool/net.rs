//! Servers without a network: dials take time and may fail, and sessions do what a test says.
use std::{
    collections::BTreeMap,
    io,
    sync::{
        Arc, Mutex, Weak,
        atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst},
    },
    time::Duration,
};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use proconsul_mux::{
    Route,
    driver::dial::{Cause as DialCause, DialError, Step},
};
use proconsul_router::{Cause, Connect, Io, Peer, Session, SessionRequest};
use proconsul_yamux::OpenError;
use tokio::time::sleep;

/// Answer of a server to a dial.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Dials {
    #[default]
    Succeed,
    Fail,
    /// Nobody answers.
    Hang,
}

/// All servers, by name. Clones are the same.
#[derive(Clone, Default)]
pub(crate) struct Net(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    dials: BTreeMap<String, Dials>,
    dialled: Vec<String>,
    opened: Vec<Route>,
    sessions: Vec<Weak<FakeSession>>,
}

/// A session. The method of a call says what happens to it: `Slow` takes an hour, and any other no time.
#[derive(Default)]
pub(crate) struct FakeSession {
    pub(crate) over: AtomicBool,
    pub(crate) frozen: AtomicBool,
    /// Fails the next calls before anything is sent, although the session seems to be well.
    pub(crate) stale: AtomicBool,
    /// Has no stream left.
    pub(crate) full: AtomicBool,
    calls: AtomicUsize,
}

/// Time that a dial takes.
pub(crate) const DIAL: Duration = Duration::from_millis(50);

impl Net {
    pub(crate) fn set(&self, server: &str, dials: Dials) {
        self.0.lock().unwrap().dials.insert(server.to_owned(), dials);
    }

    /// Returns the names of the servers that were dialled.
    pub(crate) fn dialled(&self) -> Vec<String> {
        self.0.lock().unwrap().dialled.clone()
    }

    /// Returns the routes that were opened.
    pub(crate) fn opened(&self) -> Vec<Route> {
        self.0.lock().unwrap().opened.clone()
    }

    /// Returns the sessions that are not closed, the oldest first.
    pub(crate) fn sessions(&self) -> Vec<Arc<FakeSession>> {
        self.0.lock().unwrap().sessions.iter().filter_map(Weak::upgrade).collect()
    }

    async fn dial(&self, to: &Peer) -> Result<(), Arc<DialError>> {
        let dials = {
            let mut state = self.0.lock().unwrap();
            state.dialled.push(to.name.to_string());
            state.dials.get(&*to.name).copied().unwrap_or_default()
        };
        sleep(DIAL).await;
        match dials {
            Dials::Succeed => Ok(()),
            Dials::Hang => std::future::pending().await,
            Dials::Fail => {
                let (server, cause) = (to.address.to_string(), DialCause::Io(io::ErrorKind::ConnectionRefused.into()));
                Err(Arc::new(DialError { server, step: Step::Connect, cause }))
            }
        }
    }
}

impl Connect for Net {
    fn connect<'a>(&'a self, to: &'a Peer) -> BoxFuture<'a, Result<Arc<dyn Session>, Arc<DialError>>> {
        Box::pin(async move {
            self.dial(to).await?;
            let session = Arc::new(FakeSession::default());
            self.0.lock().unwrap().sessions.push(Arc::downgrade(&session));
            Ok(session as Arc<dyn Session>)
        })
    }

    fn open<'a>(&'a self, to: &'a Peer, route: Route) -> BoxFuture<'a, Result<Box<dyn Io>, Arc<DialError>>> {
        Box::pin(async move {
            self.dial(to).await?;
            self.0.lock().unwrap().opened.push(route);
            let (here, there) = tokio::io::duplex(1024);
            tokio::spawn(answer_once(there));
            Ok(Box::new(here) as Box<dyn Io>)
        })
    }
}

/// Answers `true` to the first request of a connection.
async fn answer_once(mut io: tokio::io::DuplexStream) {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    let mut input = Vec::new();
    while io.read_buf(&mut input).await.is_ok_and(|count| count > 0) {
        if let Ok(Some((header, _))) = proconsul_netrpc::internal::read_request_header(&input) {
            let mut out = Vec::new();
            proconsul_netrpc::internal::write_response_header(&mut out, b"", header.seq, &header.method);
            out.push(0xc3);
            io.write_all(&out).await.expect("it is read");
        }
    }
}

impl FakeSession {
    /// Returns the number of calls so far.
    pub(crate) fn calls(&self) -> usize {
        self.calls.load(SeqCst)
    }

    /// The server is given up for its silence.
    pub(crate) fn freeze(&self) {
        self.frozen.store(true, SeqCst);
    }
}

impl Session for FakeSession {
    fn send<'a>(&'a self, call: SessionRequest<'a>) -> BoxFuture<'a, Result<Bytes, Cause>> {
        Box::pin(async move {
            if self.stale.load(SeqCst) {
                return Err(Cause::Open(OpenError::RemoteGoAway));
            }
            if self.full.load(SeqCst) {
                return Err(Cause::Open(OpenError::TooManyStreams(1)));
            }
            self.calls.fetch_add(1, SeqCst);
            if call.method() == "Slow" {
                sleep(Duration::from_secs(3600)).await;
            }
            Ok(Bytes::from_static(&[0xc3]))
        })
    }

    fn is_over(&self) -> bool {
        self.over.load(SeqCst) || self.frozen.load(SeqCst)
    }

    fn is_frozen(&self) -> bool {
        self.frozen.load(SeqCst)
    }

    fn close(&self) -> BoxFuture<'_, ()> {
        self.over.store(true, SeqCst);
        Box::pin(std::future::ready(()))
    }
}
