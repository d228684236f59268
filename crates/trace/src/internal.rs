//! Items that only proconsul's own crates need. They may change in any release.

pub use crate::{
    bridge::Bridge,
    context::{Carrier, ContextExt},
    hops::{HOPS_KEY, Hops},
    record::error_type,
    span::SpanExt,
    state::{BAGGAGE_KEY, STATE_KEY},
};
