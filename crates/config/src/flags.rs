//! Flags of `server` and `agent` that set a key. A flag is treated as a file with this one key: checks, templates and warnings are the same.
//!
//! Source: Consul 1.21.4, names and kinds of `agent/config/flags.go`.
use std::{ffi::OsString, path::Path, sync::Arc};

use proconsul_structs::Token;

use super::{
    Format, Mode,
    check::Checker,
    error::{ConfigError, Place, PlacedProblem, Warning},
    keys::{Keys, Kind, TOP},
    settings::Settings,
    source::apply,
    tree::{Entry, Node, Value},
};

/// Flag and its key.
#[derive(Debug)]
pub struct Flag {
    /// Its name, without dashes in front.
    pub name: &'static str,
    /// The key's dotted path.
    pub key: &'static str,
    /// Name of the value in `--help`.
    pub value: &'static str,
    /// Text in `--help`; empty if the key has no effect.
    pub help: &'static str,
}

/// Form of a flag's value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Form {
    /// Boolean; true if the value is left out.
    Bool,
    /// Integer.
    Int,
    /// Text; the last flag wins.
    Text,
    /// List of texts; each flag adds one.
    Texts,
    /// Pairs `key:value`; each flag adds one.
    Pairs,
}

const fn flag(name: &'static str, key: &'static str, value: &'static str, help: &'static str) -> Flag {
    Flag { name, key, value, help }
}

/// Consul flag whose key proconsul ignores.
const fn no_effect(name: &'static str, key: &'static str) -> Flag {
    flag(name, key, "VALUE", "")
}

