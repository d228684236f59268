//! What a handler does, on any stack, and what it observes.
use std::{
    future::pending,
    panic::resume_unwind,
    sync::{Arc, Mutex, OnceLock},
    time::Duration,
};

use futures_util::{
    FutureExt, StreamExt,
    stream::{self, BoxStream},
};
use tokio::{runtime::Handle, sync::watch, task::block_in_place, time::sleep};

use super::{
    plan::{Ending, Kind, Program, Reading, Work, message},
    stacks::{Stack, one},
};

/// The beginning of a request with which a handler calls its own server. It gets an empty reply at once.
pub(super) const FLUSH: &str = "flush";
/// Calls that a handler makes on its timer at most.
const FLUSHES_MAX: usize = 2;

/// Messages in either direction. An error is the last item.
pub(crate) type Messages = BoxStream<'static, Result<String, Error>>;

/// The ends of a call that a program tells apart.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Error {
    /// The error that the handler has returned.
    OfHandler,
    /// The server has refused the call, and says that no handler has run.
    NotRun,
    /// Any other error, with its text.
    Broken(String),
}

/// What arrived of a stream.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Received {
    /// Messages that arrived in their order and unchanged.
    pub(super) intact: usize,
    /// Messages that did not.
    pub(super) wrong: usize,
    /// `None`: the stream was complete.
    pub(super) error: Option<Error>,
}

impl Received {
    pub(super) fn note(&mut self, item: Result<String, Error>, call: usize, sizes: &[usize]) {
        let place = self.intact + self.wrong;
        match item {
            Ok(text) if sizes.get(place).is_some_and(|bytes| text == message(call, place, *bytes)) => self.intact += 1,
            Ok(_) => self.wrong += 1,
            Err(error) => self.error = Some(error),
        }
    }
}

/// What the handler of one call has observed.
#[derive(Clone, Debug, Default)]
pub(super) struct Observed {
    pub(super) runs: usize,
    /// Parts of the handler that still exist: its future, its replies, and its task.
    pub(super) parts: usize,
    /// The requests, if the handler has read them all.
    pub(super) requests: Option<Received>,
}

/// One run of a program: what its handlers and its callers share.
pub(super) struct World {
    pub(super) program: Arc<Program>,
    pub(super) observed: watch::Sender<Vec<Observed>>,
    /// True once the calls have ended whose handlers do not wait for others.
    pub(super) have_others_ended: watch::Sender<bool>,
    /// False while all handlers pause.
    pub(super) is_running: watch::Sender<bool>,
    /// The stack and the address of the server.
    pub(super) server: OnceLock<(Stack, String)>,
    /// Streams of replies that stay unread until the run ends.
    pub(super) unread: Mutex<Vec<Messages>>,
    /// A planted fault, which tests the judge: each upload loses its last message.
    pub(super) cuts_uploads: bool,
}

/// Counts a part of a handler for as long as it exists.
struct Part(Arc<World>, usize);

impl Part {
    fn new(world: &Arc<World>, call: usize) -> Self {
        world.observed.send_modify(|observed| observed[call].parts += 1);
        Self(Arc::clone(world), call)
    }
}

impl Drop for Part {
    fn drop(&mut self) {
        self.0.observed.send_modify(|observed| observed[self.1].parts -= 1);
    }
}

struct PanicsInDrop;

impl Drop for PanicsInDrop {
    fn drop(&mut self) {
        panic_quietly()
    }
}

/// Panics without the panic hook, which would print thousands of messages.
fn panic_quietly() -> ! {
    resume_unwind(Box::new("on purpose"))
}

impl World {
    pub(super) fn new(program: Arc<Program>) -> Self {
        let observed = watch::Sender::new(vec![Observed::default(); program.calls.len()]);
        Self {
            is_running: watch::Sender::new(program.overload.is_none_or(|overload| !overload.pauses)),
            server: OnceLock::new(),
            program,
            observed,
            have_others_ended: watch::Sender::new(false),
            unread: Mutex::default(),
            cuts_uploads: false,
        }
    }

