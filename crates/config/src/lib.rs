#![doc = include_str!("../README.md")]

mod acl; // setters of the `acl` block
mod added; // keys that Consul 1.21 lacks
mod addresses; // keys that hold addresses
mod admin; // listeners of the admin interface
mod agent; // the node's own services, checks and watches; rules of the command `agent`
mod auto_config; // auto_config.authorization
mod callers; // setters of the audit log and of the limits for each token
mod check; // checks a file's content by the table of keys
mod client; // keys, defaults and rules of a client agent
mod cluster; // keys, defaults and rules of a server without --dev
mod connect; // setters for the certificate authority
mod definitions; // definitions of services, checks and watches
mod dns; // setters for the keys of dns_config
mod duration; // durations in Go's notation
mod elsewhere; // certificates on another machine
mod entries; // config entries in files
mod error; // errors and warnings
mod fields; // setters that copy a value
mod files; // list of files, their language and their text
mod flags; // flags that set a key
mod from_hcl; // HCL to a tree
mod from_json; // JSON to a tree
mod gateways; // setters for the way through mesh gateways
mod gossip; // gossip: setters, and the configuration of the pools
mod http; // setters for the keys of the HTTP API
mod keys; // the table of keys, which defines loading, errors, warnings and the reference pages
mod nearest; // the known key nearest to a misspelt one
mod newer; // setters for the keys of Consul 1.22 and later
mod node; // the keys about this node
mod peering; // the `peering` and `locality` blocks
mod ports; // the HTTP, HTTPS and DNS ports
mod reload; // keys that a reload applies
mod settings; // setters for the other keys in effect
mod start; // from a loaded configuration to the arguments that start a server
mod telemetry; // setters for the log and the metrics
mod tls; // the tls stanza
mod tree; // a file's content, in any language
mod weak; // the conversions that Consul's decoder makes

use std::{
    path::{Path, PathBuf},
    sync::{Arc, Mutex, PoisonError},
};

use proconsul_agent::watches::Watch;
use proconsul_server::{Config, Features, GossipConfig};
use proconsul_telemetry::{LogSettings, MetricsSettings};
use proconsul_tls::{Expiry, Place as Listener, Policy, Settings as TlsSettings, Tls};

pub use {
    admin::{ADMIN_PORT_DEFAULT, ADMIN_SOCKET, Admin, AdminPort},
    client::{AutoConfig, ClientSettings, Enrollment},
    cluster::{Clustered, Mode},
    error::{ConfigError, Place, PlacedProblem, Problem, Syntax, Warning},
    files::{FILE_BYTES_MAX, Format},
    gossip::LeaveOn,
    newer::{CertificateTelemetry, EcdhCurves, HttpTimeouts},
    node::NodeSettings,
    ports::{DNS_PORT_DEFAULT, HTTP_PORT_DEFAULT},
};
// For the command line of the `proconsul` binary.
#[doc(hidden)]
pub use {
    duration::{DurationError, parse as parse_duration},
    entries::parse_entry,
    flags::{FLAGS, Flag, Flags, Form, parse_bool},
    nearest::distance,
};

use client::Received;
use files::Directory;
use settings::Settings;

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
    /// The node's own services and checks.
    #[doc(hidden)]
    pub agent: proconsul_agent::Settings,
    /// `watches`.
    #[doc(hidden)]
    pub watches: Vec<Watch>,
    /// Listeners and settings of the HTTP API.
    #[doc(hidden)]
    pub http: proconsul_http::Settings,
    /// Listeners and recursors of DNS. The settings of responses are in [`Loaded::server`].
    #[doc(hidden)]
    pub dns: proconsul_dns::ListenerSettings,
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
    /// The keys in use that Consul 1.21 lacks.
    #[doc(hidden)]
    pub added_keys: Vec<proconsul_server::migrate::Difference>,
    source: Source,
}

/// The files and flags that a configuration was read from.
#[derive(Clone)]
#[doc(hidden)]
pub struct Source {
    paths: Vec<PathBuf>,
    flags: Flags,
    /// Content of `auto-config.json` as the running agent has it. Clones, and the sources of later reads, share it.
    received: Arc<Mutex<Option<Vec<u8>>>>,
}

