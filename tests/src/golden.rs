//! Replays recorded cases against a server and reports the differences.
//!
//! The recordings and the rules for replaying them are in `tests/golden/README.md`. This module implements the protocols a second
//! time, without the project's own protocol crates, so that it can disagree with them. Start at [`Suite`]: it runs cases on a
//! [`Target`]. [`run::Runner`] performs the steps of one case, [`normalise`] replaces numbers and ids that may differ, and
//! [`compare`] finds the differences. Before a case is run, [`needs`] derives the features that it requires.
pub mod call; // one net/rpc call: request bytes, answer, outcome
pub mod case; // recorded cases and their steps
pub mod compare; // differences between two outcomes
pub mod grpc; // a gRPC client that sends and shows bytes
pub mod link; // a connection read with deadlines
pub mod lists; // DEVIATIONS.md
pub mod narrow; // step arguments quiet, pick, shape, sort
pub mod needs; // features that a case requires of a server and of this runner
pub mod normalise; // placeholders for indexes, ids, times, addresses
pub mod proto; // protobuf without a schema
mod read; // the reading steps
pub mod run; // the steps of one case
pub mod server; // the proconsul binary, started for a variant
pub mod session; // a small yamux client
pub mod suite; // many cases on one server, with a report
pub mod target; // addresses, names and readiness of a server
mod timing; // differences that a busy machine can cause
pub mod tls; // TLS connections, with errors in the words of Go's TLS
pub mod value; // conversion between JSON and the old MessagePack dialect
pub mod yamux; // yamux frames in the recordings' format

pub use {
    case::{Case, Port},
    suite::{Report, Suite, Verdict},
    target::Target,
};
