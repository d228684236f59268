//! Writes to the log.
use proconsul_netrpc::Fault;
use proconsul_services::Context;
use proconsul_state::{Entry, Outcome};

/// Appends an entry and waits until it is applied. Dropping the future does not undo it.
pub(crate) async fn append(context: &Context, entry: Entry) -> Result<Outcome, Fault> {
    context.log.append(entry).outcome().await
}
