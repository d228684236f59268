//! The `tls` stanza: its values in each file, and the resulting settings once all files are read.
//!
//! Source: Consul 1.21.4, `buildTLSConfig` in `agent/config/builder.go` and `applyDeprecatedTLSConfig` in `deprecated.go`.
use std::path::PathBuf;

use proconsul_tls::{BadMinVersion, Fault, LoadError, MinVersion, Policy, Settings as TlsSettings};

use super::{
    error::{Place, PlacedProblem},
    newer::{self, EcdhCurves, POST_QUANTUM_CURVE},
    settings::{Note, Settings, text},
    tree::Value,
};

/// Value with its place in the configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Placed<T> {
    pub(super) value: T,
    pub(super) place: Place,
    /// Key as written in the file, which may be a deprecated name.
    pub(super) key: String,
}

/// Values for one listener, or the defaults for all.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Listener {
    pub(super) ca_file: Option<Placed<String>>,
    pub(super) ca_path: Option<Placed<String>>,
    pub(super) cert_file: Option<Placed<String>>,
    pub(super) key_file: Option<Placed<String>>,
    pub(super) tls_min_version: Option<Placed<MinVersion>>,
    pub(super) tls_cipher_suites: Option<Placed<Vec<String>>>,
    pub(super) tls_ecdh_curves: Option<Placed<Vec<&'static str>>>,
    pub(super) verify_incoming: Option<Placed<bool>>,
    pub(super) verify_outgoing: Option<Placed<bool>>,
    pub(super) verify_server_hostname: Option<Placed<bool>>,
    pub(super) use_auto_cert: Option<Placed<bool>>,
}

/// Values for all listeners, and their defaults.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Stanza {
    pub(super) defaults: Listener,
    pub(super) internal_rpc: Listener,
    pub(super) grpc: Listener,
    pub(super) https: Listener,
}

/// Values in the file that is being read: `file` from its `tls` stanza, `old` from deprecated keys at its top level.
#[derive(Debug, Default)]
pub(super) struct CurrentFile {
    pub(super) file: Stanza,
    pub(super) old: Stanza,
}

impl Listener {
    /// Takes each value from `self`, or else from `fallback`.
    fn or(self, fallback: Self) -> Self {
        Self {
            ca_file: self.ca_file.or(fallback.ca_file),
            ca_path: self.ca_path.or(fallback.ca_path),
            cert_file: self.cert_file.or(fallback.cert_file),
            key_file: self.key_file.or(fallback.key_file),
            tls_min_version: self.tls_min_version.or(fallback.tls_min_version),
            tls_cipher_suites: self.tls_cipher_suites.or(fallback.tls_cipher_suites),
            tls_ecdh_curves: self.tls_ecdh_curves.or(fallback.tls_ecdh_curves),
            verify_incoming: self.verify_incoming.or(fallback.verify_incoming),
            verify_outgoing: self.verify_outgoing.or(fallback.verify_outgoing),
            verify_server_hostname: self.verify_server_hostname.or(fallback.verify_server_hostname),
            use_auto_cert: self.use_auto_cert.or(fallback.use_auto_cert),
        }
    }

    /// Name and place of a key, if it was set.
    fn place(&self, key: &str) -> Option<(&str, &Place)> {
        fn of<T>(placed: Option<&Placed<T>>) -> Option<(&str, &Place)> {
            placed.map(|placed| (placed.key.as_str(), &placed.place))
        }
        match key {
            "ca_file" => of(self.ca_file.as_ref()),
            "ca_path" => of(self.ca_path.as_ref()),
            "cert_file" => of(self.cert_file.as_ref()),
            "key_file" => of(self.key_file.as_ref()),
            "tls_min_version" => of(self.tls_min_version.as_ref()),
            "tls_cipher_suites" => of(self.tls_cipher_suites.as_ref()),
            "verify_incoming" => of(self.verify_incoming.as_ref()),
            "verify_outgoing" => of(self.verify_outgoing.as_ref()),
            "verify_server_hostname" => of(self.verify_server_hostname.as_ref()),
            "use_auto_cert" => of(self.use_auto_cert.as_ref()),
            _ => None,
        }
    }
}

