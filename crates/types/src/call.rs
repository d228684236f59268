//! The metadata of one call: its method, its caller, and its times.

use std::{net::SocketAddr, time::Instant};

use crate::MethodRow;

/// The metadata of one call, which is known from its header, before its body is read.
///
/// The layers in front of a handler (metrics, limits, deadline) need nothing else. It is small and cheap to copy.
#[derive(Clone, Copy, Debug)]
pub struct CallInfo {
    /// The entry of the called method in the method table.
    pub method: &'static MethodRow,
    /// The method's index in the method table, for arrays with one entry per method (handlers, metric handles).
    pub method_index: u16,
    /// Address of the caller. For a call that a proconsul server forwarded, it is the original caller's address; for a call that any
    /// other server forwarded, it is that server's address.
    pub peer: SocketAddr,
    /// Time at which the first byte of the request arrived.
    pub received: Instant,
    /// The call's deadline, if the caller has sent one or the server sets one for such calls.
    pub deadline: Option<Instant>,
}

impl CallInfo {
    /// True if the deadline, if any, is over at `now`.
    pub fn is_late(&self, now: Instant) -> bool {
        self.deadline.is_some_and(|deadline| deadline <= now)
    }
}

/// A request of either RPC system, as the layers in front of a handler see it.
pub trait Call {
    /// Returns the metadata of this call.
    fn info(&self) -> &CallInfo;
}

impl Call for CallInfo {
    fn info(&self) -> &CallInfo {
        self
    }
}
