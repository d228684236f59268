//! A program, from its seed. It has only combinations whose outcome on tonic does not depend on timing.
use fastrand::Rng;

/// Sizes at which a transport changes its ways, in KiB: a frame, the first window, the size of a large message, yamux's window, and
/// tonic's windows on the server and on the client.
const THRESHOLDS_KIB: [usize; 12] = [4, 16, 16, 32, 64, 64, 128, 128, 256, 256, 1024, 2048];
/// Bytes of a message that may stay unread. A few larger ones would fill tonic's window of the whole connection.
const UNREAD_BYTES_MAX: usize = 20_000;

pub(super) struct Program {
    pub(super) calls: Vec<Call>,
    pub(super) overload: Option<Overload>,
}

/// A program whose requests are several times the server's limit on memory.
#[derive(Clone, Copy, Debug)]
pub(super) struct Overload {
    pub(super) memory_max: usize,
    /// All handlers wait after their first requests, until all have begun.
    pub(super) pauses: bool,
    /// The calls share one connection, which may then be refused calls. With tonic's server they never do, because unread requests would
    /// fill its connection's window.
    pub(super) shares_connection: bool,
}

#[derive(Debug)]
pub(super) struct Call {
    pub(super) kind: Kind,
    pub(super) caller: Caller,
    pub(super) work: Work,
    pub(super) reading: Reading,
    pub(super) ending: Ending,
    /// Bytes of each request.
    pub(super) requests: Vec<usize>,
    /// Bytes of each reply.
    pub(super) replies: Vec<usize>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Unary,
    Download,
    Upload,
    Chat,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Caller {
    Waits,
    ReadsSlowly,
    /// Holds the replies until all other calls have ended.
    NeverReads,
    /// Drops the replies at once, while its requests go on.
    DropsReplies,
    /// Is dropped after this many polls, or when the handler has begun.
    DroppedAtPoll(u32),
    /// Races the call against a timer of this many milliseconds.
    Races(u64),
    /// Calls from a runtime of its own, which rests afterwards.
    OtherRuntime,
    PlainThread,
}

/// What the handler does after its first request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Work {
    Nothing,
    Sleeps,
    Computes,
    /// Is in `block_in_place` until the calls without such a wait have ended.
    Blocks,
    /// Awaits only ready futures until then.
    Loops,
    /// Never returns.
    Hangs,
    /// Never returns, and panics when it is dropped.
    PanicsInDrop,
    /// Calls its own server with a request of this many bytes.
    CallsOwnServer(usize),
}

/// What the handler does with its further requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reading {
    BeforeReplying,
    /// Replies early, and reads in a task that outlives the replies.
    InTask,
    Never,
    /// Asks for its second request, and is not polled again until the calls without such a wait have ended.
    StopsPolling,
    /// Selects between its requests and a timer, at which it calls its own server with a request of this many bytes.
    SelectsFlush(usize),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Ending {
    Completes,
    FailsAtOnce,
    FailsAfterReplies,
    PanicsAtOnce,
    PanicsAfterReplies,
}

impl Program {
    pub(super) fn of(seed: u64) -> Self {
        let mut random = Rng::with_seed(seed);
        if seed % 4 != 3 {
            return Self { calls: (0..random.usize(2..=8)).map(|_| Call::new(&mut random)).collect(), overload: None };
        }
        let overload = Overload {
            memory_max: random.usize(1..=2) << 20,
            pauses: random.bool(),
            shares_connection: random.u8(..3) == 0,
        };
        let mut calls: Vec<_> = (0..random.usize(3..=8)).map(|_| Call::of_overload(&mut random)).collect();
        if overload.shares_connection {
            calls.extend((0..random.usize(..32)).map(|_| Call::unread_upload()));
        }
        Self { calls, overload: Some(overload) }
    }
}

impl Call {
    fn new(random: &mut Rng) -> Self {
        let kind = pick(random, &[Kind::Unary, Kind::Download, Kind::Upload, Kind::Chat]);
        let (has_requests, has_replies) = (kind.has_stream_of_requests(), kind.has_stream_of_replies());
        let caller = match random.u8(..12) {
            0 if has_replies => Caller::ReadsSlowly,
            1 if has_replies => Caller::NeverReads,
            2 if has_replies => Caller::DropsReplies,
            3 | 4 => Caller::DroppedAtPoll(random.u32(1..=4)),
            5 => Caller::Races(random.u64(..3)),
            6 => Caller::OtherRuntime,
            7 => Caller::PlainThread,
            _ => Caller::Waits,
        };
        let work = match random.u8(..12) {
            0..=3 if caller.gives_up() => pick(random, &[Work::Hangs, Work::PanicsInDrop]),
            4 | 5 => Work::Sleeps,
            6 => Work::Computes,
            7 => Work::Blocks,
            8 => Work::Loops,
            _ => Work::Nothing,
        };
        let ending = match random.u8(..12) {
            0 => Ending::FailsAtOnce,
            1 if has_replies => Ending::FailsAfterReplies,
            2 => Ending::PanicsAtOnce,
            // The panic may overtake the head of the response, which only a caller that reads on does not notice.
            3 if has_replies && caller.reads_replies() => Ending::PanicsAfterReplies,
            _ => Ending::Completes,
        };
        let reading = match random.u8(..4) {
            0 | 1 if has_requests && ending == Ending::Completes => Reading::InTask,
            2 if has_requests => Reading::Never,
            _ => Reading::BeforeReplying,
        };
        let mut sizes = |is_stream: bool, count_min: usize, may_stay_unread: bool| {
            let count = if is_stream { random.usize(count_min..=5) } else { 1 };
            let bytes_max = if may_stay_unread { UNREAD_BYTES_MAX } else { usize::MAX };
            (0..count).map(|_| size(random).min(bytes_max)).collect()
        };
        let holds_requests = !matches!(work, Work::Nothing | Work::Sleeps | Work::Computes);
        // On tonic, a caller that drops a call does not cancel it while its upload waits for the window.
        let holds_replies = !caller.reads_replies() && (has_requests || caller == Caller::NeverReads);
        let requests = sizes(has_requests, 1, has_requests && holds_requests);
        Self { kind, caller, work, reading, ending, requests, replies: sizes(has_replies, 0, holds_replies) }
    }

