//! State of one stream.

use crate::backlog::Backlog;
use crate::frame::Flags;
use crate::window::{RecvWindow, SendWindow};
use std::fmt;
use std::num::NonZeroU32;

/// ID of a stream on the wire, chosen by the side that started it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct StreamId(pub u32);

impl fmt::Display for StreamId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// State of a stream. Local states change when this side's flag is put on the wire, which may be later than the call
/// that asks for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum StreamState {
    /// This side started the stream, and the peer has not acknowledged it. Data may flow both ways already.
    SynSent,
    /// The peer started the stream, and the acknowledgement is not queued yet. Lasts only while its first header is handled.
    SynReceived,
    /// Open both ways.
    Established,
    /// This side sent FIN.
    LocalClosed,
    /// The peer sent FIN.
    RemoteClosed,
    /// Both sent FIN.
    Closed,
    /// Either side sent RST.
    Reset,
}

impl StreamState {
    /// Every state, for tables.
    #[cfg(test)]
    const ALL: [Self; 7] = [
        Self::SynSent,
        Self::SynReceived,
        Self::Established,
        Self::LocalClosed,
        Self::RemoteClosed,
        Self::Closed,
        Self::Reset,
    ];

    /// Returns true if this side may still send data.
    pub fn can_send(self) -> bool {
        matches!(self, Self::SynSent | Self::SynReceived | Self::Established | Self::RemoteClosed)
    }

    /// Returns true if the peer may still send data.
    pub fn can_receive(self) -> bool {
        matches!(self, Self::SynSent | Self::SynReceived | Self::Established | Self::LocalClosed)
    }

    /// Returns the state after this side's FIN.
    pub(crate) fn after_local_fin(self) -> Self {
        match self {
            Self::SynSent | Self::SynReceived | Self::Established => Self::LocalClosed,
            Self::RemoteClosed => Self::Closed,
            Self::LocalClosed | Self::Closed | Self::Reset => self,
        }
    }
}

/// A flag on a frame that came for a known stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Flag {
    /// Start of a stream.
    Syn,
    /// Acknowledgement of a stream.
    Ack,
    /// Half-close: the peer will send no more data.
    Fin,
    /// Reset of a stream.
    Rst,
}

impl Flag {
    /// All flags, in the order in which they take effect when one frame carries several.
    #[cfg(test)]
    const ALL: [Self; 4] = [Self::Syn, Self::Ack, Self::Fin, Self::Rst];

    /// Returns the flag's bit.
    pub(crate) fn bit(self) -> Flags {
        match self {
            Self::Syn => Flags::SYN,
            Self::Ack => Flags::ACK,
            Self::Fin => Flags::FIN,
            Self::Rst => Flags::RST,
        }
    }
}

/// A flag that a stream's state does not allow. It ends the session.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{flag:?} came in state {state:?}")]
pub struct Violation {
    /// State of the stream.
    pub state: StreamState,
    /// The frame flag from the peer that the stream's state does not allow, such as a second FIN.
    pub flag: Flag,
}

/// Returns a stream's next state when `flag` arrives. This is the whole transition table for received flags.
///
/// SYN is valid only for an unused ID, so it is a violation on a known stream; so is a second FIN. A late or repeated ACK changes
/// nothing. Source: HashiCorp's `processFlags` and `incomingStream`.
///
/// # Errors
/// The flag is a violation, which ends the session.
pub(crate) fn on_flag(state: StreamState, flag: Flag) -> Result<StreamState, Violation> {
    use {Flag::*, StreamState::*};
    Ok(match (state, flag) {
        (_, Syn) => return Err(Violation { state, flag }),
        (_, Rst) => Reset,
        (SynSent, Ack) => Established,
        (_, Ack) => state,
        (SynSent | SynReceived | Established, Fin) => RemoteClosed,
        (LocalClosed, Fin) => Closed,
        (RemoteClosed | Closed | Reset, Fin) => return Err(Violation { state, flag }),
    })
}

/// How a stream's data is read, which decides how its window is opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReadMode {
    /// A stream of items, which the reader consumes at its own pace.
    Items,
    /// The stream carries calls whose replies are read whole.
    Replies,
    /// The stream carries RPC replies that are read whole, and the peer's send window already covers the rest of the current reply, so no
    /// window update is due.
    ReplyWithinWindow,
}

/// The state of one stream, which takes 32 bytes plus the data `T` that the session's owner attaches to it.
#[derive(Debug)]
pub(crate) struct Stream<T> {
    pub(crate) id: StreamId,
    pub(crate) generation: NonZeroU32,
    pub(crate) send: SendWindow,
    pub(crate) recv: RecvWindow,
    pub(crate) state: StreamState,
    /// Started by this side and not acknowledged; counts against the peer's accept backlog.
    pub(crate) unacked: bool,
    /// True once this side has ended its writing. FIN is sent as soon as all buffered data has been sent.
    pub(crate) finishing: bool,
    pub(crate) reading: ReadMode,
    pub(crate) backlog: Option<Box<Backlog>>,
    pub(crate) data: T,
}

impl<T> Stream<T> {
    pub(crate) fn backlog_len(&self) -> usize {
        self.backlog.as_ref().map_or(0, |backlog| backlog.len())
    }

    pub(crate) fn is_writable(&self) -> bool {
        self.state.can_send() && !self.finishing
    }
}

#[cfg(test)]
mod tests;
