//! Transactions: several operations that are applied atomically.

use super::methods;
use crate::txn::{TxnReadRequest, TxnReadResponse, TxnRequest, TxnResponse};

methods! { "Txn" {
    /// Applies several operations atomically: either all succeed or none is applied.
    Apply(TxnRequest) -> TxnResponse;
    /// Runs several read operations against one consistent view of the state.
    Read(TxnReadRequest) -> TxnReadResponse;
} }
