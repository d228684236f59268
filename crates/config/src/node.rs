//! Settings of the node itself, such as `node_meta`, which belong to none of its components.
use std::{
    net::{IpAddr, Ipv4Addr},
    path::PathBuf,
    time::Duration,
};

use proconsul_server::RESTART_GRACE_MAX;
use proconsul_structs::Token;
use proconsul_types::internal::is_uuid;

use super::{
    duration,
    newer::{CertificateTelemetry, EcdhCurves, HttpTimeouts},
    settings::{Settings, entries, float, int, named, text},
    tree::Value,
};

/// Most pairs in `node_meta`; the next two are the longest name and value in bytes.
const PAIRS_MAX: usize = 64;
const NAME_BYTES_MAX: usize = 128;
const VALUE_BYTES_MAX: usize = 512;

/// Settings of a node that belong to none of its parts.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct NodeSettings {
    /// `client_addr`, expanded.
    pub client_addresses: Vec<IpAddr>,
    /// The `audit` block.
    pub audit: proconsul_telemetry::AuditSettings,
    /// `telemetry.traces_per_second`.
    pub traces_per_second: u32,
    /// `pid_file`.
    pub pid_file: Option<PathBuf>,
    /// `auto_reload_config`.
    pub auto_reload_config: bool,
    /// `disable_host_node_id`.
    pub disable_host_node_id: bool,
    /// `enable_agent_tls_for_checks`.
    pub enable_agent_tls_for_checks: bool,
    /// `server_name`, which is only shown.
    pub server_name: String,
    /// `domain` as it is written, with or without a final dot. The leaves of ingress gateways have it in this form, as in Consul.
    pub written_domain: String,
    /// `alt_domain` as it is written.
    pub written_alt_domain: String,
    /// `acl.tokens.config_file_service_registration`.
    pub registration_token: Token,
    /// The node's own files or flags set `acl.default_policy`.
    pub sets_default_policy: bool,
    /// `limits.rpc_rate`, in calls per second; `None`: no limit.
    pub rpc_rate: Option<f64>,
    /// `limits.rpc_max_burst`.
    pub rpc_max_burst: u32,
    /// `performance.enable_xds_load_balancing`.
    pub xds_load_balancing: bool,
    /// `xds.inline_certificates`.
    pub xds_inline_certificates: bool,
    /// `xds.update_max_per_second`; `None`: no limit.
    pub xds_update_rate: Option<f64>,
    /// `cache.entry_fetch_rate`, in refreshes of one entry per second; `None`: no limit.
    pub entry_fetch_rate: Option<f64>,
    /// `cache.entry_fetch_max_burst`.
    pub entry_fetch_max_burst: u32,
    /// `restart_grace`: time for which the leader holds back this node's critical `serfHealth` after a planned stop; zero: off.
    pub restart_grace: Duration,
    /// `check_state_max_age`: highest age at which a check's saved status is restored at a start; zero: none is restored.
    pub check_state_max_age: Duration,
    /// The timeouts of `http_config`.
    pub http_timeouts: HttpTimeouts,
    /// `tls.*.tls_ecdh_curves`.
    pub ecdh_curves: EcdhCurves,
    /// `telemetry.certificate`.
    pub certificate_telemetry: CertificateTelemetry,
    /// `token_dirs`: directories from which the Vault CA provider may read credentials; empty: the key is not set.
    pub token_dirs: Vec<PathBuf>,
    /// `disable_kv_key_validation`. Unlike in Consul 1.22 the default is true, as programs rely on the keys that Consul 1.21 accepts.
    pub disable_kv_key_validation: bool,
}

impl Default for NodeSettings {
    fn default() -> Self {
        Self {
            client_addresses: vec![Ipv4Addr::LOCALHOST.into()],
            audit: proconsul_telemetry::AuditSettings::default(),
            traces_per_second: proconsul_trace::TRACES_PER_SECOND_DEFAULT,
            pid_file: None,
            auto_reload_config: false,
            disable_host_node_id: true,
            enable_agent_tls_for_checks: false,
            server_name: String::new(),
            written_domain: "consul.".to_owned(),
            written_alt_domain: String::new(),
            registration_token: Token::default(),
            sets_default_policy: false,
            rpc_rate: None,
            rpc_max_burst: 1000,
            xds_load_balancing: true,
            xds_inline_certificates: false,
            xds_update_rate: None,
            entry_fetch_rate: None,
            entry_fetch_max_burst: 2,
            restart_grace: Duration::ZERO,
            check_state_max_age: Duration::from_secs(5 * 60),
            http_timeouts: HttpTimeouts::default(),
            ecdh_curves: EcdhCurves::default(),
            certificate_telemetry: CertificateTelemetry::default(),
            token_dirs: Vec::new(),
            disable_kv_key_validation: true,
        }
    }
}

