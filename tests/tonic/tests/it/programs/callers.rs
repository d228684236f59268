//! What a caller does, on any stack, and the outcome of each call.
use std::{
    convert::Infallible,
    future::poll_fn,
    pin::pin,
    sync::{Arc, mpsc},
    task::{Context, Poll, Wake, Waker},
    thread::{self, Thread},
    time::Duration,
};

use futures_util::{StreamExt, future::join_all, stream};
use tokio::{
    runtime::Builder,
    sync::oneshot,
    time::{sleep, timeout},
};

use super::{
    PATIENCE,
    handlers::{Error, FLUSH, Observed, Received, World},
    plan::{Call, Caller, Ending, Kind, Reading, message},
    stacks::Stub,
};

/// All that a program can observe of one call.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Outcome {
    caller: End,
    /// How often the handler ran, and what it received. `None` if its caller gave up, when that depends on timing.
    handler: Option<(usize, Option<Received>)>,
    /// The handler ran twice, or received a message that was never sent.
    is_corrupt: bool,
    /// A part of the handler has outlived its call.
    is_leaked: bool,
}

/// The end of a call, as its caller sees it.
#[derive(Debug, PartialEq, Eq)]
enum End {
    Read(Received),
    /// The replies had begun when the caller stopped reading.
    Opened,
    /// The handler has panicked, and the call has failed. tonic resets the stream, and proconsul sends `INTERNAL`.
    FailedAfterPanic,
    GaveUp,
    CallerPanicked,
    Stuck,
}

impl Outcome {
    pub(super) fn is_stuck(&self) -> bool {
        self.caller == End::Stuck || self.is_leaked
    }

    /// Returns true if the call was refused as not run, and its handler has indeed not run.
    pub(super) fn is_refused(&self) -> bool {
        let refused = Received { error: Some(Error::NotRun), ..Received::default() };
        self.caller == End::Read(refused) && self.handler == Some((0, None))
    }

    /// Turns a call's outcome on tonic into the outcome that every stack must have. Only the caller's end is taken from tonic. The handler
    /// runs once, and receives all requests if it reads them.
    pub(super) fn expected(self, call: &Call) -> Self {
        let all = Received { intact: call.requests.len(), ..Received::default() };
        let handler = (!call.caller.gives_up()).then_some((1, (call.reading != Reading::Never).then_some(all)));
        Self { caller: self.caller, handler, is_corrupt: false, is_leaked: false }
    }

    fn new(call: &Call, caller: End, observed: Observed) -> Self {
        let Observed { runs, parts, requests } = observed;
        let is_corrupt = runs > 1 || requests.as_ref().is_some_and(|requests| requests.wrong > 0);
        Self {
            caller,
            handler: (!call.caller.gives_up()).then_some((runs, requests)),
            is_corrupt,
            is_leaked: parts > 0,
        }
    }
}

/// Makes all calls of the program at once, each with its stub, and returns their outcomes when the handlers have gone.
pub(super) async fn run(world: &Arc<World>, stubs: &[Stub]) -> Vec<Outcome> {
    let calls = &world.program.calls;
    // The runtimes of other threads rest until these senders are dropped.
    let (_resting, rests): (Vec<_>, Vec<_>) = calls.iter().map(|_| mpsc::channel::<()>()).unzip();
    let started = rests.into_iter().enumerate().map(|(number, rest)| {
        let task = tokio::spawn(timeout(PATIENCE, as_planned(Arc::clone(world), stubs[number].clone(), number, rest)));
        async move { (number, task.await.map_or(End::CallerPanicked, |end| end.unwrap_or(End::Stuck))) }
    });
    let (waiting, others): (Vec<_>, Vec<_>) = started.zip(calls).partition(|(_, call)| call.waits_for_others());
    end_pause(world).await;
    let mut ends = join_all(others.into_iter().map(|(end, _)| end)).await;
    world.have_others_ended.send_replace(true);
    ends.extend(join_all(waiting.into_iter().map(|(end, _)| end)).await);
    ends.sort_by_key(|(number, _)| *number);

    world.unread.lock().unwrap().clear();
    let mut observing = world.observed.subscribe();
    let have_gone = observing.wait_for(|observed| observed.iter().all(|handler| handler.parts == 0));
    let gone = timeout(PATIENCE, have_gone).await.map(|observed| observed.unwrap().clone());
    let observed = gone.unwrap_or_else(|_| world.observed.borrow().clone());
    calls.iter().zip(ends).zip(observed).map(|((call, (_, end)), observed)| Outcome::new(call, end, observed)).collect()
}

/// Makes small calls until it is dropped. The planned calls all begin on an empty server, and these meet
/// every later state.
pub(super) async fn probe(stub: &Stub) -> Infallible {
    loop {
        let error = stub.clone().call(Kind::Unary, vec![FLUSH.to_owned()]).await.err();
        assert!(matches!(error, None | Some(Error::NotRun)), "a probe has failed: {error:?}");
        sleep(Duration::from_millis(5)).await;
    }
}

