//! The peer's `SETTINGS` frames.
//!
//! Source: RFC 9113, 6.5.2.
use crate::{
    flow::WINDOW_OVERFLOW,
    frame::{PAYLOAD_BYTES_MAX, U31_MAX, Violation, setting},
    hpack::EncoderTable,
};

/// The values of one `SETTINGS` frame from the peer that a session has to act on.
#[derive(Debug, Default)]
pub struct PeerSettings {
    /// `SETTINGS_INITIAL_WINDOW_SIZE`, if the frame has it.
    pub initial_window: Option<u32>,
    /// `SETTINGS_MAX_CONCURRENT_STREAMS`, if the frame has it.
    pub streams_max: Option<u32>,
    /// `SETTINGS_MAX_HEADER_LIST_SIZE`, if the frame has it.
    pub header_bytes_max: Option<u32>,
    /// True if the frame has proconsul's private setting [`MARKS_REFUSALS`](crate::frame::setting::MARKS_REFUSALS).
    ///
    /// With it, a server promises that only it, and no handler, marks a call as not run.
    pub marks_refusals: bool,
}

impl PeerSettings {
    /// Checks the settings of a frame, and applies the size of the header table.
    pub fn read(settings: &[[u8; 6]], table: &mut EncoderTable) -> Result<Self, Violation> {
        let mut read = Self::default();
        for &[high, low, value @ ..] in settings {
            match (u16::from_be_bytes([high, low]), u32::from_be_bytes(value)) {
                (setting::HEADER_TABLE_SIZE, bytes) => table.limit(bytes),
                (setting::ENABLE_PUSH, 2..) => return Err(Violation::protocol("SETTINGS_ENABLE_PUSH is invalid")),
                (setting::MAX_CONCURRENT_STREAMS, streams) => read.streams_max = Some(streams),
                (setting::INITIAL_WINDOW_SIZE, bytes) if bytes > U31_MAX => return Err(WINDOW_OVERFLOW),
                (setting::INITIAL_WINDOW_SIZE, bytes) => read.initial_window = Some(bytes),
                (setting::MAX_FRAME_SIZE, bytes) if !(PAYLOAD_BYTES_MAX..1 << 24).contains(&(bytes as usize)) => {
                    return Err(Violation::protocol("SETTINGS_MAX_FRAME_SIZE is invalid"));
                }
                (setting::MAX_HEADER_LIST_SIZE, bytes) => read.header_bytes_max = Some(bytes),
                (setting::MARKS_REFUSALS, setting::MARKS_REFUSALS_ON) => read.marks_refusals = true,
                _ => {}
            }
        }
        Ok(read)
    }
}