pub(super) fn restart_grace(to: &mut Settings, value: &Value) -> Result<(), String> {
    let grace = named(text(value), duration::parse(text(value)))?;
    if grace > RESTART_GRACE_MAX {
        return Err(format!(
            "is {:?}: it can be at most 5m, as the node's services look healthy for this long",
            text(value)
        ));
    }
    to.node.restart_grace = grace;
    Ok(())
}

pub(super) fn check_state_max_age(to: &mut Settings, value: &Value) -> Result<(), String> {
    to.node.check_state_max_age = named(text(value), duration::parse(text(value)))?;
    Ok(())
}

pub(super) fn rpc_rate(to: &mut Settings, value: &Value) -> Result<(), String> {
    to.node.rpc_rate = Some(float(value)?).filter(|rate| *rate >= 0.0);
    Ok(())
}

pub(super) fn rpc_max_burst(to: &mut Settings, value: &Value) -> Result<(), String> {
    to.node.rpc_max_burst = u32::try_from(int(value)?.max(0)).unwrap_or(u32::MAX);
    Ok(())
}

pub(super) fn xds_update_rate(to: &mut Settings, value: &Value) -> Result<(), String> {
    to.node.xds_update_rate = Some(float(value)?).filter(|rate| *rate > 0.0);
    Ok(())
}

pub(super) fn entry_fetch_rate(to: &mut Settings, value: &Value) -> Result<(), String> {
    let rate = float(value)?;
    if rate <= 0.0 {
        return Err(format!("is {rate}, and must be positive: leave it out for no limit"));
    }
    to.node.entry_fetch_rate = Some(rate);
    Ok(())
}

pub(super) fn entry_fetch_max_burst(to: &mut Settings, value: &Value) -> Result<(), String> {
    let burst = int(value)?;
    let fitting = u32::try_from(burst).ok().filter(|burst| *burst > 0);
    to.node.entry_fetch_max_burst =
        fitting.ok_or_else(|| format!("is {burst}, and must be a positive 32-bit number"))?;
    Ok(())
}

pub(super) fn node_name(to: &mut Settings, value: &Value) -> Result<(), String> {
    let name = text(value).trim();
    if name.is_empty() {
        return Ok(()); // the same as no key
    }
    if name.len() > 63 || !name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-') {
        to.note(
            "is not valid in DNS, so DNS lookups will not find this node: use up to 63 letters, digits and dashes"
                .to_owned(),
        );
    }
    to.server.node_name = name.to_owned();
    Ok(())
}

pub(super) fn node_id(to: &mut Settings, value: &Value) -> Result<(), String> {
    let id = text(value).to_ascii_lowercase();
    if !id.is_empty() && !is_uuid(id.as_bytes()) {
        return Err(format!("is {id:?}, which is no UUID: write it like \"1f2e3d4c-5b6a-4978-8796-a5b4c3d2e1f0\""));
    }
    to.server.node_id = (!id.is_empty()).then_some(id);
    Ok(())
}

/// Setter of `node_meta`. The pairs of all files are joined.
pub(super) fn node_meta(to: &mut Settings, value: &Value) -> Result<(), String> {
    for entry in entries(value) {
        let (name, value) = (&entry.name, text(&entry.node.value));
        let fits = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_');
        if name.is_empty() || name.len() > NAME_BYTES_MAX || !name.bytes().all(fits) {
            return Err(format!(
                "has {name:?}: a name has letters, digits, - and _, at least one and at most {NAME_BYTES_MAX}"
            ));
        }
        if name.starts_with("consul-") {
            return Err(format!("has {name:?}: names that begin with consul- are Consul's own"));
        }
        if value.len() > VALUE_BYTES_MAX {
            return Err(format!("has {name:?}, whose value has {} bytes: it may have {VALUE_BYTES_MAX}", value.len()));
        }
        to.server.node_meta.insert(name.clone(), value.to_owned());
    }
    match to.server.node_meta.len() {
        ..=PAIRS_MAX => Ok(()),
        pairs => Err(format!("has {pairs} pairs: it may have {PAIRS_MAX}")),
    }
}