    /// Handles a call of any kind. Its first request has its number.
    pub(super) async fn handle(self: Arc<Self>, mut requests: Messages) -> Result<Messages, Error> {
        let first = requests.next().await.unwrap_or(Err(Error::Broken("no request".into())))?;
        if first.starts_with(FLUSH) {
            return Ok(one(String::new()));
        }
        let number: usize = first.split(' ').next().unwrap().parse().unwrap();
        let part = Part::new(&self, number);
        self.observed.send_modify(|observed| observed[number].runs += 1);
        let call = &self.program.calls[number];
        drop(self.is_running.subscribe().wait_for(|is_running| *is_running).await);
        self.work(call.work).await?;

        let reading = Self::read(Part::new(&self, number), stream::iter([Ok(first)]).chain(requests).boxed());
        match call.reading {
            Reading::BeforeReplying | Reading::StopsPolling | Reading::SelectsFlush(_) => reading.await,
            Reading::InTask => drop(tokio::spawn(reading)),
            Reading::Never => drop(reading),
        }
        let ending = call.ending;
        match ending {
            Ending::FailsAtOnce => return Err(Error::OfHandler),
            Ending::PanicsAtOnce => panic_quietly(),
            _ => {}
        }
        let replies = call.replies.clone().into_iter().enumerate();
        let replies = replies.map(move |(place, bytes)| Ok(message(number, place, bytes)));
        let end = stream::once(async move {
            drop(part);
            match ending {
                Ending::FailsAfterReplies => Some(Err(Error::OfHandler)),
                Ending::PanicsAfterReplies => panic_quietly(),
                _ => None,
            }
        });
        Ok(stream::iter(replies).chain(end.filter_map(async |error| error)).boxed())
    }

    /// Calls this server, on a new connection.
    async fn flush(&self, bytes: usize) -> Result<(), Error> {
        let (stack, address) = self.server.get().unwrap();
        stack.connect(address).await.call(Kind::Unary, vec![FLUSH.repeat(bytes / FLUSH.len())]).await.map(drop)
    }

    async fn work(&self, work: Work) -> Result<(), Error> {
        let mut have_others_ended = self.have_others_ended.subscribe();
        match work {
            Work::Nothing => {}
            Work::Sleeps => sleep(Duration::from_millis(2)).await,
            // To the runtime, a thread that sleeps is one that computes.
            Work::Computes => std::thread::sleep(Duration::from_millis(2)),
            Work::Blocks => {
                block_in_place(|| drop(Handle::current().block_on(have_others_ended.wait_for(|ended| *ended))));
            }
            Work::Loops => {
                let free = tokio::sync::Mutex::new(());
                while !*have_others_ended.borrow() {
                    drop(free.lock().await);
                }
            }
            Work::Hangs => pending().await,
            Work::PanicsInDrop => {
                let _guard = PanicsInDrop;
                pending().await
            }
            Work::CallsOwnServer(bytes) => self.flush(bytes).await?,
        }
        Ok(())
    }

    async fn read(part: Part, mut requests: Messages) {
        let Part(world, number) = &part;
        let mut received = Received::default();
        let call = &world.program.calls[*number];
        let (mut has_stopped, mut flushes) = (false, 0);
        while received.error.is_none() {
            let item = match call.reading {
                Reading::StopsPolling if received.intact == 1 && !std::mem::replace(&mut has_stopped, true) => {
                    // The beginning of the request arrives meanwhile.
                    sleep(Duration::from_millis(5)).await;
                    let ready = requests.next().now_or_never();
                    drop(world.have_others_ended.subscribe().wait_for(|ended| *ended).await);
                    let Some(item) = ready else { continue };
                    item
                }
                Reading::SelectsFlush(bytes) if flushes < FLUSHES_MAX => tokio::select! {
                    item = requests.next() => item,
                    () = sleep(Duration::from_millis(1)) => {
                        flushes += 1;
                        received.error = world.flush(bytes).await.err();
                        continue;
                    }
                },
                _ => requests.next().await,
            };
            let Some(item) = item else { break };
            received.note(item, *number, &call.requests);
            if call.keeps_upload_open() && received.intact + received.wrong == call.requests.len() {
                break;
            }
        }
        world.observed.send_modify(|observed| observed[*number].requests = Some(received));
    }
}