impl Source {
    /// Reads the files again.
    ///
    /// # Errors
    /// The same as for [`read`].
    pub fn read(&self) -> Result<Loaded, ConfigError> {
        let Self { paths, flags, received } = self;
        let mut loaded = load_with(paths, flags, Config::dev())?;
        let auto_config = loaded.client.as_ref().and_then(|client| client.enrollment.as_ref()?.auto_config.as_ref());
        let in_memory = received.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let received = match (auto_config, in_memory) {
            (Some(auto_config), Some(content)) => Received::parse(&auto_config.file, &content),
            (Some(auto_config), None) => Received::read(&auto_config.file)?,
            (None, _) => None,
        };
        if let Some(received) = received {
            loaded = valid(examine_over(Some(&received), paths, flags, Config::dev()))?;
        }
        loaded.check_certificates()?;
        loaded.check_https(flags.mode)?;
        loaded.source = self.clone();
        Ok(loaded)
    }

    /// Makes later reads use this content in place of `auto-config.json`, which a failing disk may leave outdated or damaged.
    pub fn set_received(&self, content: Vec<u8>) {
        *self.received.lock().unwrap_or_else(PoisonError::into_inner) = Some(content);
    }
}

impl std::fmt::Debug for Source {
    /// Leaves out the flags, which may have secrets.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Source").field("paths", &self.paths).finish_non_exhaustive()
    }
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

