//! Items that only proconsul's own crates need. They may change in any release.
pub mod backoff; // pauses between retries
pub mod fold; // letter case of names
pub mod intention; // the rules of intentions that agents and applications share
pub mod key_text; // finds private keys in texts that are about to be printed
pub mod metric; // the table of metrics
pub mod quick_set; // the subset of cases that long tests run by default
pub mod status; // what the statuses of gRPC and HTTP mean for metrics and spans
pub mod token_limit; // the error of a token that has exceeded its rate

pub use crate::{
    const_text::same_text,
    grpc_method::GRPC_PREFIX_BYTES,
    token_bucket::TokenBucket,
    uuid::is_uuid,
    wire_text::{GoQuoted, GoQuotedChar},
};

/// Returns the message of a caught panic, or `None` if its payload is not text.
pub fn panic_message(panic: &(dyn std::any::Any + Send)) -> Option<&str> {
    panic.downcast_ref::<&str>().copied().or_else(|| panic.downcast_ref::<String>().map(String::as_str))
}