/// Every flag that sets a key, in the order of `--help`.
pub static FLAGS: &[Flag] = &[
    flag("node", "node_name", "NAME", "Name of this node. Must be unique in the cluster"),
    flag(
        "node-id",
        "node_id",
        "UUID",
        "ID of this node. Default: a random ID, which is persisted in the data directory",
    ),
    flag("node-meta", "node_meta", "NAME:VALUE", "Metadata of this node; may be given more than once"),
    flag("datacenter", "datacenter", "NAME", "Datacenter of this node"),
    flag("domain", "domain", "DOMAIN", "Domain of DNS names and of the names in certificates"),
    flag("alt-domain", "alt_domain", "DOMAIN", "Second DNS domain"),
    flag("bind", "bind_addr", "IP", "Address to listen on, or a template such as {{ GetPrivateIP }}"),
    flag("advertise", "advertise_addr", "IP", "Address at which others reach this node"),
    flag("advertise-wan", "advertise_addr_wan", "IP", "Address at which other datacenters reach it"),
    flag("client", "client_addr", "IP", "Address of the HTTP, HTTPS, DNS and gRPC ports"),
    flag("http-port", "ports.http", "PORT", "HTTP API port; -1: none. Default: 8500"),
    flag("https-port", "ports.https", "PORT", "HTTPS API port; -1: none, which is the default"),
    flag("dns-port", "ports.dns", "PORT", "DNS port; -1: none. Default: 8600"),
    flag("server-port", "ports.server", "PORT", "Server port; 0: the operating system chooses"),
    flag("grpc-port", "ports.grpc", "PORT", "gRPC port; -1: none. Default: none; with --dev 8502"),
    flag("grpc-tls-port", "ports.grpc_tls", "PORT", "gRPC port with TLS; -1: none. Default: 8503"),
    flag(
        "admin-port",
        "ports.admin",
        "PORT",
        "Port of the admin listener on 127.0.0.1; -1: none, 0: the operating system chooses. Default: 8310, if free",
    ),
    flag(
        "data-dir",
        "data_dir",
        "DIR",
        "Directory of the node's data, and of the unix socket `admin.sock`. Required without --dev",
    ),
    flag("bootstrap", "bootstrap", "BOOL", "Bootstrap a cluster of one, which others may join"),
    flag(
        "bootstrap-expect",
        "bootstrap_expect",
        "NUMBER",
        "Bootstrap a cluster once this many servers know each other",
    ),
    flag(
        "server",
        "server",
        "BOOL",
        "Run a server, not a client agent; it bootstraps a cluster only with --bootstrap or --bootstrap-expect",
    ),
    flag("read-replica", "read_replica", "BOOL", "Replicate the data as a permanent non-voter"),
    flag("non-voting-server", "read_replica", "BOOL", "Deprecated name of --read-replica"),
    flag(
        "mixed-cluster-role",
        "mixed_cluster_role",
        "ROLE",
        "Highest role in a cluster with Consul servers: non-voter, voter or leader. Default: PROCONSUL_MIXED_CLUSTER_ROLE, or voter",
    ),
    flag(
        "restart-grace",
        "restart_grace",
        "DURATION",
        "Time for which this node stays healthy after a planned stop, at most 5m. Default: PROCONSUL_RESTART_GRACE, or 0s",
    ),
    flag(
        "check-state-max-age",
        "check_state_max_age",
        "DURATION",
        "Highest age of a check's status that is restored at a start. Default: PROCONSUL_CHECK_STATE_MAX_AGE, or 5m",
    ),
    flag(
        "xds-inline-certificates",
        "xds.inline_certificates",
        "BOOL",
        "Send Envoy its certificates inside listeners and clusters, not by SDS. Default: PROCONSUL_XDS_INLINE_CERTIFICATES, or false",
    ),
    flag(
        "token-dirs",
        "token_dirs",
        "DIRS",
        "Comma-separated directories from which the Vault CA provider may read credentials",
    ),
    flag("raft-protocol", "raft_protocol", "NUMBER", "Version of Raft's protocol: 3"),
    flag(
        "retry-join",
        "retry_join",
        "HOST",
        "Member to join at the start, provider=... for cloud auto-join, or exec=COMMAND that prints members; may be given more than once",
    ),
    flag("retry-interval", "retry_interval", "DURATION", "Time between two attempts to join"),
    flag("retry-max", "retry_max", "NUMBER", "Attempts to join after which the server stops; 0: no limit"),
    flag(
        "retry-join-wan",
        "retry_join_wan",
        "HOST",
        "Server of another datacenter to join; may be given more than once",
    ),
    flag("retry-interval-wan", "retry_interval_wan", "DURATION", "Time between two attempts to join other datacenters"),
    flag("retry-max-wan", "retry_max_wan", "NUMBER", "Attempts to join other datacenters after which the server stops"),
    flag("join", "start_join", "HOST", "Deprecated name of --retry-join"),
    flag("join-wan", "start_join_wan", "HOST", "Deprecated name of --retry-join-wan"),
    flag("rejoin", "rejoin_after_leave", "BOOL", "Rejoin the cluster after having left it"),
    flag("encrypt", "encrypt", "KEY", "Gossip key: 16, 24 or 32 bytes in base64"),
    flag(
        "disable-keyring-file",
        "disable_keyring_file",
        "BOOL",
        "Do not persist gossip keys that are installed at run time",
    ),
    flag("serf-lan-port", "ports.serf_lan", "PORT", "LAN gossip port; 0: the operating system chooses. Default: 8301"),
    flag("serf-lan-bind", "serf_lan", "IP", "Address of the LAN gossip port. Default: --bind"),
    flag(
        "serf-lan-allowed-cidrs",
        "serf_lan_allowed_cidrs",
        "NETWORK",
        "Network that members may have addresses in; may be given more than once",
    ),
    flag("serf-wan-port", "ports.serf_wan", "PORT", "WAN gossip port; -1: none. Default: 8302"),
    flag("serf-wan-bind", "serf_wan", "IP", "Address of the WAN gossip port. Default: --bind"),
    flag(
        "serf-wan-allowed-cidrs",
        "serf_wan_allowed_cidrs",
        "NETWORK",
        "Network that servers of other datacenters may have addresses in; may be given more than once",
    ),
    flag(
        "primary-gateway",
        "primary_gateways",
        "HOST:PORT",
        "Mesh gateway of the primary datacenter, to join it; may be given more than once",
    ),
    flag("default-query-time", "default_query_time", "DURATION", "Wait time of a blocking query that specifies none"),
    flag("max-query-time", "max_query_time", "DURATION", "Maximum time that a blocking query waits"),
    flag(
        "log-level",
        "log_level",
        "LEVEL",
        "trace, debug, info, warn or error; or a filter such as info,proconsul_mux=debug",
    ),
    flag("log-json", "log_json", "BOOL", "Write the log as JSON, one object a line"),
    flag("log-file", "log_file", "PATH", "File, or directory with a trailing slash, that the log is also written to"),
    flag("log-rotate-bytes", "log_rotate_bytes", "NUMBER", "Size at which the log file is rotated"),
    flag(
        "log-rotate-duration",
        "log_rotate_duration",
        "DURATION",
        "Age at which the log file is rotated. Default: 24h",
    ),
    flag("log-rotate-max-files", "log_rotate_max_files", "NUMBER", "Rotated log files to keep; 0: all, -1: none"),
    flag("syslog", "enable_syslog", "BOOL", "Also write the log to syslog"),
    flag("pid-file", "pid_file", "FILE", "File that holds the process ID while the server runs"),
    flag("auto-reload-config", "auto_reload_config", "BOOL", "Reload when a configuration file changes"),
    flag(
        "disable-host-node-id",
        "disable_host_node_id",
        "BOOL",
        "With =false, derive a new node ID from the machine's ID",
    ),
    flag(
        "allow-write-http-from",
        "http_config.allow_write_http_from",
        "NETWORK",
        "Network from which the HTTP API accepts writes; may be given more than once. Default: all",
    ),
    flag(
        "enable-script-checks",
        "enable_script_checks",
        "BOOL",
        "Allow script checks from files and from the HTTP API",
    ),
    flag(
        "enable-local-script-checks",
        "enable_local_script_checks",
        "BOOL",
        "Allow script checks from configuration files",
    ),
    flag("check_output_max_size", "check_output_max_size", "BYTES", "Size at which the output of a check is truncated"),
    no_effect("protocol", "protocol"),
    flag("recursor", "recursors", "ADDRESS", "DNS server for names outside Consul's domains. May be repeated"),
    no_effect("segment", "segment"),
    flag("ui", "ui_config.enabled", "BOOL", "Serve the web UI on the HTTP port. Default: only with --dev"),
    flag("ui-content-path", "ui_config.content_path", "PATH", "Path of the web UI. Default: /ui/"),
    flag("ui-dir", "ui_config.dir", "DIR", "Directory whose files are served in place of the built-in web UI"),
];