/// Lets the handlers go on once all have begun and their callers have had time to fill their windows.
async fn end_pause(world: &World) {
    if *world.is_running.borrow() {
        return;
    }
    let mut observing = world.observed.subscribe();
    let have_begun = observing.wait_for(|observed| {
        observed.iter().zip(&world.program.calls).all(|(handler, call)| handler.runs > 0 || call.caller.gives_up())
    });
    // A call that is refused never begins. The length of the pause decides no outcome.
    drop(timeout(Duration::from_millis(500), have_begun).await);
    sleep(Duration::from_millis(20)).await;
    world.is_running.send_replace(true);
}

async fn as_planned(world: Arc<World>, stub: Stub, number: usize, rest: mpsc::Receiver<()>) -> End {
    let caller = world.program.calls[number].caller;
    let mut observing = world.observed.subscribe();
    let calling = Box::pin(call(world, stub, number));
    match caller {
        Caller::DroppedAtPoll(mut polls) => {
            let mut calling = calling;
            let polled = poll_fn(|cx| {
                polls -= 1;
                if calling.as_mut().poll(cx).is_ready() || polls == 0 { Poll::Ready(()) } else { Poll::Pending }
            });
            tokio::select! {
                biased;
                () = polled => {}
                _ = observing.wait_for(|observed| observed[number].runs > 0) => {}
            }
            End::GaveUp
        }
        Caller::Races(ms) => {
            drop(timeout(Duration::from_millis(ms), calling).await);
            End::GaveUp
        }
        Caller::OtherRuntime | Caller::PlainThread => {
            let (report, end) = oneshot::channel();
            thread::spawn(move || {
                let runtime = (caller == Caller::OtherRuntime)
                    .then(|| Builder::new_current_thread().enable_all().build().unwrap());
                _ = report.send(match &runtime {
                    Some(runtime) => runtime.block_on(calling),
                    None => block_on(calling),
                });
                _ = rest.recv();
            });
            end.await.unwrap_or(End::CallerPanicked)
        }
        _ => calling.await,
    }
}

async fn call(world: Arc<World>, stub: Stub, number: usize) -> End {
    let call = &world.program.calls[number];
    let sent = call.requests.len() - usize::from(world.cuts_uploads && call.requests.len() > 1);
    let requests = call.requests[..sent].iter().enumerate().map(|(place, bytes)| message(number, place, *bytes));
    // The handler of an upload that is cut never has all requests, so it needs their end.
    let (mut observing, stays_open) = (world.observed.subscribe(), call.keeps_upload_open() && !world.cuts_uploads);
    let end = stream::once(async move {
        if stays_open {
            drop(observing.wait_for(|observed| observed[number].requests.is_some()).await);
        }
    });
    let requests = stream::iter(Vec::from_iter(requests)).chain(end.filter_map(async |()| None));
    let mut received = Received::default();
    let opens_early = matches!(stub, Stub::ServiceTrait(_)) && call.kind == Kind::Chat;
    let mut opened = stub.call_with(call.kind, requests).await;
    // A chat of a service trait opens when its handler waits for a request, and a gRPC call when its handler has returned. So a caller
    // that is not going to read waits for the first item, which shows how the handler has returned.
    if opens_early
        && matches!(call.caller, Caller::NeverReads | Caller::DropsReplies)
        && let Ok(replies) = &mut opened
        && let Some(Err(error)) = replies.next().await
        && matches!(call.ending, Ending::FailsAtOnce | Ending::PanicsAtOnce)
    {
        opened = Err(error);
    }
    match opened {
        Err(error) => received.error = Some(error),
        Ok(replies) if call.caller == Caller::NeverReads => {
            world.unread.lock().unwrap().push(replies);
            return End::Opened;
        }
        Ok(_) if call.caller == Caller::DropsReplies => return End::Opened,
        Ok(mut replies) => {
            while received.error.is_none()
                && let Some(item) = replies.next().await
            {
                received.note(item, number, &call.replies);
                if call.caller == Caller::ReadsSlowly {
                    sleep(Duration::from_millis(1)).await;
                }
            }
        }
    }
    let has_panicked = matches!(call.ending, Ending::PanicsAtOnce | Ending::PanicsAfterReplies);
    match received {
        Received { wrong: 0, error: Some(Error::Broken(_)), .. } if has_panicked => End::FailedAfterPanic,
        received => End::Read(received),
    }
}

/// Runs a future without any runtime.
fn block_on<T>(future: impl Future<Output = T>) -> T {
    struct Unpark(Thread);

    impl Wake for Unpark {
        fn wake(self: Arc<Self>) {
            self.0.unpark();
        }
    }

    let waker = Waker::from(Arc::new(Unpark(thread::current())));
    let mut future = pin!(future);
    loop {
        match future.as_mut().poll(&mut Context::from_waker(&waker)) {
            Poll::Ready(output) => return output,
            Poll::Pending => thread::park(),
        }
    }
}
