//! Determines whether a recording contained any traffic of a server port, and explains why if it did not.

use super::{Item, TLS};
use crate::EventKind;

/// A reader's explanation, which is used if its recording has produced no frame, call or message.
#[derive(Debug)]
pub(super) enum EmptyReason {
    /// The explanation is always used.
    Certain(String),
    /// The explanation is used unless there was a `Trouble` event, whose reason is more specific.
    Fallback(String),
}

/// Summary of the events of a recording.
#[derive(Debug, Default)]
pub(super) struct Findings {
    /// There was a frame, a call or a message.
    any: bool,
    tls: bool,
    /// Reason of the first invalid bytes.
    trouble: Option<String>,
}

impl Findings {
    pub(super) fn note(&mut self, item: &Item) {
        let Item::Event(event) = item else { return };
        match &event.what {
            EventKind::Opened { .. }
            | EventKind::Route { .. }
            | EventKind::Ended
            | EventKind::Lost { .. }
            | EventKind::Tail { .. } => {}
            EventKind::Tls(_) => self.tls = true,
            EventKind::Trouble { why, .. } => {
                self.trouble.get_or_insert_with(|| why.clone());
            }
            _ => self.any = true,
        }
    }

    /// Checks that the recording has produced a frame, a call or a message.
    ///
    /// # Errors
    /// It has produced none. The error is the best explanation available.
    pub(super) fn or(self, why: EmptyReason) -> Result<(), String> {
        match (self, why) {
            (Self { any: true, .. }, _) => Ok(()),
            (Self { tls: true, .. }, _) => Err(TLS.to_owned()),
            (_, EmptyReason::Certain(why)) => Err(why),
            (Self { trouble, .. }, EmptyReason::Fallback(why)) => Err(trouble.unwrap_or(why)),
        }
    }
}