/// Does the same as [`read`], with flags, which win over every file.
#[doc(hidden)]
pub fn read_with(paths: &[PathBuf], mut flags: Flags) -> Result<Loaded, ConfigError> {
    flags.read_environment(std::env::var_os);
    if flags.mode != Mode::Clustered {
        flags.variables.retain(|(_, flag, _)| flag.key != "mixed_cluster_role");
    }
    Source { paths: paths.to_vec(), flags, received: Arc::default() }.read()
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

/// Does the same as [`load`], with flags, which win over every file.
///
/// # Errors
/// The same as for [`load`]. A problem with a flag names the flag.
#[doc(hidden)]
pub fn load_with(paths: &[PathBuf], flags: &Flags, base: Config) -> Result<Loaded, ConfigError> {
    valid(examine(paths, flags, base))
}

fn valid((loaded, mut errors): (Loaded, Vec<ConfigError>)) -> Result<Loaded, ConfigError> {
    match errors.len() {
        0 => Ok(loaded),
        1 => Err(errors.remove(0)),
        _ => Err(ConfigError::Several { errors }),
    }
}

/// Does the same as [`load_with`], but continues after errors: returns the configuration as far as it is valid, and all errors.
#[doc(hidden)]
pub fn examine(paths: &[PathBuf], flags: &Flags, base: Config) -> (Loaded, Vec<ConfigError>) {
    examine_over(None, paths, flags, base)
}

fn examine_over(
    received: Option<&Received>,
    paths: &[PathBuf],
    flags: &Flags,
    base: Config,
) -> (Loaded, Vec<ConfigError>) {
    let mut settings = Settings::new(base);
    settings.is_agent = flags.is_agent;
    settings.enter(flags.mode);
    let mut warnings = Vec::new();
    let mut errors = Vec::new();
    if let Some(Received { file, json }) = received {
        errors.extend(apply(file, Format::Json, json, &mut settings, &mut warnings).err());
        settings.tls.take(&mut settings.current_file);
        // The servers send their `acl.default_policy`, but not the `default_intention_policy` that overrides it.
        settings.node.sets_default_policy = false;
    }
    let mut invalid_paths = Vec::new();
    for path in paths {
        let listed = if path.is_dir() { Directory::list(path, flags.format) } else { Ok(Directory::of_one(path)) };
        let directory = listed.unwrap_or_else(|error| {
            errors.push(error);
            Directory::default()
        });
        warnings.extend(directory.others.into_iter().map(Warning::unread_file));
        let earlier_errors = errors.len();
        for file in &directory.files {
            errors.extend(examine_file(file, flags.format, &mut settings, &mut warnings).err());
            settings.tls.take(&mut settings.current_file);
        }
        invalid_paths.extend((errors.len() > earlier_errors).then_some(path));
    }
    flags.apply(&mut settings, &mut warnings, &mut errors);
    let data_dir = settings.admin.data_dir.as_deref();
    let mut problems = Vec::from_iter(invalid_paths.into_iter().find_map(|path| files::holds_data(path, data_dir?)));
    settings.server.tls = settings.tls.build(&mut problems);
    settings.node.ecdh_curves = settings.tls.ecdh_curves();
    if settings.is_agent {
        settings.finish_agent_command();
    }
    settings.default_client();
    settings.default_bind();
    settings.expand_addresses(&mut problems, &mut warnings);
    settings.gossip.check_ports(&settings.server, &mut problems);
    let client = settings.finish_client(&flags.intro_token, &mut problems, &mut warnings);
    auto_config::check(&settings, &mut problems);
    settings.features.connect.token_dirs.clone_from(&settings.node.token_dirs);
    settings.agent.check_state_max_age = settings.node.check_state_max_age;
    connect::finish(&mut settings, &mut problems, &mut warnings);
    gateways::check(&settings, &mut problems);
    settings.finish_ports();
    settings.check_listeners(&mut problems);
    settings.finish_http();
    settings.finish_agent(&mut problems, &mut warnings);
    settings.finish_callers(client.is_some(), &mut warnings);
    settings.log.level.clone_from(&settings.log_level);
    settings.metrics.data_dir.clone_from(&settings.admin.data_dir);
    let cluster = settings.clustered(&mut problems, &mut warnings);
    if !problems.is_empty() {
        errors.push(ConfigError::Together { problems });
    }
    let Settings { server, features, grpc_max_conns_per_client, gossip, log_level, admin, tls, is_server, .. } =
        settings;
    let leave = gossip.leave;
    let gossip = gossip.build();
    (
        Loaded {
            server,
            features,
            grpc_max_conns_per_client,
            gossip,
            cluster,
            client,
            leave,
            log_level,
            admin,
            agent: settings.agent,
            watches: settings.watches,
            http: settings.http,
            dns: settings.dns,
            log: settings.log,
            metrics: settings.metrics,
            node: settings.node,
            warnings,
            is_server,
            tls,
            added_keys: settings.added_keys,
            fingerprints: settings.fingerprints,
            source: Source { paths: paths.to_vec(), flags: flags.clone(), received: Arc::default() },
        },
        errors,
    )
}

impl Loaded {
    /// The files and flags that this configuration was read from.
    #[doc(hidden)]
    pub fn source(&self) -> &Source {
        &self.source
    }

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

fn examine_file(
    file: &Path,
    format: Option<Format>,
    settings: &mut Settings,
    warnings: &mut Vec<Warning>,
) -> Result<(), ConfigError> {
    let format = format.or(Format::of(file)).ok_or_else(|| ConfigError::Extension { file: file.to_owned() })?;
    apply(file, format, &files::read(file)?, settings, warnings)
}

fn apply(
    file: &Path,
    format: Format,
    text: &str,
    settings: &mut Settings,
    warnings: &mut Vec<Warning>,
) -> Result<(), ConfigError> {
    let text = text.strip_prefix('\u{feff}').unwrap_or(text); // a byte order mark, which some editors write
    if text.trim().is_empty() {
        return Ok(()); // an empty file is valid in both languages
    }
    let parsed = match format {
        Format::Hcl => from_hcl::parse(text),
        Format::Json => from_json::parse(text),
    };
    let mut root = parsed.map_err(|syntax| ConfigError::Syntax { file: file.to_owned(), syntax })?;
    weak::convert(&keys::TOP, &mut root.value);
    let mut checker = check::Checker::new(file, settings);
    checker.object(&keys::TOP, "", "", &root);
    warnings.append(&mut checker.warnings);
    if !checker.problems.is_empty() {
        return Err(ConfigError::Invalid { file: file.to_owned(), problems: checker.problems });
    }
    Ok(())
}

#[cfg(test)]
mod tests;
