//! Auth methods: bearer tokens in, verified identities out.
mod gotext; // numbers and values in Go's notation

pub use proconsul_hil as interpolation;
