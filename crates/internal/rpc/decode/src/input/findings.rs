//! Determines whether a recording contained any traffic of a server port, and explains why if it did not.

use super::{Item, TLS};
use crate::EventKind;

/// The explanation to show to the user if a recording has produced no frame, call or message.
#[derive(Debug)]
pub(super) enum EmptyReason {
    /// An explanation of why nothing was decoded, which takes precedence over any error about invalid bytes.
    Certain(String),
    /// An explanation of why nothing was decoded. If invalid bytes were reported, their more specific error is shown instead.
    Fallback(String),
}

/// Summary of the events of a recording.
#[derive(Debug, Default)]
pub(super) struct Findings {
    /// There was a frame, a call or a message.
    any: bool,
    tls: bool,
    /// The error message for the first invalid bytes in the recording, if there were any.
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