impl Stanza {
    /// Takes each value from `self`, or else from `fallback`.
    fn or(self, fallback: Self) -> Self {
        Self {
            defaults: self.defaults.or(fallback.defaults),
            internal_rpc: self.internal_rpc.or(fallback.internal_rpc),
            grpc: self.grpc.or(fallback.grpc),
            https: self.https.or(fallback.https),
        }
    }

    /// Merges a file that has been read. It overrides earlier files; within it, the stanza overrides the deprecated keys.
    pub(super) fn take(&mut self, read: &mut CurrentFile) {
        let CurrentFile { file, old } = std::mem::take(read);
        *self = file.or(old).or(std::mem::take(self));
    }

    /// Name and place of the key that gives a listener (`internal_rpc`, `grpc`, `https`) its value: in the listener's stanza or in the
    /// defaults.
    pub(super) fn place(&self, listener: &str, key: &str) -> Option<(&str, &Place)> {
        let own = match listener {
            "internal_rpc" => &self.internal_rpc,
            "grpc" => &self.grpc,
            "https" => &self.https,
            _ => &self.defaults,
        };
        own.place(key).or_else(|| self.defaults.place(key))
    }

    /// Builds the settings: each listener's policy, with the defaults merged in.
    ///
    /// Names and ALPN are set by the server.
    pub(super) fn build(&self, problems: &mut Vec<PlacedProblem>) -> TlsSettings {
        for listener in [&self.defaults, &self.internal_rpc, &self.grpc] {
            let least = listener.tls_min_version.as_ref().or(self.defaults.tls_min_version.as_ref());
            if let Some(suites) = &listener.tls_cipher_suites
                && least.is_some_and(|least| least.value == MinVersion::Tls13)
            {
                let text = "is set, but TLS 1.3 cipher suites are not configurable: remove it, or set tls_min_version to \
                            \"TLSv1_2\"";
                problems.push(PlacedProblem::new(&suites.place, &suites.key, text.to_owned()));
            }
        }
        let mut internal_rpc = self.policy(&self.internal_rpc);
        internal_rpc.verify_outgoing = yes(&self.internal_rpc.verify_outgoing, &self.defaults.verify_outgoing);
        internal_rpc.verify_server_hostname =
            yes(&self.internal_rpc.verify_server_hostname, &self.defaults.verify_server_hostname);
        // A name can only be checked in TLS, so this check turns TLS on (CVE-2018-19653).
        internal_rpc.verify_outgoing |= internal_rpc.verify_server_hostname;
        let mut grpc = self.policy(&self.grpc);
        grpc.use_auto_cert = yes(&self.grpc.use_auto_cert, &None);
        TlsSettings { internal_rpc, grpc, ..TlsSettings::default() }
    }

    /// Builds the policy of the HTTPS port.
    pub(super) fn https(&self) -> Policy {
        self.policy(&self.https)
    }

    /// Returns the key exchanges of each listener. One that requires TLS 1.3 always offers the post-quantum exchange.
    pub(super) fn ecdh_curves(&self) -> EcdhCurves {
        let [internal_rpc, grpc, https] = [&self.internal_rpc, &self.grpc, &self.https].map(|own| {
            let mut curves = value(&own.tls_ecdh_curves, &self.defaults.tls_ecdh_curves).unwrap_or_default();
            let requires_1_3 = value(&own.tls_min_version, &self.defaults.tls_min_version) == Some(MinVersion::Tls13);
            if requires_1_3 && !curves.is_empty() && !curves.contains(&POST_QUANTUM_CURVE) {
                curves.insert(0, POST_QUANTUM_CURVE);
            }
            curves
        });
        EcdhCurves { internal_rpc, grpc, https }
    }

