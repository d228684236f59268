//! Flow control of the client's data.
//!
//! Consul's handlers read their requests at once, so there a few unread windows may close the connection's window. An application's layers
//! may queue any number of calls, whose bytes would then keep out the request that they all wait for. So its connection's window always
//! reopens, and memory is limited by the streams' windows: a queued call has a small one, and the calls that read share a budget.
use std::cmp::Reverse;

use super::Session;
use crate::{
    GrpcServerSettings,
    http2::limits::{APPLICATION_UNREAD_BYTES_MAX, FIRST_WINDOW_BYTES, UNREAD_BYTES_MAX},
    settings::Rules,
};

/// Returns the window of a stream that no handler has read.
pub(super) fn first_window(settings: &GrpcServerSettings) -> u32 {
    match settings.rules {
        Rules::Consul => settings.stream_window,
        Rules::Application => FIRST_WINDOW_BYTES.min(settings.stream_window),
    }
}

impl Session {
    /// Notes that bytes of a request's body have been read, so that the client may send more.
    pub fn release(&mut self, id: u32, bytes: usize) {
        let open_streams = self.streams.len() as u32;
        let Some(stream) = self.streams.get_mut(&id) else { return };
        let bytes = bytes.min(stream.receive_window.unread as usize) as u32;
        stream.receive_window.unread -= bytes;
        self.reads += 1;
        stream.last_read = self.reads;
        if stream.is_receiving {
            let share = APPLICATION_UNREAD_BYTES_MAX / 2 / open_streams;
            let size = share.clamp(first_window(&self.settings), self.settings.stream_window);
            stream.receive_window.reopen(id, size, size, &mut self.output.frames);
        }
        self.release_connection(bytes);
    }

    pub(super) fn release_connection(&mut self, bytes: u32) {
        let unread_max = if self.rules() == Rules::Consul { UNREAD_BYTES_MAX } else { u32::MAX };
        self.receive_window.unread -= bytes;
        self.receive_window.reopen(0, self.settings.connection_window, unread_max, &mut self.output.frames);
    }

    /// Returns the streams to reset because the connection has too many unread bytes. Of the streams with at least half an average
    /// share, those go first whose handlers have not read for the longest, and then the newest. They free an eighth of the limit, so
    /// that this search is rare.
    pub(super) fn streams_to_shed(&self) -> Vec<u32> {
        if self.receive_window.unread <= APPLICATION_UNREAD_BYTES_MAX {
            return Vec::new();
        }
        let share = self.receive_window.unread / self.streams.len().max(1) as u32 / 2;
        let mut large: Vec<_> =
            self.streams.iter().filter(|(_, stream)| stream.receive_window.unread >= share).collect();
        large.sort_unstable_by_key(|(id, stream)| (stream.last_read, Reverse(**id)));
        let mut freed = 0;
        let needed = large.into_iter().take_while(|(_, stream)| {
            let is_needed = freed < APPLICATION_UNREAD_BYTES_MAX / 8;
            freed += stream.receive_window.unread;
            is_needed
        });
        needed.map(|(id, _)| *id).collect()
    }
}
