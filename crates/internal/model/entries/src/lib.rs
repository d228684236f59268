#![doc = include_str!("../README.md")]

pub mod api_gateways; // routes bound to API gateways
pub mod central; // central proxy settings, resolved and merged into instances
pub mod extensions; // arguments of Envoy extensions
pub mod guards; // settings that admit a request only after a check
pub mod intentions; // intentions as callers see them, and decisions by them
pub mod key_servers; // the servers of JWT providers' keys
pub mod loose; // decodes untyped values into structures
mod new_routes; // routes that Envoy would reject
mod normalize; // normalizes an entry
mod refusal; // helpers for validation errors
mod syntax; // host names, URLs, JSON and regular expressions within entries
#[cfg(test)]
mod tests;
mod untyped; // entries from and to untyped maps
mod validate; // checks of one entry by itself

pub use new_routes::{PARAMETER_NAME_BYTES_MAX, check_new_routes};
pub use normalize::{ENTRY_BYTES_MAX, REPEATED_BYTES_MAX, normalize, same_content, stored_hash};
pub use syntax::compiles_in_envoy;
pub use syntax::{ENTRY_REGEX_STEPS_MAX, REGEX_STEPS_MAX, json::check as check_json};
pub use untyped::from_document;
pub use validate::CURVES;
pub use validate::validate;
