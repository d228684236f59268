//! Implements three signals that proconsul adds to yamux, with frame flags that other implementations ignore.
//!
//! One flag cancels a stream at times when RST would make a Consul server close the session. Another marks the last
//! frame of a graceful shutdown, which tells the peer that requests without a response are safe to retry. Further flags
//! on pings and pongs negotiate the version of an extension to the protocol on the streams, which net/rpc uses for its
//! compact encoding.

use super::Session;
use crate::config::Code;
use crate::frame::{Flags, HEADER_BYTES, Header, Kind};

/// The negotiated version of an extension to the application protocol, such as net/rpc's compact encoding. Both sides must support the same
/// version, and 0 means no extension.
///
/// A ping offers the version, and a pong accepts it. The version and that state share one byte, to keep idle sessions small.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Extension(u8);

impl Extension {
    /// This bit is set while this side's pings offer the peer an application protocol extension, such as net/rpc's compact encoding.
    const OFFERED: u8 = 0x40;
    /// This bit is set once a pong from the peer has accepted the application protocol extension that this side's pings offered.
    const ACCEPTED: u8 = 0x80;

    /// Returns the version that this side supports.
    fn version(self) -> u8 {
        self.0 & !(Self::OFFERED | Self::ACCEPTED)
    }

    fn is(self, state: u8) -> bool {
        self.0 & state != 0
    }

    pub(super) fn of_ping(self) -> Flags {
        if self.is(Self::OFFERED) { self.flags() } else { Flags::NONE }
    }

    /// Returns the flags with which a pong accepts the protocol extension that a ping offers. It returns no flags, which declines, if the
    /// ping offers only an older version than this side's.
    pub(super) fn of_pong(self, ping: Flags) -> Flags {
        if ping.contains(self.flags()) { self.flags() } else { Flags::NONE }
    }

    pub(super) fn on_pong(&mut self, pong: Flags) {
        if self.is(Self::OFFERED) && pong.contains(self.flags()) {
            *self = Self(Self::ACCEPTED | self.version());
        }
    }

    /// Returns the ping flags that stand for this side's version of the protocol extension: one flag for each version up to it. Peers of
    /// release 0.2.0 need the flags of the older versions too.
    fn flags(self) -> Flags {
        Flags::EXTENSIONS.into_iter().take(self.version().into()).fold(Flags::NONE, |all, flag| all | flag)
    }
}

impl<T> Session<T> {
    /// Returns true once the peer has [announced](AdditionsExt::announce_drained) that its graceful shutdown is
    /// complete.
    #[cfg(feature = "tokio")]
    pub(crate) fn is_remote_drained(&self) -> bool {
        self.remote_drained
    }
}

/// Extra methods of a [`Session`] for proconsul's additions to standard yamux, such as negotiating a protocol extension in pings and
/// announcing the end of a graceful shutdown.
pub trait AdditionsExt {
    /// Sends a ping whose ID is the bytes of a blank line, to detect a peer that is an HTTP server.
    ///
    /// An HTTP server waits silently for the end of a request line, and so looks like a paused yamux server. This ping
    /// ends the line, and the HTTP server responds with an error.
    fn provoke_http_server(&mut self);

    /// Returns true if the peer has responded to any ping.
    fn has_pong(&self) -> bool;

    /// Declares which version of an application protocol extension, such as net/rpc's compact encoding, this side supports. If a ping from
    /// the peer offers that version, the pong's flags accept it.
    fn support_extension(&mut self, version: u8);

    /// Offers the peer this version of an application protocol extension, such as net/rpc's compact encoding, in the flags of the following
    /// pings. It does nothing once an offer has been accepted.
    fn offer_extension(&mut self, version: u8);

    /// Returns the version of the [offered](Self::offer_extension) protocol extension that the peer has accepted, or 0
    /// if it has accepted none.
    fn accepted_extension(&self) -> u8;

    /// Sends the last frame of a graceful stop. It promises the peer that no request without a response has been
    /// handled or ever will be, so the peer can safely retry those requests.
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
            // The input starts in the middle of a frame header, which is rare. Assume that it contains a reset instead of parsing it: the
            // caller only uses the result to look out for cancelled requests, so a false positive is harmless.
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
    /// Tells a proconsul peer that a stream is cancelled. The stream stays until it is [reset](Self::reset).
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
