#![doc = include_str!("../README.md")]

mod addresses; // the addresses of a node's ports
mod agent_view; // the node's own services, for the admin listeners
mod client; // a client agent
mod debug_config; // the configuration as `/v1/agent/self` shows it
mod dns; // the DNS ports
mod error; // errors of a start and of a reload
mod held_tokens; // reports the tokens that the node holds
mod host; // implements `Host` for servers and client agents
#[doc(hidden)]
pub mod internal; // for the other crates of this workspace
mod node; // a running node: start, reload and stop
mod node_id; // the ID of a new node
mod remote; // the backend of a client agent: calls to the servers, and the cache
mod server; // a server's cache of other datacenters, and its tasks
mod xds; // Envoy's configuration service

pub use addresses::Addresses;
pub use error::{ReloadError, StartError};
pub use host::ReloadRequest;
pub use node::{Event, Node, Observability};
pub use proconsul_agent::LoadError as AgentLoadError;
pub use proconsul_http::{Address as HttpAddress, Endpoint as HttpEndpoint, ListenError as HttpListenError};
