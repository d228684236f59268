#![doc = include_str!("../README.md")]

mod acl; // setters of the `acl` block
mod added; // keys that Consul 1.21 lacks
mod addresses; // keys that hold addresses
mod admin; // listeners of the admin interface
mod agent; // the node's own services, checks and watches; rules of the command `agent`
mod auto_config; // auto_config.authorization
mod callers; // setters of the audit log and of the limits for each token
mod check; // validates a file against the table of keys
mod client; // keys, defaults and rules of a client agent
mod cluster; // keys, defaults and rules of a server without --dev
mod connect; // setters for the certificate authority
mod definitions; // definitions of services, checks and watches
mod dns; // setters for the keys of dns_config
mod duration; // durations in Go's notation
mod elsewhere; // lenient check of certificate files, for `validate`
mod entries; // config entries in files
mod error; // errors and warnings
mod fields; // setters that copy a value
mod files; // list of files, their language and their text
mod flags; // flags that set a key
mod from_hcl; // parses HCL into a tree
mod from_json; // parses JSON into a tree
mod gateways; // setters for WAN federation through mesh gateways
mod gossip; // gossip: setters, and the configuration of the pools
mod http; // setters for the keys of the HTTP API
#[doc(hidden)]
pub mod internal; // for the other crates of this workspace
mod keys; // the table of keys, which defines loading, errors, warnings and the reference pages
mod nearest; // the known key nearest to a misspelt one
mod newer; // setters for the keys of Consul 1.22 and later
mod node; // settings of the node itself
mod peering; // the `peering` and `locality` blocks
mod ports; // the HTTP, HTTPS and DNS ports
mod reload; // keys that a reload applies
mod settings; // the configuration during loading, and the remaining setters
mod source; // reads files and flags into a configuration
mod start; // from a loaded configuration to the arguments that start a server
mod telemetry; // setters for the log and the metrics
mod tls; // the tls stanza
mod tree; // a file's content, in any language
mod weak; // the conversions that Consul's decoder makes

use std::path::PathBuf;

use proconsul_server::{Config, Features, GossipConfig};
use proconsul_telemetry::{LogSettings, MetricsSettings};
use proconsul_tls::{Expiry, Place as Listener, Policy, Settings as TlsSettings, Tls};

pub use admin::{ADMIN_PORT_DEFAULT, ADMIN_SOCKET, Admin, AdminPort};
pub use client::{AutoConfig, ClientSettings, Enrollment};
pub use cluster::{Clustered, Mode};
pub use error::{ConfigError, Place, PlacedProblem, Problem, Syntax, Warning};
pub use files::{FILE_BYTES_MAX, Format};
pub use gossip::LeaveOn;
pub use newer::{CertificateTelemetry, EcdhCurves, HttpTimeouts};
pub use node::NodeSettings;

use self::{
    flags::Flags,
    internal::Parts,
    source::{load_with, read_with},
};

/// Configuration that was read from files and flags.
#[derive(Debug)]
#[non_exhaustive]
pub struct Loaded {
    /// Settings of the server, without its admin listeners: [`Loaded::server_config`] adds them.
    pub server: Config,
    /// Settings of ACLs and of the service mesh.
    pub features: Features,
    /// `limits.grpc_max_conns_per_client`; `None`: the default.
    pub grpc_max_conns_per_client: Option<usize>,
    /// Settings of the gossip pools.
    pub gossip: GossipConfig,
    /// Settings of the cluster, in [`Mode::Clustered`].
    pub cluster: Option<Clustered>,
    /// Settings of a client agent: the command is `agent`, and `server` is not true. [`Loaded::server`] then has the keys that both have.
    pub client: Option<ClientSettings>,
    /// Signals on which the node leaves its cluster.
    pub leave: LeaveOn,
    /// `log_level` as a level of `tracing`: trace, debug, info, warn or error. The flag may also give a filter.
    pub log_level: String,
    /// Settings of the admin listeners.
    pub admin: Admin,
    /// Level and outputs of the log.
    pub log: LogSettings,
    /// The `telemetry` block.
    pub metrics: MetricsSettings,
    /// Settings of the node that belong to none of its parts.
    pub node: NodeSettings,
    /// Warnings, in the order of the files.
    pub warnings: Vec<Warning>,
    /// The files set `server = true`.
    pub is_server: bool,
    /// Values of the `tls` stanza with their places in the files.
    tls: tls::Stanza,
    fingerprints: reload::Fingerprints,
    parts: Parts,
}