/// Environment variables, each with the flag that it stands for. They let Consul and this server share their files: Consul refuses keys
/// that it does not know.
const VARIABLES: &[(&str, &str)] = &[
    ("PROCONSUL_MIXED_CLUSTER_ROLE", "mixed-cluster-role"),
    ("PROCONSUL_RESTART_GRACE", "restart-grace"),
    ("PROCONSUL_CHECK_STATE_MAX_AGE", "check-state-max-age"),
    ("PROCONSUL_XDS_INLINE_CERTIFICATES", "xds-inline-certificates"),
];

impl Flag {
    /// Form of the value, by the kind of the key.
    pub fn form(&self) -> Form {
        let mut keys: Option<&'static Keys> = Some(&TOP);
        let mut kind = Kind::Text;
        for name in self.key.split('.') {
            let Some(key) = keys.and_then(|keys| keys.get(name)) else { break };
            (kind, keys) = (key.kind, key.kind.below());
        }
        match kind {
            Kind::Bool => Form::Bool,
            Kind::Int | Kind::Uint => Form::Int,
            Kind::Texts => Form::Texts,
            Kind::TextMap => Form::Pairs,
            _ => Form::Text,
        }
    }

    /// Builds the tree of a file that sets the flag's key.
    fn document(&self, given: &[String]) -> Node {
        let node = |value| Node { line: 0, value };
        // As in Consul, the last one wins unless the key takes several.
        let last = given.last().map_or("", String::as_str);
        let leaf = match self.form() {
            Form::Bool => parse_bool(last).map_or_else(|| Value::Text(last.to_owned()), Value::Bool),
            Form::Int => last.parse().map_or_else(|_| Value::Text(last.to_owned()), Value::Int),
            Form::Text => Value::Text(last.to_owned()),
            Form::Texts => Value::List(given.iter().map(|text| node(Value::Text(text.clone()))).collect()),
            Form::Pairs => {
                let pair = |text: &String| {
                    let (name, value) = text.split_once(':').unwrap_or((text, ""));
                    Entry { name: name.to_owned(), node: node(Value::Text(value.to_owned())) }
                };
                Value::Map(given.iter().map(pair).collect())
            }
        };
        let inside = |value, name: &str| Value::Map(vec![Entry { name: name.to_owned(), node: node(value) }]);
        node(self.key.rsplit('.').fold(leaf, inside))
    }
}

