//! What a router does beside the attempts only for Consul's servers. The decisions about attempts are in `policy/consul.rs`.
pub(crate) mod cut_off; // leader checks, and moves away from a server that is cut off
pub(crate) mod stale_reads; // keeps a caller's view from going back
