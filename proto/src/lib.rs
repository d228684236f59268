#![doc = include_str!("../README.md")]

mod generated; // output of codegen, by package
mod hidden; // `Debug` form of a secret
pub mod methods; // rows and types of the gRPC methods

pub use generated::_packages::*;
use hidden::Hidden;
#[cfg(any(feature = "client", feature = "server"))]
pub use tonic;
pub use {bytes, prost, prost_types};

/// An encoded `google.protobuf.FileDescriptorSet` with the private and public `.proto` files and their imports,
/// including their comments.
pub const FDS: &[u8] = include_bytes!("generated/descriptor.bin");
