//! The fuzz targets, run over their corpora on every toolchain.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a test that fails panics")]

mod corpus; // the corpora in `tests/fuzz/corpus`
mod mutations; // seeded random mutations of the corpora
mod pieces; // the splitting of input into chunks
mod shims; // the libFuzzer binaries in `tests/fuzz`
mod structures; // the recorded encodings of every structure