    /// Returns a call with large requests and small replies.
    fn of_overload(random: &mut Rng) -> Self {
        let kind = pick(random, &[Kind::Unary, Kind::Upload, Kind::Upload, Kind::Chat]);
        let large =
            |random: &mut Rng| pick(random, &[1, 32, 64, 200, 300, 600, 1100, 1500]) * 1024 + random.usize(..64);
        let caller = if random.u8(..8) == 0 { Caller::Races(random.u64(..30)) } else { Caller::Waits };
        let work = match random.u8(..6) {
            0 => Work::CallsOwnServer(large(random)),
            1 => Work::Sleeps,
            _ => Work::Nothing,
        };
        let reading = match random.u8(..6) {
            _ if kind == Kind::Unary => Reading::BeforeReplying,
            0 | 1 if caller == Caller::Waits => Reading::StopsPolling,
            2 => Reading::SelectsFlush(large(random)),
            3 => Reading::InTask,
            _ => Reading::BeforeReplying,
        };
        let mut requests = vec![if kind == Kind::Unary { large(random) } else { size(random) }];
        if kind.has_stream_of_requests() {
            requests.extend((0..random.usize(1..=2)).map(|_| large(random)));
        }
        Self { kind, caller, work, reading, ending: Ending::Completes, requests, replies: vec![random.usize(..200)] }
    }

    /// Returns an upload whose small messages stay unread until the other calls have ended. Flow control keeps a few
    /// calls below the limit, so only many of these fill a server.
    fn unread_upload() -> Self {
        Self {
            kind: Kind::Upload,
            caller: Caller::Waits,
            work: Work::Nothing,
            reading: Reading::StopsPolling,
            ending: Ending::Completes,
            requests: vec![10_000; 12],
            replies: vec![10],
        }
    }

    /// True if the handler waits until the other calls have ended.
    pub(super) fn waits_for_others(&self) -> bool {
        matches!(self.work, Work::Blocks | Work::Loops) || self.reading == Reading::StopsPolling
    }

    /// True if the caller keeps its stream of requests open until the handler has read them all.
    ///
    /// Once the replies are dropped, the end of the requests cancels a call whose response has not ended. tonic's client
    /// then discards the requests that it has queued, so what arrives would depend on a race with the trailers. `uploads.rs`
    /// checks the end of such an upload, with the trailers first.
    pub(super) fn keeps_upload_open(&self) -> bool {
        self.caller == Caller::DropsReplies && self.reading == Reading::InTask
    }
}

impl Kind {
    pub(super) fn has_stream_of_requests(self) -> bool {
        matches!(self, Self::Upload | Self::Chat)
    }

    pub(super) fn has_stream_of_replies(self) -> bool {
        matches!(self, Self::Download | Self::Chat)
    }
}

impl Caller {
    /// True if the call may be dropped at any point.
    pub(super) fn gives_up(self) -> bool {
        matches!(self, Self::DroppedAtPoll(_) | Self::Races(_))
    }

    fn reads_replies(self) -> bool {
        !self.gives_up() && !matches!(self, Self::NeverReads | Self::DropsReplies)
    }
}

fn pick<T: Copy>(random: &mut Rng, options: &[T]) -> T {
    options[random.usize(..options.len())]
}

/// Most messages are small. The others are within a header's length of a threshold.
fn size(random: &mut Rng) -> usize {
    if random.u8(..8) > 0 {
        random.usize(..200)
    } else {
        pick(random, &THRESHOLDS_KIB) * 1024 + random.usize(..64) - 48
    }
}

/// Returns the message with this place in this call, padded to `bytes`.
pub(super) fn message(call: usize, place: usize, bytes: usize) -> String {
    let head = format!("{call} {place} ");
    let letter = char::from(b'a' + ((call + place) % 26) as u8).to_string();
    let padding = letter.repeat(bytes.saturating_sub(head.len()));
    head + &padding
}
