//! What proconsul adds to yamux, in flags that other implementations ignore: cancellation, the end of a drain, and one extension.

use super::Session;
use crate::config::Code;
use crate::frame::{Flags, HEADER_BYTES, Header, Kind};

/// The version of an extension of the protocol on the streams that both sides know. Each version includes the earlier ones, and 0 is none.
///
/// Every idle session has this value, so the version and the state of the offer share one byte.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Extension(u8);

impl Extension {
    /// This side's pings offer the versions up to its own.
    const OFFERED: u8 = 0x40;
    /// A pong has accepted the offer, and the version is the agreed one.
    const ACCEPTED: u8 = 0x80;

    /// Returns the latest version that this side accepts.
    fn version(self) -> u8 {
        self.0 & !(Self::OFFERED | Self::ACCEPTED)
    }

    fn is(self, state: u8) -> bool {
        self.0 & state != 0
    }

    pub(super) fn of_ping(self) -> Flags {
        if self.is(Self::OFFERED) { self.of_pong(Flags(u16::MAX)) } else { Flags::NONE }
    }

    /// Returns the flags for the pong of a ping with these flags.
    pub(super) fn of_pong(self, ping: Flags) -> Flags {
        self.shared(ping).fold(Flags::NONE, |all, flag| all | flag)
    }

    pub(super) fn on_pong(&mut self, pong: Flags) {
        let agreed = self.shared(pong).count() as u8;
        if self.is(Self::OFFERED) && agreed > 0 {
            *self = Self(Self::ACCEPTED | agreed);
        }
    }

    /// Returns the flag of each version that this side supports and that `flags` have.
    fn shared(self, flags: Flags) -> impl Iterator<Item = Flags> {
        Flags::EXTENSIONS.into_iter().take(self.version().into()).take_while(move |flag| flags.contains(*flag))
    }
}

impl<T> Session<T> {
    /// Returns true once the peer has [announced](AdditionsExt::announce_drained) that it is drained.
    #[cfg(feature = "tokio")]
    pub(crate) fn is_remote_drained(&self) -> bool {
        self.remote_drained
    }
}

/// The methods of a [`Session`] for proconsul's own flags.
pub trait AdditionsExt {
    /// Sends a ping whose ID is a blank line. An HTTP server waits silently for the end of a request line, and responds to
    /// this one with an error. So it can be told from a yamux server that is paused.
    fn provoke_http_server(&mut self);

    /// Returns true if the peer has responded to any ping.
    fn has_pong(&self) -> bool;

    /// Accepts the extension up to `version` if a ping of the peer offers it.
    fn support_extension(&mut self, version: u8);

    /// Offers the extension up to `version` in the following pings.
    fn offer_extension(&mut self, version: u8);

    /// Returns the version of the [offer](Self::offer_extension) that the peer has accepted, or 0.
    fn accepted_extension(&self) -> u8;

    /// Sends the last frame of a graceful stop. It promises that every request without a response was not begun, and never will be.
    fn announce_drained(&mut self);

    /// Returns true if `input`, the next bytes for [`receive`](Session::receive), has a frame that resets a stream.
    fn has_reset(&self, input: &[u8]) -> bool;
}

impl<T> AdditionsExt for Session<T> {
    fn provoke_http_server(&mut self) {
        self.control(Kind::Ping, Flags::SYN, 0, u32::from_be_bytes(*b"\r\n\r\n"));
    }

    fn has_pong(&self) -> bool {
        self.has_pong
    }

    fn support_extension(&mut self, version: u8) {
        self.extension = Extension(version);
    }

    fn offer_extension(&mut self, version: u8) {
        if !self.extension.is(Extension::ACCEPTED) {
            self.extension = Extension(Extension::OFFERED | version);
        }
    }

    fn accepted_extension(&self) -> u8 {
        if self.extension.is(Extension::ACCEPTED) { self.extension.version() } else { 0 }
    }

    fn announce_drained(&mut self) {
        self.control(Kind::GoAway, Flags::DRAINED, 0, Code::Normal.to_wire());
    }

    fn has_reset(&self, input: &[u8]) -> bool {
        if self.partial_len > 0 {
            // A header in two pieces is rare, and the caller only takes more care.
            return true;
        }
        let mut rest = input.get(self.body.remaining()..).unwrap_or_default();
        while let Some((header, after)) = rest.split_first_chunk::<HEADER_BYTES>()
            && let Ok(header) = Header::decode(header)
        {
            if header.flags.contains(Flags::RST) || header.flags == Flags::CANCEL {
                return true;
            }
            rest = after.get(header.payload_bytes()..).unwrap_or_default();
        }
        false
    }
}

#[cfg(feature = "tokio")]
impl<T> Session<T> {
    /// Tells a proconsul peer that a stream is given up. The stream stays until it is [reset](Self::reset).
    pub(crate) fn announce_cancel(&mut self, stream: super::StreamKey) {
        if let Some(id) = self.stream_id(stream) {
            self.control(Kind::WindowUpdate, Flags::CANCEL, id.0, 0);
        }
    }

    /// Frees a stream whose SYN was never sent.
    pub(crate) fn forget(&mut self, stream: super::StreamKey) {
        self.remove(stream);
    }

    /// Returns true if the peer has not finished a stream, and has no window left on it.
    pub(crate) fn is_peer_blocked(&self, stream: super::StreamKey) -> bool {
        self.stream(stream).is_some_and(|stream| stream.state.can_receive() && stream.recv.is_used_up())
    }

    /// Returns true while the peer has not acknowledged a stream that this side started.
    pub(crate) fn is_unacknowledged(&self, stream: super::StreamKey) -> bool {
        self.stream(stream).is_some_and(|stream| stream.unacked)
    }
}