/// Parses a boolean as Go's flags do.
pub fn parse_bool(text: &str) -> Option<bool> {
    match text {
        "1" | "t" | "T" | "true" | "TRUE" | "True" => Some(true),
        "0" | "f" | "F" | "false" | "FALSE" | "False" => Some(false),
        _ => None,
    }
}

/// Configuration from the command line, other than names of files.
#[derive(Clone, Debug, Default)]
pub struct Flags {
    /// Whether the server keeps its data in memory or in `data_dir`, or the files are only validated.
    pub mode: Mode,
    /// The command is `agent`, which follows Consul where `server` differs.
    pub is_agent: bool,
    /// Environment variables that are set: name, flag and value. They win over files, and flags win over them.
    pub variables: Vec<(&'static str, &'static Flag, String)>,
    /// Each flag with its values, in the order given.
    pub set: Vec<(&'static Flag, Vec<String>)>,
    /// `--config-format`: the language of every file, regardless of its name.
    pub format: Option<Format>,
    /// `--hcl`: pieces of configuration, which win over the other flags.
    pub fragments: Vec<String>,
    /// `CONSUL_INTRO_TOKEN`, which wins over `auto_config.intro_token`.
    pub intro_token: Token,
}

impl Flags {
    /// Takes the environment variables that are set and not empty.
    pub fn read_environment(&mut self, value_of: impl Fn(&'static str) -> Option<OsString>) {
        self.intro_token = Token::new(value_of("CONSUL_INTRO_TOKEN").unwrap_or_default().to_string_lossy().as_ref());
        self.variables.clear();
        self.variables.extend(VARIABLES.iter().filter_map(|&(variable, name)| {
            let value = value_of(variable).filter(|value| !value.is_empty())?;
            Some((variable, FLAGS.iter().find(|flag| flag.name == name)?, value.to_string_lossy().into_owned()))
        }));
    }

    /// Applies the flags, which override the files.
    pub(super) fn apply(&self, settings: &mut Settings, warnings: &mut Vec<Warning>, errors: &mut Vec<ConfigError>) {
        let mut problems = Vec::new();
        settings.by_flag = true;
        let variables =
            self.variables.iter().map(|(name, flag, value)| ((*name).to_owned(), flag, std::slice::from_ref(value)));
        let flags = self.set.iter().map(|(flag, given)| (format!("--{}", flag.name), flag, given.as_slice()));
        for (name, flag, given) in variables.chain(flags) {
            let mut checker = Checker::new(Path::new(&name), settings);
            checker.object(&TOP, "", "", &flag.document(given));
            let place = Place { file: Arc::from(Path::new(&name)), line: 0 };
            problems.extend(checker.problems.into_iter().map(|one| PlacedProblem::new(&place, &one.key, one.text)));
            warnings.append(&mut checker.warnings);
        }
        settings.by_flag = false;
        settings.tls.take(&mut settings.current_file);
        if !problems.is_empty() {
            errors.push(ConfigError::Together { problems });
        }
        for (index, fragment) in self.fragments.iter().enumerate() {
            let name = if index == 0 { "--hcl".to_owned() } else { format!("--hcl ({})", index + 1) };
            errors.extend(apply(Path::new(&name), Format::Hcl, fragment, settings, warnings).err());
            settings.tls.take(&mut settings.current_file);
        }
    }
}