    /// Builds the part of a policy that all listeners have.
    fn policy(&self, own: &Listener) -> Policy {
        let all = &self.defaults;
        let min_version = value(&own.tls_min_version, &all.tls_min_version).unwrap_or_default();
        let inherited = if min_version == MinVersion::Tls13 { &None } else { &all.tls_cipher_suites };
        Policy {
            ca_file: path(&own.ca_file, &all.ca_file),
            ca_path: path(&own.ca_path, &all.ca_path),
            cert_file: path(&own.cert_file, &all.cert_file),
            key_file: path(&own.key_file, &all.key_file),
            min_version,
            cipher_suites: value(&own.tls_cipher_suites, inherited).unwrap_or_default(),
            verify_incoming: yes(&own.verify_incoming, &all.verify_incoming),
            ..Policy::default()
        }
    }
}

fn value<T: Clone>(own: &Option<Placed<T>>, default: &Option<Placed<T>>) -> Option<T> {
    own.as_ref().or(default.as_ref()).map(|placed| placed.value.clone())
}

fn yes(own: &Option<Placed<bool>>, default: &Option<Placed<bool>>) -> bool {
    value(own, default).unwrap_or_default()
}

/// Chooses a path. An empty one means none, and overrides the default.
fn path(own: &Option<Placed<String>>, default: &Option<Placed<String>>) -> Option<PathBuf> {
    value(own, default).filter(|path| !path.is_empty()).map(PathBuf::from)
}

/// Key that a fault in loading certificates is about.
fn key_of(fault: &Fault, policy: &Policy) -> &'static str {
    let is_ca_path =
        |path: &PathBuf| policy.ca_file.is_none() && policy.ca_path.as_ref().is_some_and(|ca| path.starts_with(ca));
    match fault {
        Fault::KeyPair { cert, .. } if policy.cert_file.as_ref() == Some(cert) => "cert_file",
        Fault::KeyPair { .. } => "key_file",
        Fault::Unreadable { path, .. } | Fault::TooLong { path, .. } => match policy {
            _ if policy.cert_file.as_ref() == Some(path) => "cert_file",
            _ if policy.key_file.as_ref() == Some(path) => "key_file",
            _ if is_ca_path(path) => "ca_path",
            _ => "ca_file",
        },
        Fault::TooMany { .. } | Fault::NoCas { .. } => "ca_path",
        Fault::NoCertificate { .. } if policy.ca_file.is_none() => "ca_path",
        Fault::NoCertificate { .. } => "ca_file",
        Fault::IncomingWithoutCa | Fault::IncomingWithoutCertificate => "verify_incoming",
        // `verify_server_hostname` may have turned it on, see `problem`.
        Fault::OutgoingWithoutCa => "verify_outgoing",
        Fault::CipherSuites(_) => "tls_cipher_suites",
        _ => "cert_file",
    }
}

impl Stanza {
    /// Converts a fault in loading certificates to a problem at the key that names the file. Its text begins with `summary`.
    pub(super) fn problem(&self, error: &LoadError, settings: &TlsSettings, summary: &str) -> PlacedProblem {
        let listener = error.place.as_str();
        let policy = if listener == "grpc" { &settings.grpc } else { &settings.internal_rpc };
        self.problem_of(listener, &error.fault, policy, summary)
    }

    /// As [`problem`](Self::problem), for a listener by its name.
    pub(super) fn problem_of(&self, listener: &str, fault: &Fault, policy: &Policy, summary: &str) -> PlacedProblem {
        let key = key_of(fault, policy);
        let text = format!("{summary}: {fault}");
        if let Some((key, place)) = self.place(listener, key) {
            return PlacedProblem::new(place, key, text);
        }
        // This key was not set: another one implied it.
        let (other, text) = match key {
            "verify_outgoing" => ("verify_server_hostname", format!("{text} (this key turns verify_outgoing on)")),
            _ => ("key_file", text),
        };
        match self.place(listener, other) {
            Some((key, place)) => PlacedProblem::new(place, key, text),
            None => {
                let nowhere = Place { file: PathBuf::from("the configuration").into(), line: 0 };
                PlacedProblem::new(&nowhere, &format!("tls.{listener}.{key}"), text)
            }
        }
    }
}

/// Accessor of the field that a row of the table sets.
type Field<T> = fn(&mut CurrentFile) -> &mut Option<Placed<T>>;

