#![doc = include_str!("../README.md")]

mod host; // a server as the host of its agent and its HTTP API

pub use host::{HostSettings, ReloadRequest, ServerHost};
