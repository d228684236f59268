//! Output of `cargo xtask codegen`: a module per package. The crate's root exports them under shorter names.
#![allow(clippy::all, unreachable_pub, unused_qualifications, reason = "generated code is shaped by its generator")]

pub(crate) mod packages;

include!("generated/modules.rs");
include!("generated/secrets.rs");
