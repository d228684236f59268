//! Counts the memory of net/rpc requests against the [server's limit](crate::ServerBuilder::request_memory_max).
//!
//! While a request is arriving, its bytes are charged to the connection's account. Once it is complete, a `CallCharge` covers them until
//! the handler takes the request.
use std::{sync::Arc, task};

use proconsul_layers::internal::{
    ConnectionMemory, MemoryCharge, MemoryRefusal, MessageProgress, Pace, PartialMessages, RequestMemory, WindowGrowth,
};
use proconsul_msgpack::GoStr;
use proconsul_netrpc::{
    Call, Fault,
    internal::{AccountStream, Admission, CallExt as _, Flow, MemoryAccount, MessageKind, OpenAccount, Unfinished},
};

use crate::{Context, error_texts};

/// The estimated memory overhead of a call in addition to its header and body: its task, its timer and the connection's bookkeeping.
const CALL_BYTES: usize = 1024;

/// Returns a factory for the `MemoryAccount` through which `proconsul-netrpc` reports a connection's memory use.
pub(super) fn account(memory: ConnectionMemory, message_bytes_max: usize) -> OpenAccount {
    Arc::new(move || {
        Box::new(Account {
            charge: memory.charge(0),
            growth: WindowGrowth::new(memory.server()),
            messages: PartialMessages::new(memory.server()),
            message_bytes_max,
        })
    })
}

/// Returns the error that rejects a call because the memory limit is reached, and increments the counter of such rejections.
fn refuse() -> Fault {
    MemoryRefusal::Full.count(1);
    error_texts::refused(RequestMemory::FULL)
}

struct Account {
    charge: MemoryCharge,
    growth: WindowGrowth,
    messages: PartialMessages<AccountStream>,
    message_bytes_max: usize,
}

impl MemoryAccount for Account {
    fn set(&mut self, bytes: usize) {
        self.charge.set(bytes);
    }

    fn is_excess(&self, bytes: usize) -> bool {
        bytes > RequestMemory::CONNECTION_ALLOWANCE_BYTES && self.charge.connection().server().is_full()
    }

    /// Returns true if the server has enough spare memory to grant a sender `bytes` of extra flow-control window.
    ///
    /// Such grants are made only up to a quarter of the memory limit. Backpressure begins at half of the limit, so grants alone never slow
    /// any sender down.
    fn can_promise(&self, bytes: usize) -> bool {
        let server = self.charge.connection().server();
        server.charged() + bytes <= server.bytes_max() / 4
    }

    fn set_growth(&mut self, bytes: usize) {
        self.growth.set(bytes);
    }

    fn growth_allowance(&self) -> usize {
        self.growth.allowance()
    }

    fn refusal(&self) -> Option<GoStr> {
        self.charge.connection().refuses_calls().then(|| refuse().text)
    }

    fn stalled_text(&self) -> GoStr {
        error_texts::refused(RequestMemory::STALLED).text
    }

    fn pace(&mut self, stream: AccountStream, Unfinished { kind, arrived, has_window }: Unfinished) -> Flow {
        let (number, missing, method) = match kind {
            MessageKind::Request { method, missing } => (0, missing.min(self.message_bytes_max), method),
            MessageKind::Item { number, missing } => (number, missing, None),
        };
        match self.messages.pace(stream, MessageProgress { number, arrived, missing, has_window, method }) {
            Pace::Free | Pace::Reserved => Flow::Continue,
            Pace::Held => Flow::Hold,
            Pace::Stalled => Flow::GiveUp,
        }
    }

    fn end(&mut self, stream: AccountStream, bytes: usize) -> Option<Admission> {
        self.messages.end(stream, bytes).map(|reservation| Box::new(reservation) as Admission)
    }

    fn poll_due(&mut self, cx: &mut task::Context<'_>) -> Vec<AccountStream> {
        self.messages.poll_due(cx)
    }
}

/// Counts a request against the server's memory limit until the handler takes the request. Dropping it releases the charge.
pub(crate) struct CallCharge {
    _charge: MemoryCharge,
    /// The memory reservation of a large request. While this request is queued in the layers and holds it, further large requests to the
    /// same method have to wait.
    _admission: Option<Admission>,
}

impl CallCharge {
    /// Charges the header and the body of `call` to its connection.
    ///
    /// # Errors
    /// Fails if the server is at its memory limit and the call's connection holds more than its allowance. A request for which memory
    /// was reserved while it arrived is never rejected.
    pub(super) fn new(memory: &ConnectionMemory, call: &Call<'_>, context: &Context) -> Result<Self, Fault> {
        let admission = call.take_admission();
        if admission.is_none() && memory.refuses_calls() {
            return Err(refuse());
        }
        let header_bytes =
            CALL_BYTES + context.token().map_or(0, str::len) + context.head.netrpc_metadata().memory_bytes();
        Ok(Self { _charge: memory.charge(header_bytes + call.body.len()), _admission: admission })
    }
}
