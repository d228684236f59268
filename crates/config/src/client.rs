//! The keys, defaults and rules of a client agent.
//!
//! Source: Consul 1.21.4, `agent/config/builder.go`.
mod received; // the configuration that `auto_config` has received

use std::{
    fmt,
    net::IpAddr,
    path::{Path, PathBuf},
    time::Duration,
};

use proconsul_server::{PortAt, internal::without_secrets};
use proconsul_structs::Token;

pub(super) use self::received::Received;
use super::{
    Mode,
    error::{Place, PlacedProblem, Warning},
    fields::texts,
    settings::{Note, Settings, text},
    tree::Value,
};

/// Name of the file in `data_dir` that holds what `auto_config` has received, in Consul's format.
const AUTO_CONFIG_FILE: &str = "auto-config.json";

/// Settings that only a client agent has.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ClientSettings {
    /// `data_dir`.
    pub data_dir: PathBuf,
    /// `advertise_reconnect_timeout`; zero: the other members use their own `reconnect_timeout`.
    pub advertise_reconnect_timeout: Duration,
    /// The way in which the servers issue the agent's certificate; `None`: they do not.
    pub enrollment: Option<Enrollment>,
}

/// Settings of `auto_encrypt` or `auto_config`.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Enrollment {
    /// `None`: the agent uses `auto_encrypt`.
    pub auto_config: Option<AutoConfig>,
    /// `auto_encrypt.dns_san` or `auto_config.dns_sans`: host names in the certificate, besides `localhost`.
    pub dns_sans: Vec<String>,
    /// `auto_encrypt.ip_san` or `auto_config.ip_sans`: addresses in the certificate, besides the loopback addresses.
    pub ip_sans: Vec<IpAddr>,
}

/// The keys of `auto_config` by which an agent reaches the servers and proves its name.
#[derive(Clone, Default)]
#[non_exhaustive]
pub struct AutoConfig {
    /// `CONSUL_INTRO_TOKEN`, or else `auto_config.intro_token`; empty: the file has the token.
    pub intro_token: Token,
    /// `auto_config.intro_token_file`.
    pub intro_token_file: Option<PathBuf>,
    /// `auto_config.server_addresses`: `HOST`, `HOST:PORT`, `provider=…` or `exec=COMMAND`.
    pub server_addresses: Vec<String>,
    /// File in which the agent persists what it has received.
    pub file: PathBuf,
}

impl fmt::Debug for AutoConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AutoConfig")
            .field("intro_token", &self.intro_token)
            .field("intro_token_file", &self.intro_token_file)
            .field("server_addresses", &without_secrets(&self.server_addresses))
            .field("file", &self.file)
            .finish()
    }
}

/// The keys of a client agent while they are being loaded.
#[derive(Debug, Default)]
pub(super) struct ClientKeys {
    pub(super) reconnect_timeout: Duration,
    pub(super) has_auto_encrypt: bool,
    pub(super) auto_encrypt: Enrollment,
    pub(super) has_auto_config: bool,
    pub(super) auto_config: Enrollment,
    pub(super) intro: AutoConfig,
}

pub(super) fn intro_token(to: &mut Settings, value: &Value) -> Result<(), String> {
    to.client.intro.intro_token = Token::new(text(value));
    Ok(())
}

/// Setter of a list of addresses for the certificate. As in Consul, an invalid one is skipped.
pub(super) fn ip_sans(
    to: &mut Settings,
    value: &Value,
    of: fn(&mut ClientKeys) -> &mut Enrollment,
) -> Result<(), String> {
    for written in texts(value) {
        match written.parse() {
            Ok(ip) => of(&mut to.client).ip_sans.push(ip),
            Err(_) => {
                let text = format!("has {written:?}, which is skipped: it is no IP address");
                to.notes.push(Note { text, harmful: true });
            }
        }
    }
    Ok(())
}

impl Settings {
    /// True if the configuration starts a client agent.
    pub(super) fn is_client(&self) -> bool {
        self.is_agent && !self.is_server && self.cluster.mode != Mode::Validate
    }

    /// True if the configuration starts a client agent, or is being validated and could.
    fn may_be_client(&self) -> bool {
        self.is_client() || self.cluster.mode == Mode::Validate && !self.is_server
    }

    /// True if the files that are being validated can start nothing but a client agent. They count as complete if they have `data_dir`,
    /// without which Consul validates no files.
    fn is_validated_as_client(&self) -> bool {
        let denies_server = self.set.iter().any(|(_, key)| key.eq_ignore_ascii_case("server"));
        self.may_be_client() && self.admin.data_dir.is_some() && (denies_server || self.is_enrolled())
    }

    /// True if the servers issue this node's certificate.
    pub(super) fn is_enrolled(&self) -> bool {
        self.may_be_client() && (self.client.has_auto_encrypt || self.client.has_auto_config)
    }

    /// Sets the defaults in which a client agent differs from a server, once all files are read.
    pub(super) fn default_client(&mut self) {
        self.server.tls.internal_rpc.use_auto_cert = self.is_enrolled();
        if !self.is_client() {
            return;
        }
        self.addresses.bind_everywhere_by_default();
        self.gossip.wan.port = PortAt::Off;
        if self.grpc_tls_port.is_none() {
            self.server.grpc_tls = PortAt::Off;
        }
        self.gossip.leave.terminate |= self.last_set("leave_on_terminate").is_none();
        self.gossip.leave.interrupt |= self.last_set("skip_leave_on_interrupt").is_none();
    }

