//! Settings and setters for the keys of Consul 1.22 and later.
use std::time::Duration;

use super::{
    duration,
    fields::texts,
    settings::{Settings, named, text},
    tree::Value,
};

/// The hybrid key exchange that resists quantum computers. It needs TLS 1.3.
pub(super) const POST_QUANTUM_CURVE: &str = "X25519MLKEM768";

/// Key exchanges, each with the other names that it has in Go and in the standards.
const CURVES: [(&str, &[&str]); 5] = [
    (POST_QUANTUM_CURVE, &[]),
    ("X25519", &[]),
    ("P-256", &["P256", "CurveP256", "secp256r1"]),
    ("P-384", &["P384", "CurveP384", "secp384r1"]),
    ("P-521", &["P521", "CurveP521", "secp521r1"]),
];

/// The timeouts of `http_config`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct HttpTimeouts {
    /// `read_timeout`; zero: no limit.
    pub read: Duration,
    /// `write_timeout`; zero: no limit.
    pub write: Duration,
    /// `read_header_timeout`.
    pub read_header: Duration,
    /// `idle_timeout`.
    pub idle: Duration,
}

impl Default for HttpTimeouts {
    fn default() -> Self {
        let [read, write, read_header, idle] = [15 * 60, 15 * 60, 10, 120].map(Duration::from_secs);
        Self { read, write, read_header, idle }
    }
}

/// `tls_ecdh_curves` of each listener, in the order of preference: `X25519MLKEM768`, `X25519`, `P-256`, `P-384` or `P-521`. An empty list
/// stands for the default.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct EcdhCurves {
    /// The server port, and connections to other servers.
    pub internal_rpc: Vec<&'static str>,
    /// The gRPC TLS port.
    pub grpc: Vec<&'static str>,
    /// The HTTPS port.
    pub https: Vec<&'static str>,
}

/// The block `telemetry.certificate`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct CertificateTelemetry {
    /// `enabled`: the expiry of certificates is reported.
    pub enabled: bool,
    /// `critical_threshold_days`: a certificate that expires sooner is logged as an error.
    pub critical_threshold_days: u32,
    /// `warning_threshold_days`: a certificate that expires sooner is logged as a warning.
    pub warning_threshold_days: u32,
}

impl Default for CertificateTelemetry {
    fn default() -> Self {
        Self { enabled: true, critical_threshold_days: 7, warning_threshold_days: 30 }
    }
}

type Timeout = fn(&mut HttpTimeouts) -> &mut Duration;

/// Setter of a timeout that cannot be turned off.
pub(super) fn timeout(to: &mut Settings, value: &Value, seconds_min: u64, field: Timeout) -> Result<(), String> {
    let time = named(text(value), duration::parse(text(value)))?;
    if time < Duration::from_secs(seconds_min) {
        return Err(format!("is {:?}: it must be at least {seconds_min}s", text(value)));
    }
    *field(&mut to.node.http_timeouts) = time;
    Ok(())
}

/// Setter of a timeout that 0 turns off.
pub(super) fn optional_timeout(to: &mut Settings, value: &Value, field: Timeout) -> Result<(), String> {
    let is_off = duration::parse(text(value)) == Ok(Duration::ZERO);
    timeout(to, value, u64::from(!is_off), field).map_err(|fault| format!("{fault}; \"0s\" turns it off"))
}

/// Reads `tls_ecdh_curves`: names with commas between them, or a list of names.
pub(super) fn curves(value: &Value) -> Result<Vec<&'static str>, String> {
    let written: Vec<&str> = match value {
        Value::Text(names) => names.split(',').map(str::trim).filter(|name| !name.is_empty()).collect(),
        Value::List(_) => texts(value).collect(),
        other => return Err(format!("is {}: it must be a text such as \"X25519,P-256\", or a list", other.what())),
    };
    let mut curves = Vec::new();
    for name in written {
        let is = |known: &&str| known.eq_ignore_ascii_case(name);
        let Some((curve, _)) = CURVES.into_iter().find(|(curve, aliases)| is(curve) || aliases.iter().any(is)) else {
            return Err(format!("has {name:?}: use some of {}", CURVES.map(|(curve, _)| curve).join(", ")));
        };
        if !curves.contains(&curve) {
            curves.push(curve);
        }
    }
    Ok(curves)
}

/// Setter of `token_dirs`: directories with commas between them.
pub(super) fn token_dirs(to: &mut Settings, value: &Value) -> Result<(), String> {
    to.node.token_dirs =
        text(value).split(',').map(str::trim).filter(|path| !path.is_empty()).map(Into::into).collect();
    Ok(())
}
