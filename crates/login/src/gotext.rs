//! Numbers and values in Go's notation.
pub(crate) use proconsul_hil::go_number::{float, parse_int};
