//! The configuration while it is being loaded, and the setters of the supported keys that have no module of their own. Each setter
//! belongs to one row of the table in `keys`.
use std::{path::PathBuf, time::Duration};

use proconsul_agent::watches::Watch;
use proconsul_discover::sockaddr::Machine;
use proconsul_server::{Config, Features, LimitMode, PortAt};
use proconsul_telemetry::{LogSettings, MetricsSettings};

use super::{
    addresses::Addresses,
    admin::{Admin, AdminPort},
    callers::TokenOverrides,
    client::ClientKeys,
    cluster::{Cluster, Mode},
    duration::{self, DurationError},
    error::{Place, PlacedProblem, Warning},
    gossip::Gossip,
    node::NodeSettings,
    ports::ClientPorts,
    reload::Fingerprints,
    tls::{CurrentFile, Placed, Stanza},
    tree::{Entry, Value},
};

/// Default of `log_level`.
pub(crate) const LOG_LEVEL_DEFAULT: &str = "info";

/// Timeout that replaces "no limit", which `limits.rpc_handshake_timeout` means by 0: a year.
pub(crate) const NO_HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(365 * 24 * 3600);

/// Configuration while it is being loaded.
pub(super) struct Settings {
    pub(super) server: Config,
    pub(super) features: Features,
    pub(super) grpc_max_conns_per_client: Option<usize>,
    pub(super) gossip: Gossip,
    pub(super) cluster: Cluster,
    pub(super) client: ClientKeys,
    pub(super) log_level: String,
    pub(super) admin: Admin,
    pub(super) agent: proconsul_agent::Settings,
    pub(super) watches: Vec<Watch>,
    pub(super) http: proconsul_http::Settings,
    /// `ui_config.enabled`, if it was set.
    pub(super) ui_enabled: Option<bool>,
    pub(super) dns: proconsul_dns::ListenerSettings,
    pub(super) log: LogSettings,
    pub(super) metrics: MetricsSettings,
    pub(super) node: NodeSettings,
    /// The HTTP, HTTPS and DNS ports.
    pub(super) ports: ClientPorts,
    /// `enable_local_script_checks`, if it was set.
    pub(super) local_script_checks: Option<bool>,
    pub(super) token_overrides: TokenOverrides,
    pub(super) fingerprints: Fingerprints,
    pub(super) added_keys: Vec<proconsul_server::migrate::Difference>,
    /// The command is `agent`.
    pub(super) is_agent: bool,
    /// The files set `server = true`.
    pub(super) is_server: bool,
    /// Keys that hold addresses.
    pub(super) addresses: Addresses,
    /// `ports.grpc`, if it was set.
    pub(super) grpc_port: Option<Placed<PortAt>>,
    /// `ports.grpc_tls`, if it was set.
    pub(super) grpc_tls_port: Option<Placed<PortAt>>,
    /// The `tls` stanza of the files read so far.
    pub(super) tls: Stanza,
    /// The `tls` stanza of the file that is being read.
    pub(super) current_file: CurrentFile,
    /// Place of the value that is being set.
    pub(super) place: Place,
    /// Key whose value is being set, as written in the file.
    pub(super) key: String,
    /// Keys that have been set, each with its place.
    pub(super) set: Vec<(Place, String)>,
    /// The value comes from a flag.
    pub(super) by_flag: bool,
    /// Notes about the value that was set last.
    pub(super) notes: Vec<Note>,
}

/// Remark about a value that was set, which becomes a warning. The text continues a sentence that begins with the key.
pub(super) struct Note {
    pub(super) text: String,
    pub(super) harmful: bool,
}

impl Settings {
    pub(super) fn new(base: Config) -> Self {
        Self {
            server: base,
            features: Features::default(),
            grpc_max_conns_per_client: None,
            gossip: Gossip::dev(),
            cluster: Cluster::default(),
            client: ClientKeys::default(),
            log_level: LOG_LEVEL_DEFAULT.to_owned(),
            admin: Admin::default(),
            agent: proconsul_agent::Settings::default(),
            watches: Vec::new(),
            http: proconsul_http::Settings::default(),
            ui_enabled: None,
            dns: proconsul_dns::ListenerSettings::default(),
            log: LogSettings::default(),
            metrics: MetricsSettings::default(),
            node: NodeSettings::default(),
            ports: ClientPorts::default(),
            local_script_checks: None,
            token_overrides: TokenOverrides::new(),
            fingerprints: Fingerprints::default(),
            added_keys: Vec::new(),
            is_agent: false,
            is_server: false,
            addresses: Addresses::default(),
            grpc_port: None,
            grpc_tls_port: None,
            tls: Stanza::default(),
            current_file: CurrentFile::default(),
            place: Place { file: PathBuf::new().into(), line: 0 },
            key: String::new(),
            set: Vec::new(),
            by_flag: false,
            notes: Vec::new(),
        }
    }

