//! Decides if a recording had anything of a server port in it, and gives the reason if not.

use super::{Item, TLS};
use crate::EventKind;

/// A reader's explanation for a recording without findings.
#[derive(Debug)]
pub(super) enum EmptyReason {
    /// The reason itself.
    Certain(String),
    /// A trouble event, if there was one, explains it better.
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

    /// Checks that there were findings.
    ///
    /// # Errors
    /// There were none; the reason.
    pub(super) fn or(self, why: EmptyReason) -> Result<(), String> {
        match (self, why) {
            (Self { any: true, .. }, _) => Ok(()),
            (Self { tls: true, .. }, _) => Err(TLS.to_owned()),
            (_, EmptyReason::Certain(why)) => Err(why),
            (Self { trouble, .. }, EmptyReason::Fallback(why)) => Err(trouble.unwrap_or(why)),
        }
    }
}