fn store<T>(to: &mut Settings, field: Field<T>, value: T) {
    let placed = Placed { value, place: to.place.clone(), key: to.key.clone() };
    *field(&mut to.current_file) = Some(placed);
}

/// Setter of keys that name a file or directory.
pub(super) fn file(to: &mut Settings, value: &Value, field: Field<String>) -> Result<(), String> {
    let file = text(value);
    // PEM text instead of a file name is a common mistake. It is not shown, as it may be a private key.
    if proconsul_types::internal::key_text::is_file_content(file.as_ref()) {
        return Err("holds PEM text: it must be the name of a file that holds it".to_owned());
    }
    store(to, field, file.to_owned());
    Ok(())
}

/// Setter of boolean keys.
pub(super) fn switch(to: &mut Settings, value: &Value, field: Field<bool>) -> Result<(), String> {
    store(to, field, matches!(value, Value::Bool(true)));
    Ok(())
}

/// Setter of `tls_min_version`.
pub(super) fn min_version(to: &mut Settings, value: &Value, field: Field<MinVersion>) -> Result<(), String> {
    let version = text(value);
    // Names such as `tls12` are valid only for the deprecated key at the top level, as in Consul.
    let known = if version.starts_with("tls") {
        Err(BadMinVersion::Unknown(version.to_owned()))
    } else {
        supported_version(to, version)
    };
    let least = known.map_err(|error| format!("is {version:?}: {error}"))?;
    store(to, field, least);
    Ok(())
}

/// Parses a minimum version. Consul starts with one before TLS 1.2, so that is raised, with a warning.
fn supported_version(to: &mut Settings, version: &str) -> Result<MinVersion, BadMinVersion> {
    match MinVersion::parse(version) {
        Err(BadMinVersion::TooOld(_)) => {
            let text =
                format!("is NOT IN EFFECT: {version} is older than TLS 1.2, which proconsul requires of every peer");
            to.notes.push(Note { text, harmful: true });
            Ok(MinVersion::Tls12)
        }
        parsed => parsed,
    }
}

/// Setter of the deprecated `tls_min_version` at the top level, which has different names for versions.
pub(super) fn old_min_version(to: &mut Settings, value: &Value, field: Field<MinVersion>) -> Result<(), String> {
    let version = text(value);
    let least = supported_version(to, version).map_err(|error| format!("is {version:?}: {error}"))?;
    store(to, field, least);
    if version.starts_with("tls") {
        let now = least.as_str();
        to.note(format!("'tls_min_version' value '{version}' is deprecated, please specify '{now}' instead"));
    }
    Ok(())
}

/// Setter of `tls_cipher_suites`: names with commas between them.
pub(super) fn cipher_suites(to: &mut Settings, value: &Value, field: Field<Vec<String>>) -> Result<(), String> {
    let mut names: Vec<String> =
        text(value).split(',').map(|name| name.trim().to_owned()).filter(|name| !name.is_empty()).collect();
    // Consul starts with such a list. If nothing else is in it, it stays an error, as the default would allow suites that it does not name.
    let is_cbc = |name: &String| name.contains("_CBC_");
    if names.iter().any(is_cbc) && !names.iter().all(is_cbc) {
        names.retain(|name| !is_cbc(name));
        let text = "has CBC cipher suites, which are NOT IN EFFECT: peers must support one of the others".to_owned();
        to.notes.push(Note { text, harmful: true });
    }
    store(to, field, names);
    Ok(())
}

/// Setter of `tls_ecdh_curves`.
pub(super) fn ecdh_curves(to: &mut Settings, value: &Value, field: Field<Vec<&'static str>>) -> Result<(), String> {
    store(to, field, newer::curves(value)?);
    Ok(())
}

/// Setter of the deprecated `verify_incoming` at the top level, which does not apply to the gRPC port.
pub(super) fn old_verify_incoming(to: &mut Settings, value: &Value) -> Result<(), String> {
    switch(to, value, |current_file| &mut current_file.old.defaults.verify_incoming)?;
    switch(to, &Value::Bool(false), |current_file| &mut current_file.old.grpc.verify_incoming)
}
