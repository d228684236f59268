//! Auth methods, which verify a bearer token and return the caller's identity.
//!
//! Start at [`Validator`]. `proconsul-services` stores the auth methods, applies the binding rules and creates the ACL tokens.
//!
#![doc = include_str!("../README.md")]
mod aws; // the method `aws-iam`
mod config; // an auth method's untyped settings
mod gotext; // values and decoding errors in Go's notation
mod http; // bounded calls to outside services
mod identity; // a caller's verified identity
mod jwt; // the method `jwt`
mod kubernetes; // the method `kubernetes`
#[cfg(test)]
mod tests;
mod validator; // an auth method of any type

pub use http::{ANSWER_BYTES_MAX, CALL_TIME_MAX, CALLS_MAX};
pub use identity::Identity;
pub use jwt::key_set::KEY_WAITERS_MAX;
pub use proconsul_hil as interpolation;
pub use proconsul_http_client::Proxies;
pub use validator::{BEARER_BYTES_MAX, LOGIN_TIME_MAX, LOGINS_MAX, Refusal, TYPES, Validator};
