//! Items that only the other crates of this workspace use. They may change in any release.
use proconsul_agent::watches::Watch;
use proconsul_server::migrate::Difference;
use proconsul_state::Snapshot;

use crate::Loaded;
pub use crate::{
    duration::{DurationError, parse as parse_duration},
    elsewhere::check_certificates_here,
    entries::parse_entry,
    files::{NotText, decode_hcl, decode_text},
    flags::{FLAGS, Flag, Flags, Form, parse_bool},
    nearest::distance,
    source::{Source, examine, load_with, read_with},
    start::check_outputs,
};

/// The part of a configuration that only `proconsul-node` and the command line read.
#[derive(Debug)]
pub struct Parts {
    /// The node's own services and checks.
    pub agent: proconsul_agent::Settings,
    /// `watches`.
    pub watches: Vec<Watch>,
    /// Listeners and settings of the HTTP API.
    pub http: proconsul_http::Settings,
    /// Listeners and recursors of DNS. The settings of responses are in [`Loaded::server`].
    pub dns: proconsul_dns::ListenerSettings,
    /// The keys in use that Consul 1.21 lacks.
    pub added_keys: Vec<Difference>,
    /// Snapshot that a server without a cluster starts from.
    pub restore: Option<Snapshot>,
    /// The files and flags that the configuration was read from.
    pub source: Source,
    /// The configuration was read for a reload that nobody has asked for.
    pub is_automatic_reload: bool,
}

/// Access to the [`Parts`] of a configuration.
pub trait HasParts {
    /// Returns the parts.
    fn parts(&self) -> &Parts;

    /// Returns the parts, to change them.
    fn parts_mut(&mut self) -> &mut Parts;
}

impl HasParts for Loaded {
    fn parts(&self) -> &Parts {
        &self.parts
    }

    fn parts_mut(&mut self) -> &mut Parts {
        &mut self.parts
    }
}
