//! Libraries that accept only `tonic::transport::Channel`, on `Channel::into_tonic`.
//!
//! `cargo test --manifest-path tests/libraries/Cargo.toml` needs `protoc` to build etcd-client, and `etcd` on the `PATH`.
mod etcd; // etcd-client, while a member of a real cluster is frozen
mod otlp; // opentelemetry-otlp, while a collector is killed
