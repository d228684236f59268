//! The server's end of a session, over memory: yamux and net/rpc as they are, with answers that a test writes.
use std::sync::{Arc, Mutex};

use proconsul_netrpc::internal::{read_request_header, write_response_header};
use proconsul_router::{RpcSession, RpcSessionOptions};
use proconsul_types::RequestSeq;
use proconsul_yamux::{Config, Connection, Control, Side, Stream};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt, duplex},
    sync::watch,
    time::{Duration, sleep},
};

/// Treatment of a call by the server.
#[derive(Clone, Debug)]
pub(crate) enum Does {
    /// Answers after a wait.
    Answers(Duration),
    /// Answers with an error.
    Refuses(&'static str),
    /// Sends these bytes, and finishes the stream.
    Sends(Vec<u8>),
    /// Sends a part of an answer, and drops the connection.
    BreaksOff,
}

pub(crate) struct Peer {
    pub(crate) control: Control,
    script: Arc<Mutex<Does>>,
    state: watch::Sender<State>,
    /// Number of streams so far.
    streams: Arc<Mutex<usize>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Runs,
    /// The process is stopped: nothing is read or written, and the connection stands.
    Frozen,
    /// The connection is dropped without a close.
    Gone,
}

/// Starts a session with a server.
pub(crate) fn session(options: &RpcSessionOptions) -> (RpcSession, Peer) {
    let (here, there) = duplex(64 * 1024);
    let (control, mut incoming, driver) = Connection::new(there, Side::Server, Config::default());
    let peer = Peer {
        control,
        script: Arc::new(Mutex::new(Does::Answers(Duration::ZERO))),
        state: watch::Sender::new(State::Runs),
        streams: Arc::default(),
    };
    let (script, state, streams) = (Arc::clone(&peer.script), peer.state.clone(), Arc::clone(&peer.streams));
    let mut changed = state.subscribe();
    tokio::spawn(async move {
        let mut driver = std::pin::pin!(driver);
        loop {
            let now = *changed.borrow_and_update();
            tokio::select! {
                biased;
                changed = changed.changed() => if changed.is_err() { return },
                _ = &mut driver, if now == State::Runs => return,
                () = std::future::ready(()), if now == State::Gone => return,
            }
        }
    });
    tokio::spawn(async move {
        while let Some(stream) = incoming.accept().await {
            *streams.lock().unwrap() += 1;
            tokio::spawn(serve(stream, Arc::clone(&script), state.clone()));
        }
    });
    (RpcSession::start(here, options), peer)
}

async fn serve(mut stream: Stream, script: Arc<Mutex<Does>>, state: watch::Sender<State>) {
    let mut input = Vec::new();
    while let Some(seq) = request(&mut stream, &mut input).await {
        let does = script.lock().unwrap().clone();
        let bytes = match &does {
            Does::Answers(after) => {
                sleep(*after).await;
                answer(seq, b"")
            }
            Does::Refuses(text) => answer(seq, text.as_bytes()),
            Does::Sends(bytes) => bytes.clone(),
            Does::BreaksOff => answer(seq, b"")[..9].to_vec(),
        };
        if stream.write_all(&bytes).await.is_err() || matches!(does, Does::Sends(_)) {
            return;
        }
        if matches!(does, Does::BreaksOff) {
            sleep(Duration::from_millis(1)).await;
            state.send_replace(State::Gone);
        }
    }
}

/// Reads a request, whose body is one byte, and returns its number.
async fn request(stream: &mut Stream, input: &mut Vec<u8>) -> Option<RequestSeq> {
    loop {
        let header = read_request_header(input).expect("a header").map(|(header, used)| (header.seq, used));
        if let Some((seq, used)) = header.filter(|(_, used)| input.len() > *used) {
            input.drain(..=used);
            return Some(seq);
        }
        if stream.read_buf(input).await.ok()? == 0 {
            return None;
        }
    }
}

/// An answer whose reply is `true`, or nil with an error.
pub(crate) fn answer(seq: RequestSeq, error: &[u8]) -> Vec<u8> {
    let mut out = Vec::new();
    write_response_header(&mut out, error, seq, b"Test.Call");
    out.push(if error.is_empty() { 0xc3 } else { 0xc0 });
    out
}

impl Peer {
    pub(crate) fn does(&self, does: Does) {
        *self.script.lock().unwrap() = does;
    }

    pub(crate) fn freeze(&self) {
        self.state.send_replace(State::Frozen);
    }

    pub(crate) fn thaw(&self) {
        self.state.send_replace(State::Runs);
    }

    pub(crate) fn streams(&self) -> usize {
        *self.streams.lock().unwrap()
    }
}