    /// Expands templates in addresses, and determines the addresses to listen on and to advertise.
    pub(super) fn expand_addresses(&mut self, problems: &mut Vec<PlacedProblem>, warnings: &mut Vec<Warning>) {
        let machine = match self.addresses.need_machine().then(Machine::read).transpose() {
            Ok(machine) => machine.unwrap_or_default(),
            Err(error) => {
                // Templates, 0.0.0.0 and `::` will give problems of their own; this one is the cause.
                let place = Place { file: PathBuf::from("the system").into(), line: 0 };
                problems.push(PlacedProblem::new(
                    &place,
                    "",
                    format!("does not yield this machine's addresses: {error}"),
                ));
                Machine::default()
            }
        };
        self.ports.addresses = self.addresses.take(
            &machine,
            &mut self.server,
            &self.features.primary_datacenter,
            &mut self.gossip,
            problems,
            warnings,
        );
        self.warn_of_grpc_ports(warnings);
    }

    /// Warns of gRPC ports that contradict the certificates: one in TLS without any, and a plain one although `tls.grpc` has one.
    fn warn_of_grpc_ports(&self, warnings: &mut Vec<Warning>) {
        let grpc = &self.server.tls.grpc;
        let is_open = |placed: &&Placed<PortAt>| placed.value != PortAt::Off;
        let has_certificate = grpc.cert_file.is_some() || grpc.use_auto_cert;
        let warned = if has_certificate {
            let plain = self.grpc_port.as_ref().filter(is_open).filter(|_| self.grpc_tls_port.is_none());
            plain.map(|placed| {
                let text = "serves no TLS, although tls.grpc has a certificate: Consul does not start with that unless ports.grpc_tls is \
                            set too; set it, and give clients that port";
                (placed, text)
            })
        } else {
            self.grpc_tls_port.as_ref().filter(is_open).filter(|_| !self.is_enrolled()).map(|placed| {
                let text = if self.is_client() {
                    "has no certificate, so every handshake fails: set cert_file and key_file in tls.grpc, or use auto_encrypt"
                } else {
                    "has no certificate (tls.grpc, cert_file and key_file): the port presents an automatic certificate, which \
                     no client can verify without the mesh's roots"
                };
                (placed, text)
            })
        };
        warnings.extend(warned.map(|(Placed { place, key, .. }, text)| Warning {
            file: place.file.to_path_buf(),
            line: place.line,
            key: key.clone(),
            text: text.to_owned(),
            harmful: true,
        }));
    }

    /// True if the file that is being read has set this key.
    pub(super) fn file_has_set(&self, key: &str) -> bool {
        self.set.iter().any(|(place, set)| place.file == self.place.file && set.eq_ignore_ascii_case(key))
    }

    /// Place and name of the last key that was set and whose path begins with `prefix`.
    pub(super) fn last_set(&self, prefix: &str) -> Option<&(Place, String)> {
        self.set.iter().rfind(|(_, key)| key.to_lowercase().starts_with(prefix))
    }

    pub(super) fn note(&mut self, text: String) {
        self.notes.push(Note { text, harmful: false });
    }
}

/// Setter of a value, which is of the row's kind. The error continues a sentence that begins with the key.
pub(super) type Set = fn(&mut Settings, &Value) -> Result<(), String>;

pub(super) fn datacenter(to: &mut Settings, value: &Value) -> Result<(), String> {
    let name = text(value).to_lowercase();
    if !is_datacenter(&name) {
        return Err(format!("is {name:?}: a datacenter's name has letters, digits, - and _, at least one"));
    }
    to.server.datacenter = name;
    Ok(())
}

pub(super) fn is_datacenter(name: &str) -> bool {
    let fits = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || matches!(byte, b'-' | b'_');
    !name.is_empty() && name.bytes().all(fits)
}

pub(super) fn server_port(to: &mut Settings, value: &Value) -> Result<(), String> {
    to.server.server_port = port(value, 8300)?;
    Ok(())
}

/// Reads a port that cannot be off. `usual`: its default.
pub(super) fn port(value: &Value, usual: u16) -> Result<u16, String> {
    match int(value)? {
        -1 => {
            Err(format!("is -1, which disables a port; a server cannot be without this one. Leave it out for {usual}"))
        }
        port => {
            u16::try_from(port).map_err(|_| format!("is {port}: a port is between 1 and 65535, or 0 to be given one"))
        }
    }
}

