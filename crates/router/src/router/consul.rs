//! The parts of a router that apply only to Consul's servers. Consul's rules for retries are in `policy/classify.rs`.
pub(crate) mod cut_off; // leader checks, and moves away from a server that is cut off
pub(crate) mod stale_reads; // keeps a caller's view from going back
