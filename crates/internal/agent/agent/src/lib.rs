#![doc = include_str!("../README.md")]

pub mod host; // what the agent needs from its process

mod agent; // the handle of a running agent
mod definition; // definitions of services and checks
mod error; // errors of registrations
mod local; // the status of services and checks, and their differences from the catalog
mod outbound; // connections and child processes of checks and watch handlers
mod registrations; // what is registered, and the rules for changing it
mod settings; // the agent's settings
mod storage; // the files in `data_dir`

pub mod authorize; // decides whether an intention allows a connection
pub mod checks; // runs health checks
pub mod events; // user events
pub mod leaves; // leaf certificates and their renewal
pub mod watches; // the `watches` of the configuration

// The stub of `Host` names the crate.
#[cfg(test)]
extern crate self as proconsul_agent;

pub use agent::{
    Agent,
    report::{ServiceSync, SyncReport, SyncState},
};
pub use definition::CheckDefinition;
pub use error::{LoadError, RegistrationError};
pub use host::Host;
pub use outbound::lookup::{LOOKUPS_MAX, LOOKUPS_PER_DOMAIN_MAX};
pub use outbound::{response_head::check_response_head, tls::system_roots};
pub use registrations::{CHECKS_MAX, DEFINITION_BYTES_MAX, NODE_MAINTENANCE_ID, SERVICE_MAINTENANCE_PREFIX};
pub use settings::Settings;
pub use storage::decode_saved_file;

/// For the HTTP API, which renders templated policies without a server.
pub use {proconsul_rights::synthetic_policy, proconsul_state::acl::check_variables};
