//! Setters for the keys of the HTTP API, and the check of its certificates.
use proconsul_http::Network;
use proconsul_tls::{Fault, Settings as TlsSettings, Tls, watch};

use super::{
    ConfigError, Loaded, Mode,
    fields::texts,
    settings::{Settings, entries, text},
    tree::{Entry, Value},
};

/// Setter of `http_config.allow_write_http_from`. The networks of all files are joined.
pub(super) fn allow_write_from(to: &mut Settings, value: &Value) -> Result<(), String> {
    for written in texts(value) {
        let network = Network::parse(written.trim())
            .ok_or_else(|| format!("has {written:?}, an invalid cidr: write a network such as \"10.0.0.0/8\""))?;
        to.http.allow_write_from.push(network);
    }
    Ok(())
}

/// Setter of `http_config.response_headers`. A later file replaces single headers.
pub(super) fn response_headers(to: &mut Settings, value: &Value) -> Result<(), String> {
    for Entry { name, node } in entries(value) {
        let is_token = |byte: u8| byte.is_ascii_alphanumeric() || b"!#$%&'*+-.^_`|~".contains(&byte);
        if name.is_empty() || !name.bytes().all(is_token) {
            to.note(format!("has {name:?}, which is skipped: it is not a valid header name"));
            continue;
        }
        // Go's server sends a line end in a value as a space.
        let value = text(&node.value).replace(char::is_control, " ").trim().to_owned();
        to.http.response_headers.retain(|(earlier, _)| !earlier.eq_ignore_ascii_case(name));
        to.http.response_headers.push((name.clone(), value));
    }
    Ok(())
}

pub(super) fn socket_mode(to: &mut Settings, value: &Value) -> Result<(), String> {
    let mode = text(value);
    if !mode.is_empty() && !u32::from_str_radix(mode, 8).is_ok_and(|bits| bits <= 0o7777) {
        return Err(format!("is {mode:?}: write the permission bits in octal, such as \"0660\""));
    }
    mode.clone_into(&mut to.http.unix_sockets.mode);
    Ok(())
}

pub(super) fn ui_enabled(to: &mut Settings, value: &Value) -> Result<(), String> {
    to.ui_enabled = Some(value.is_on());
    Ok(())
}

/// Setter of `ui_config.content_path`. The stored path begins and ends with one slash.
pub(super) fn ui_content_path(to: &mut Settings, value: &Value) -> Result<(), String> {
    let written = if value.is_on() { text(value) } else { "ui" };
    if !written.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_/".contains(&byte)) {
        return Err(format!("is {written:?}: use only letters, digits, `-`, `_` and `/`"));
    }
    let segments: Vec<&str> = written.split('/').filter(|segment| !segment.is_empty()).collect();
    let is_version = |name: &str| name.strip_prefix('v').is_some_and(|number| number.parse::<u64>().is_ok());
    if matches!(segments[..], [only] if is_version(only)) {
        return Err(format!("is {written:?}, which is reserved for a version of the HTTP API: choose another path"));
    }
    to.http.ui_content_path = segments.iter().fold("/".to_owned(), |path, segment| path + segment + "/");
    Ok(())
}

/// Setter of `ui_config.dashboard_url_templates`. A later file replaces single templates.
pub(super) fn ui_dashboard_url_templates(to: &mut Settings, value: &Value) -> Result<(), String> {
    for Entry { name, node } in entries(value) {
        let url = text(&node.value);
        let scheme = url.split_once("://").map(|(scheme, _)| scheme.to_ascii_lowercase());
        if !matches!(scheme.as_deref(), Some("http" | "https")) {
            return Err(format!("has {url:?} for {name:?}: write a URL that begins with http:// or https://"));
        }
        to.http.ui_dashboard_url_templates.insert(name.clone(), url.to_owned());
    }
    Ok(())
}

impl Settings {
    /// Copies the values that the HTTP API shares with the server.
    pub(super) fn finish_http(&mut self) {
        let is_enrolled = self.is_enrolled();
        let http = &mut self.http;
        http.disable_kv_key_validation = self.node.disable_kv_key_validation;
        let timeouts = self.node.http_timeouts;
        (http.read_timeout, http.write_timeout) = (timeouts.read, timeouts.write);
        (http.read_header_timeout, http.idle_timeout) = (timeouts.read_header, timeouts.idle);
        http.tls_ecdh_curves = crate::newer::parsed(&self.node.ecdh_curves.https);
        http.always_pretty = self.cluster.mode == Mode::Dev;
        http.ui_enabled = self.ui_enabled.unwrap_or(self.cluster.mode == Mode::Dev);
        let domains = [&self.server.domain, &self.server.alt_domain];
        http.dns_domains = domains.into_iter().filter(|domain| !domain.is_empty()).cloned().collect();
        http.tls = self.tls.https();
        http.tls.use_auto_cert = is_enrolled;
        http.tls_watch_interval = Some(watch::EVERY);
    }
}

impl Loaded {
    /// Reads the certificates of the HTTPS port, if it is on.
    ///
    /// `validate` only warns of a file that it cannot open, and of a switch that needs a file which no key names.
    pub(super) fn check_https(&mut self, mode: Mode) -> Result<(), ConfigError> {
        if !self.parts.http.endpoints.iter().any(|endpoint| endpoint.is_tls) {
            return Ok(());
        }
        let mut alone = TlsSettings { grpc: self.parts.http.tls.clone(), ..TlsSettings::default() };
        if mode == Mode::Validate
            && let Some(problem) = self.without_files_elsewhere("https", &mut alone.grpc)
        {
            return Err(ConfigError::Together { problems: vec![problem] });
        }
        alone.internal_rpc.use_auto_cert = alone.grpc.use_auto_cert;
        let Err(error) = Tls::load(self.named(alone)) else { return Ok(()) };
        let problem = self.tls.problem_of("https", &error.fault, &self.parts.http.tls, "cannot be used for HTTPS");
        let may_be_elsewhere = matches!(error.fault, Fault::IncomingWithoutCa | Fault::IncomingWithoutCertificate);
        match mode {
            Mode::Validate if may_be_elsewhere => self.warnings.push(problem.into()),
            _ => return Err(ConfigError::Together { problems: vec![problem] }),
        }
        Ok(())
    }
}
