//! Auth methods: bearer tokens in, verified identities out.
mod gotext; // numbers and values in Go's notation
pub mod interpolation; // the `${…}` language
