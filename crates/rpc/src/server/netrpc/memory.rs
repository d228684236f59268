//! Charges net/rpc's requests to the [server's limit](crate::ServerBuilder::request_memory_max).
//!
//! A connection charges a request while it arrives. Its call charges it until the handler has taken it.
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

/// What a call takes beside its header and its body: its task, its timer and its place in the connection.
const CALL_BYTES: usize = 1024;

/// Returns the account of a connection as `proconsul-netrpc` takes it.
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

/// Counts a call that is refused at the limit, and returns its error.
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

    /// Senders are slowed from half of the limit on. Promises stop at a quarter, so that they alone never slow anyone.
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

/// The memory of a request that its handler has not taken.
pub(crate) struct CallCharge {
    _charge: MemoryCharge,
    /// Further large requests of this method wait while this one waits in the layers.
    _admission: Option<Admission>,
}

impl CallCharge {
    /// # Errors
    /// The server is full, and the call's connection holds much. A request for which memory was reserved is not refused.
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
