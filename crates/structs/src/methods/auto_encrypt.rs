//! The `AutoEncrypt` RPC method, which gives an agent its initial certificate. It is served on connections that start with type byte 7,
//! which use TLS without a client certificate.

use super::methods;
use crate::connect_ca::{CaSignRequest, SignedResponse};

methods! { "AutoEncrypt" {
    /// Signs an agent's certificate, and returns the CA roots to trust.
    Sign(CaSignRequest) -> SignedResponse;
} }