pub(super) fn grpc_port(to: &mut Settings, value: &Value) -> Result<(), String> {
    to.server.grpc = to.port_at(value)?;
    to.grpc_port = Some(Placed { value: to.server.grpc, place: to.place.clone(), key: to.key.clone() });
    Ok(())
}

pub(super) fn grpc_tls_port(to: &mut Settings, value: &Value) -> Result<(), String> {
    to.server.grpc_tls = to.port_at(value)?;
    to.grpc_tls_port = Some(Placed { value: to.server.grpc_tls, place: to.place.clone(), key: to.key.clone() });
    Ok(())
}

impl Settings {
    /// Converts a port that may be off. In a file, 0 means off, as in Consul; in a flag, 0 means a port that the operating system chooses.
    pub(super) fn port_at(&self, value: &Value) -> Result<PortAt, String> {
        match int(value)? {
            0 if self.by_flag => Ok(PortAt::At(0)),
            ..=0 => Ok(PortAt::Off),
            port => u16::try_from(port)
                .map(PortAt::At)
                .map_err(|_| format!("is {port}: a port is between 1 and 65535, or -1 for none")),
        }
    }
}

pub(super) fn server_mode(to: &mut Settings, value: &Value) -> Result<(), String> {
    to.is_server = matches!(value, Value::Bool(true));
    let reason = "is false, as in a client's files, and this is always a server, which would get a vote: set it to true if you want that, or run a client agent with `proconsul agent`";
    if to.is_agent {
        return Ok(()); // false asks for a client agent
    }
    to.dev_only((!to.is_server).then_some(reason));
    if !to.is_server {
        to.note("is false, and has no effect: this is always a server".to_owned());
    }
    Ok(())
}

pub(super) fn admin_port(to: &mut Settings, value: &Value) -> Result<(), String> {
    to.admin.port = AdminPort::of(int(value)?)?;
    Ok(())
}

pub(super) fn http2_preface(to: &mut Settings, value: &Value) -> Result<(), String> {
    to.server.http2_preface = matches!(value, Value::Bool(true));
    Ok(())
}

pub(super) fn domain(to: &mut Settings, value: &Value) -> Result<(), String> {
    let domain = domain_name(text(value))?;
    if domain.is_empty() {
        return Ok(()); // the same as no key
    }
    to.server.domain = domain.to_owned();
    to.node.written_domain = text(value).trim().to_owned();
    Ok(())
}

/// Checks a domain and removes its last dot; it may be empty.
pub(super) fn domain_name(text: &str) -> Result<&str, String> {
    let domain = text.trim();
    let domain = domain.strip_suffix('.').unwrap_or(domain);
    let fits = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_');
    if !domain.is_empty() && !domain.split('.').all(|label| !label.is_empty() && label.bytes().all(fits)) {
        return Err(format!("is {domain:?}: a domain has labels of letters, digits, - and _, with dots between them"));
    }
    Ok(domain)
}

pub(super) fn data_dir(to: &mut Settings, value: &Value) -> Result<(), String> {
    let directory = PathBuf::from(text(value));
    if directory.as_os_str().is_empty() {
        return Ok(()); // the same as no key
    }
    if directory.exists() && !directory.is_dir() {
        return Err(format!("is {:?}, which is not a directory", text(value)));
    }
    if to.cluster.mode == Mode::Dev {
        let text = "is NOT IN EFFECT for data: with --dev nothing is persisted when the server stops; only the admin socket is made in it";
        to.notes.push(Note { text: text.to_owned(), harmful: true });
    }
    to.admin.data_dir = Some(directory);
    Ok(())
}

pub(super) fn rpc_handshake_timeout(to: &mut Settings, value: &Value) -> Result<(), String> {
    to.server.rpc_handshake_timeout = match duration::parse(text(value)) {
        Ok(Duration::ZERO) | Err(DurationError::Negative) => NO_HANDSHAKE_TIMEOUT,
        limit => named(text(value), limit)?.min(NO_HANDSHAKE_TIMEOUT),
    };
    Ok(())
}

pub(super) fn rpc_client_timeout(to: &mut Settings, value: &Value) -> Result<(), String> {
    to.server.rpc_client_timeout = named(text(value), duration::parse_or_zero(text(value)))?;
    Ok(())
}

pub(super) fn rpc_hold_timeout(to: &mut Settings, value: &Value) -> Result<(), String> {
    to.server.rpc_hold_timeout = named(text(value), duration::parse_or_zero(text(value)))?;
    Ok(())
}

