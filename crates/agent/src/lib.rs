#![doc = include_str!("../README.md")]

pub mod host; // what the agent needs from its process

mod agent; // the handle of a running agent
mod definition; // definitions of services and checks
mod outbound; // connections and child processes of checks and watch handlers
mod settings; // the agent's settings

pub mod authorize; // decides whether an intention allows a connection
pub mod checks; // runs health checks
pub mod events; // user events
pub mod leaves; // leaf certificates and their renewal
pub mod watches; // the `watches` of the configuration

pub use agent::{Agent, LoadError};
pub use definition::CheckDefinition;
pub use host::Host;
pub use settings::Settings;

/// For the HTTP API, which renders templated policies without a server.
#[doc(hidden)]
pub use {proconsul_services::acl::synthetic_policy, proconsul_state::acl::check_variables};
