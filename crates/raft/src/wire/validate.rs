//! Checks that a request is consistent in itself. openraft trusts its input, and panics on some requests that no
//! correct server would send.
use super::{AppendEntriesRequest, InstallSnapshotRequest, PROTOCOL_VERSION, Request};
use crate::{Configuration, Entry, Position};

/// The highest term or index that is accepted in a request. It is far below `u64::MAX`, so adding to a peer's value cannot overflow.
pub const COUNTER_MAX: u64 = 1 << 62;

/// The maximum length of a server's id or address, in bytes.
const NAME_BYTES_MAX: usize = 512;

impl Request {
    /// Checks that a server which keeps to the protocol could have sent this.
    ///
    /// # Errors
    /// The text names the contradiction.
    pub fn validate(&self) -> Result<(), String> {
        let header = self.header();
        if header.protocol_version != PROTOCOL_VERSION {
            return Err(format!(
                "operation not supported with current protocol version: it is {}, and raft_protocol must be {PROTOCOL_VERSION}",
                header.protocol_version
            ));
        }
        if header.id.is_empty() || header.id.len().max(header.addr.len()) > NAME_BYTES_MAX {
            return Err(format!("the sender has no id, or an id or address of more than {NAME_BYTES_MAX} bytes"));
        }
        match self {
            Self::AppendEntries(request) => entries(request),
            Self::Vote(request) | Self::PreVote(request) => position(request.last(), request.term),
            Self::InstallSnapshot(request) => snapshot(request),
            Self::TimeoutNow(_) => Ok(()),
        }
    }
}

fn position(at: Position, term: u64) -> Result<(), String> {
    let is_in_range = (1..=COUNTER_MAX).contains(&term) && at.index <= COUNTER_MAX && at.term <= term;
    if is_in_range && (at.index == 0) == (at.term == 0) {
        Ok(())
    } else {
        Err(format!("no log has {at} in term {term}"))
    }
}

fn entries(request: &AppendEntriesRequest) -> Result<(), String> {
    let mut previous = request.previous();
    position(previous, request.term)?;
    for entry in &request.entries {
        position(entry.position(), request.term)?;
        if entry.index != previous.index + 1 || entry.term < previous.term {
            return Err(format!("{} cannot follow {previous}", entry.position()));
        }
        if entry.kind == Entry::CONFIGURATION {
            configuration(&entry.data)?;
        }
        previous = entry.position();
    }
    Ok(())
}

fn snapshot(request: &InstallSnapshotRequest) -> Result<(), String> {
    position(request.last(), request.term)?;
    if request.snapshot_version != 1 {
        return Err(format!("unsupported snapshot version {}", request.snapshot_version));
    }
    if request.size < 0 || request.configuration_index > request.last_log_index {
        return Err("a snapshot has a negative size, or a configuration from after its last entry".to_owned());
    }
    configuration(&request.configuration)
}

fn configuration(bytes: &[u8]) -> Result<(), String> {
    Configuration::decode(bytes).map_err(|error| format!("a configuration does not decode: {error}"))?.check()
}
