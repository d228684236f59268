#![doc = include_str!("../README.md")]

mod generated; // output of codegen, by package
mod hidden; // `Debug` form of a secret
pub mod methods; // rows and types of the gRPC methods
#[cfg(feature = "client")]
mod token_interceptor; // the ACL token of calls
mod typed_resource; // resources made from their data

pub use generated::_packages::*;
use hidden::Hidden;
#[cfg(feature = "client")]
pub use token_interceptor::Token;
#[cfg(any(feature = "client", feature = "server"))]
pub use tonic;
pub use {bytes, prost, prost_types};

/// The metadata key of a call's ACL token.
pub const TOKEN_KEY: &str = "x-consul-token";

/// An encoded `google.protobuf.FileDescriptorSet` with this crate's `.proto` files and their imports, including their
/// comments.
pub const FDS: &[u8] = include_bytes!("generated/descriptor.bin");