    /// Checks that every key fits the node's role, and returns the settings of a client agent. `intro_token` is the value of
    /// `CONSUL_INTRO_TOKEN`.
    pub(super) fn finish_client(
        &mut self,
        intro_token: &Token,
        problems: &mut Vec<PlacedProblem>,
        warnings: &mut Vec<Warning>,
    ) -> Option<ClientSettings> {
        if !self.may_be_client() {
            self.refuse_client_keys(problems);
        }
        if !self.is_client() && !self.is_validated_as_client() {
            return None;
        }
        self.refuse_server_keys(problems);
        if !intro_token.is_anonymous() {
            self.client.intro.intro_token = intro_token.clone();
        }
        self.client.intro.server_addresses = std::mem::take(&mut self.ports.addresses.auto_config_servers);
        self.check_enrollment(problems, warnings);
        if !self.is_client() {
            return None;
        }
        let Some(data_dir) = self.admin.data_dir.clone() else {
            let place = Place { file: Path::new("the configuration").into(), line: 0 };
            let text = "cannot be empty: give -data-dir DIR, where the client agent keeps its ID and its services, or -dev for a server \
                        that keeps nothing";
            problems.push(PlacedProblem::new(&place, "data_dir", text.to_owned()));
            return None;
        };
        let keys = &self.client;
        let enrollment = if keys.has_auto_config {
            let auto_config = AutoConfig { file: data_dir.join(AUTO_CONFIG_FILE), ..keys.intro.clone() };
            Some(Enrollment { auto_config: Some(auto_config), ..keys.auto_config.clone() })
        } else {
            keys.has_auto_encrypt.then(|| keys.auto_encrypt.clone())
        };
        Some(ClientSettings { data_dir, advertise_reconnect_timeout: keys.reconnect_timeout, enrollment })
    }

    pub(super) fn problem_at(&self, key: &str, text: &str) -> Option<PlacedProblem> {
        let (place, key) = self.set.iter().rfind(|(_, set)| set.eq_ignore_ascii_case(key))?;
        Some(PlacedProblem::new(place, key, text.to_owned()))
    }

    fn refuse_client_keys(&self, problems: &mut Vec<PlacedProblem>) {
        let (keys, text) = (&self.client, "can only be used on a client. Remove it from a server's files");
        for (key, is_on) in [
            ("auto_encrypt.tls", keys.has_auto_encrypt),
            ("advertise_reconnect_timeout", !keys.reconnect_timeout.is_zero()),
            ("auto_config.enabled", keys.has_auto_config),
        ] {
            problems.extend(self.problem_at(key, text).filter(|_| is_on));
        }
    }

    fn refuse_server_keys(&self, problems: &mut Vec<PlacedProblem>) {
        let (bootstrap, bootstrap_expect) = self.cluster.bootstrap_keys();
        for (key, is_on) in [
            ("bootstrap", bootstrap),
            ("bootstrap_expect", bootstrap_expect),
            ("auto_encrypt.allow_tls", self.features.connect.auto_encrypt),
            ("auto_config.authorization.enabled", self.features.auto_config.enabled),
            ("connect.enable_mesh_gateway_wan_federation", self.gossip.gateways.is_enabled()),
            ("primary_gateways", !self.gossip.gateways.config.primary_gateways.is_empty()),
        ] {
            let text = "requires 'server = true': add -server, or remove the key from a client agent's files";
            problems.extend(self.problem_at(key, text).filter(|_| is_on));
        }
    }

    fn check_enrollment(&self, problems: &mut Vec<PlacedProblem>, warnings: &mut Vec<Warning>) {
        let (keys, policy) = (&self.client, &self.server.tls.internal_rpc);
        if keys.has_auto_encrypt && policy.ca_file.is_none() && policy.ca_path.is_none() {
            let text = "has no CA to verify the servers with, so the agent trusts the first that answers, and sends it its token: set \
                        tls.internal_rpc.ca_file";
            let warning = self.problem_at("auto_encrypt.tls", text).map(Warning::from);
            warnings.extend(warning.map(|warning| Warning { harmful: true, ..warning }));
        }
        let has_token = !keys.intro.intro_token.is_anonymous() || keys.intro.intro_token_file.is_some();
        for (is_wrong, text) in [
            (keys.has_auto_encrypt, "includes auto_encrypt.tls: remove one of them"),
            (
                !policy.verify_outgoing,
                "receives secrets, and needs TLS: set ca_file and verify_outgoing in tls.internal_rpc",
            ),
            (!has_token, "needs auto_config.intro_token, auto_config.intro_token_file or CONSUL_INTRO_TOKEN"),
            (keys.intro.server_addresses.is_empty(), "needs auto_config.server_addresses"),
        ] {
            problems.extend(self.problem_at("auto_config.enabled", text).filter(|_| keys.has_auto_config && is_wrong));
        }
    }
}
