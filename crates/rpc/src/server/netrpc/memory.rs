//! Charges net/rpc's requests to the [server's bound](crate::ServerBuilder::request_memory_max).
//!
//! A connection charges a request while it arrives. Its call charges the body until the handler has taken it, and the header until its end.
use std::sync::Arc;

use proconsul_layers::{MemoryCharge, RequestMemory};
use proconsul_netrpc::{
    Call, Fault, metadata_memory_bytes,
    server::{MemoryAccount, MemoryBound},
};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::Settings;
use crate::{Context, error_texts};

/// What a call takes beside its header and its body: its task, its timer and its place in the connection.
const CALL_BYTES: usize = 1024;

/// Returns the bound for the connections. The admitted requests take a quarter of it at most, unless one alone is larger.
pub(super) fn bound(Settings { memory, message_bytes_max, .. }: &Settings) -> MemoryBound {
    let admissions = memory.bytes_max() / 4 / (*message_bytes_max).max(1);
    let memory = Arc::clone(memory);
    MemoryBound {
        account: Box::new(move || Box::new(ConnectionCharge(memory.charge()))),
        admissions: Arc::new(Semaphore::new(admissions.clamp(1, Semaphore::MAX_PERMITS))),
        allowance_bytes: RequestMemory::CONNECTION_ALLOWANCE_BYTES,
        progress: (RequestMemory::PROGRESS_BYTES, RequestMemory::STALL),
        stalled_text: error_texts::refused(RequestMemory::STALLED).to_string(),
        full_text: error_texts::refused(RequestMemory::FULL).to_string(),
    }
}

struct ConnectionCharge(MemoryCharge);

impl MemoryAccount for ConnectionCharge {
    fn set(&mut self, bytes: usize) {
        self.0.set(bytes);
    }

    fn is_tight(&self) -> bool {
        self.0.memory().is_tight()
    }

    fn is_full(&self) -> bool {
        self.0.memory().is_full()
    }
}

/// The bytes for calls that a connection may begin while the server is full. It is made when it is first needed.
#[derive(Clone, Default)]
pub(super) struct AllowanceWhenFull(Option<Arc<Semaphore>>);

/// The memory of one call.
pub(super) struct CallCharge {
    charge: MemoryCharge,
    header_bytes: usize,
    /// See [`MemoryBound::admissions`].
    admission: Option<OwnedSemaphorePermit>,
    _allowance: Option<OwnedSemaphorePermit>,
}

impl CallCharge {
    /// # Errors
    /// The server is full, and the call's connection has used up its allowance.
    pub(super) fn new(
        memory: &Arc<RequestMemory>,
        allowance: &mut AllowanceWhenFull,
        call: &Call<'_>,
        context: &Context,
    ) -> Result<Self, Fault> {
        let header_bytes = CALL_BYTES + context.token().map_or(0, str::len) + metadata_memory_bytes(&context.metadata);
        let bytes = header_bytes + call.body.len();
        let admission = call.take_admission();
        let allowance = (admission.is_none() && memory.is_full()).then(|| {
            let all =
                allowance.0.get_or_insert_with(|| Semaphore::new(RequestMemory::CONNECTION_ALLOWANCE_BYTES).into());
            Arc::clone(all).try_acquire_many_owned(bytes.try_into().unwrap_or(u32::MAX))
        });
        let allowance = allowance.transpose().map_err(|_| error_texts::refused(RequestMemory::FULL))?;
        let mut charge = memory.charge();
        charge.set(bytes);
        Ok(Self { charge, header_bytes, admission, _allowance: allowance })
    }

    /// Lets the next large request in.
    pub(super) fn end_admission(&mut self) {
        self.admission = None;
    }

    /// Notes that the handler has taken the argument.
    pub(super) fn end_body(&mut self) {
        self.charge.set(self.header_bytes);
        self.end_admission();
    }
}