pub(super) fn rpc_max_conns_per_client(to: &mut Settings, value: &Value) -> Result<(), String> {
    to.server.rpc_max_conns_per_client = connection_limit(value)?;
    Ok(())
}

pub(super) fn grpc_max_conns_per_client(to: &mut Settings, value: &Value) -> Result<(), String> {
    to.grpc_max_conns_per_client = Some(connection_limit(value)?);
    Ok(())
}

fn connection_limit(value: &Value) -> Result<usize, String> {
    let connections = int(value)?.max(0); // a negative number means no limit, as in Consul
    usize::try_from(connections).map_err(|_| format!("is {connections}, which is too many to count here"))
}

pub(super) fn request_limits_mode(to: &mut Settings, value: &Value) -> Result<(), String> {
    let word = text(value);
    let mode = match word {
        "" => Some(LimitMode::Disabled), // as in Consul
        _ => LimitMode::ALL.into_iter().find(|mode| mode.as_str() == word),
    };
    to.server.request_limits.mode =
        mode.ok_or_else(|| format!("is {word:?}: use one of disabled, permissive, enforcing"))?;
    Ok(())
}

pub(super) fn request_limits_read_rate(to: &mut Settings, value: &Value) -> Result<(), String> {
    to.server.request_limits.read_rate = float(value)?;
    Ok(())
}

pub(super) fn request_limits_write_rate(to: &mut Settings, value: &Value) -> Result<(), String> {
    to.server.request_limits.write_rate = float(value)?;
    Ok(())
}

pub(super) fn default_query_time(to: &mut Settings, value: &Value) -> Result<(), String> {
    to.server.query_times.default = named(text(value), duration::parse_or_zero(text(value)))?;
    Ok(())
}

pub(super) fn max_query_time(to: &mut Settings, value: &Value) -> Result<(), String> {
    to.server.query_times.max = named(text(value), duration::parse_or_zero(text(value)))?;
    Ok(())
}

pub(super) fn session_ttl_min(to: &mut Settings, value: &Value) -> Result<(), String> {
    let min = named(text(value), duration::parse_or_zero(text(value)))?;
    // 0 means the default, as in Consul.
    to.server.session_ttl_min = if min.is_zero() { Config::dev().session_ttl_min } else { min };
    Ok(())
}

pub(super) fn log_level(to: &mut Settings, value: &Value) -> Result<(), String> {
    let level = text(value).to_ascii_lowercase();
    to.log_level = match level.as_str() {
        "trace" | "debug" | "info" | "warn" | "error" => level,
        "err" => "error".to_owned(),
        _ if to.by_flag && is_filter(&level) => level,
        _ => return Err(format!("is {level:?}: use one of trace, debug, info, warn, error")),
    };
    Ok(())
}

/// Tells whether a text is meant as a tracing-subscriber filter. Any single word is a valid filter (a module's name), so a word alone is
/// taken for a misspelt level.
fn is_filter(text: &str) -> bool {
    text == "off" || text.contains(['=', ',', '[', '_', ':'])
}

/// Entries of an object or a block.
pub(super) fn entries(value: &Value) -> &[Entry] {
    match value {
        Value::Map(entries) => entries,
        Value::Blocks(blocks) => blocks.first().map_or(&[], |block| entries(&block.value)),
        _ => &[],
    }
}

/// Text of a value. The key's kind is checked before, so other values do not occur here.
pub(super) fn text(value: &Value) -> &str {
    if let Value::Text(text) = value { text } else { "" }
}

/// Reads a whole number, also one that is written as `8300.0`.
pub(super) fn int(value: &Value) -> Result<i64, String> {
    match value {
        Value::Int(number) => Ok(*number),
        Value::Float(number) if number.fract() == 0.0 && number.abs() < 9e15 => Ok(*number as i64),
        Value::Float(number) => Err(format!("is {number}: it must be a whole number")),
        other => Err(format!("is {}: it must be a whole number", other.what())),
    }
}

/// Reads a number, whole or not.
pub(super) fn float(value: &Value) -> Result<f64, String> {
    match value {
        Value::Int(number) => Ok(*number as f64),
        Value::Float(number) => Ok(*number),
        other => Err(format!("is {}: it must be a number", other.what())),
    }
}

/// Adds the text to the error.
pub(super) fn named(text: &str, duration: Result<Duration, DurationError>) -> Result<Duration, String> {
    duration.map_err(|error| format!("is {text:?}, which {error}"))
}
