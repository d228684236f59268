//! Output of `cargo xtask codegen`: a module per package. The crate's root exports them under shorter names.
#![allow(
    clippy::all,
    deprecated,
    unreachable_pub,
    unused_qualifications,
    reason = "generated code is shaped by its generator"
)]

// prost drops a leading underscore, so no package has a module of this name.
#[path = "generated/packages.rs"]
pub(crate) mod _packages;

include!("generated/modules.rs");
include!("generated/secrets.rs");