/// Reads a server's configuration as `proconsul server` does, and checks that a server can start with it.
///
/// Each path is a file or a directory of files; later files win. The environment variables `PROCONSUL_RESTART_GRACE`,
/// `PROCONSUL_CHECK_STATE_MAX_AGE` and, in [`Mode::Clustered`], `PROCONSUL_MIXED_CLUSTER_ROLE` win over the files. Nothing is written.
///
/// # Errors
/// Any error of [`load`] or [`Loaded::check_certificates`].
pub fn read(paths: &[PathBuf], mode: Mode) -> Result<Loaded, ConfigError> {
    read_with(paths, Flags { mode, ..Flags::default() })
}

/// Reads a configuration as `proconsul agent` does. Unless it has `server = true`, it is a client agent's.
///
/// # Errors
/// The same as for [`read`].
pub fn read_agent(paths: &[PathBuf]) -> Result<Loaded, ConfigError> {
    read_with(paths, Flags { mode: Mode::Clustered, is_agent: true, ..Flags::default() })
}

/// Parses configuration files and directories in [`Mode::Dev`], without opening the certificates that they name. Later files win; a
/// key that no file sets keeps its value in `base`. To start a server, use [`read`].
///
/// # Errors
/// A file cannot be read, has an extension other than `.hcl` or `.json`, has a syntax error, or has an unknown key or an invalid
/// value; or keys contradict each other. The error lists all problems.
pub fn load(paths: &[PathBuf], base: Config) -> Result<Loaded, ConfigError> {
    load_with(paths, &Flags::default(), base)
}

impl Loaded {
    /// Reads the certificates that the `tls` stanza names, as the server does at its start, and returns when they expire.
    ///
    /// # Errors
    /// The server would not start. The error lists the first fault of each listener, with the line of the key.
    pub fn check_certificates(&self) -> Result<Vec<Expiry>, ConfigError> {
        self.check(self.server.tls.clone())
    }

    /// Reads the certificates of `tls`, which is the whole stanza or a part of the stanza.
    fn check(&self, tls: TlsSettings) -> Result<Vec<Expiry>, ConfigError> {
        // Each listener is loaded alone, so that both report their faults; a fault in the defaults is reported once.
        let mut problems: Vec<PlacedProblem> = Vec::new();
        for listener in [Listener::InternalRpc, Listener::Grpc] {
            let Err(error) = Tls::load(self.alone(&tls, listener)) else { continue };
            let problem = self.tls.problem(&error, &tls, "cannot be used");
            if !problems.contains(&problem) {
                problems.push(problem);
            }
        }
        match Tls::load(self.named(tls)) {
            Ok(tls) if problems.is_empty() => Ok(tls.expires()),
            _ => Err(ConfigError::Together { problems }),
        }
    }

    /// Copies the settings of one listener; the other listener gets none.
    fn alone(&self, tls: &TlsSettings, listener: Listener) -> TlsSettings {
        let mut alone = self.named(tls.clone());
        let other = if listener == Listener::Grpc { &mut alone.internal_rpc } else { &mut alone.grpc };
        *other = Policy::default();
        alone.internal_rpc.use_auto_cert = tls.internal_rpc.use_auto_cert;
        alone
    }

    /// Adds this server's datacenter, node name and domain to the settings.
    fn named(&self, tls: TlsSettings) -> TlsSettings {
        TlsSettings {
            datacenter: self.server.datacenter.clone(),
            node_name: self.server.node_name.clone(),
            domain: self.server.domain.clone(),
            ..tls
        }
    }
}

#[cfg(test)]
mod tests;
