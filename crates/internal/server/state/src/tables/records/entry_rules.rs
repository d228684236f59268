//! Rules for config entries that both the RPC handlers and the state machine apply. The state machine normalizes, validates and hashes a
//! `service-intentions` entry whenever one of its sources changes.

pub use super::{
    entry_hash::{fields_of, hash, set_hash, stored_hash},
    intentions::{
        normalize::{normalize as normalize_intentions, upper_case},
        validate::{HTTP_METHODS, check as check_intentions, meta_faults},
    },
    refusal::{Verdict, quoted, refuse_each},
};
