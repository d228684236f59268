//! The method that gives an agent its initial certificate. It is served on type byte 7, which needs no client certificate.

use super::methods;
use crate::connect_ca::{CaSignRequest, SignedResponse};

methods! { "AutoEncrypt" {
    /// Signs a certificate, and gives the roots to trust.
    Sign(CaSignRequest) -> SignedResponse;
} }
