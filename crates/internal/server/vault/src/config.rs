//! The provider's configuration, with Consul's keys, conversions and error texts.
use std::{fmt, path::PathBuf};

use serde_json::Value;

use crate::{Error, files, login::AuthMethod, transport::Address};

/// Where Vault is, how to authenticate, and which mounts to use. `Debug` shows only the mounts.
#[derive(Clone, PartialEq, Eq)]
pub struct Config {
    pub(crate) address: String,
    pub(crate) credentials: Credentials,
    /// Namespace of logins and tokens; empty: none.
    pub(crate) namespace: String,
    /// Its path is empty in a secondary datacenter, which needs no root.
    pub(crate) root: Mount,
    pub(crate) intermediate: Mount,
    pub(crate) tls: TlsConfig,
}

#[derive(Clone, PartialEq, Eq)]
pub(crate) enum Credentials {
    Token(String),
    Login(AuthMethod),
}

/// Mount of a PKI secrets engine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Mount {
    pub(crate) namespace: String,
    /// Without a slash at either end.
    pub(crate) path: String,
}

/// TLS settings. An empty text is not set.
#[derive(Clone, Default, PartialEq, Eq)]
pub(crate) struct TlsConfig {
    pub(crate) ca_file: String,
    pub(crate) ca_path: String,
    pub(crate) cert_file: String,
    pub(crate) key_file: String,
    pub(crate) server_name: String,
    pub(crate) skip_verify: bool,
}

impl Config {
    /// Reads the `Config` of a CA configuration. Keys match in any letter case, and unknown keys are ignored.
    ///
    /// # Errors
    /// Consul would reject the configuration before it starts. The error never repeats a value.
    pub fn read(config: &Value) -> Result<Self, Error> {
        let namespace = text(config, &["Namespace"])?;
        let mount = |path_key, namespace_key| {
            let own = text(config, &[namespace_key])?;
            let path = text(config, &[path_key])?.trim_matches('/').to_owned();
            Ok(Mount { namespace: if own.is_empty() { namespace.clone() } else { own }, path })
        };
        let root = mount("RootPKIPath", "RootPKINamespace")?;
        let intermediate = mount("IntermediatePKIPath", "IntermediatePKINamespace")?;
        let tls = TlsConfig {
            ca_file: text(config, &["CAFile"])?,
            ca_path: text(config, &["CAPath"])?,
            cert_file: text(config, &["CertFile"])?,
            key_file: text(config, &["KeyFile"])?,
            server_name: text(config, &["TLSServerName"])?,
            skip_verify: flag(config, "TLSSkipVerify")?,
        };
        let token = text(config, &["Token"])?;
        let credentials = match (token.is_empty(), field(config, &["AuthMethod", "auth_method"])) {
            (false, None) => Credentials::Token(token),
            (true, Some(method)) => Credentials::Login(AuthMethod::read(method)?),
            (true, None) => return Err(invalid("must provide a Vault token or configure a Vault auth method")),
            (false, Some(_)) => {
                return Err(invalid("only one of Vault token or Vault auth method can be provided, but not both"));
            }
        };
        if intermediate.path.is_empty() {
            return Err(invalid("must provide a valid path for the intermediate PKI backend"));
        }
        Ok(Self { address: text(config, &["Address"])?, credentials, namespace, root, intermediate, tls })
    }

    /// Checks what the primary datacenter needs in addition.
    ///
    /// # Errors
    /// There is no `RootPKIPath`.
    pub fn check_root_path(&self) -> Result<(), Error> {
        if self.root.path.is_empty() { Err(invalid("must provide a valid path to a root PKI backend")) } else { Ok(()) }
    }

    /// Checks that this crate can connect and log in as configured. It reads no file.
    ///
    /// # Errors
    /// The address is no URL, or the auth method is not supported or lacks a parameter.
    pub fn check_supported(&self) -> Result<(), Error> {
        if let Credentials::Login(method) = &self.credentials {
            method.plan()?;
        }
        Address::parse(&self.address).map(drop)
    }

    /// Checks that the credential files of the auth method are in the default directories or in `token_dirs`. They need not exist.
    ///
    /// # Errors
    /// A login would refuse to read one of the files.
    pub fn check_credential_files(&self, token_dirs: &[PathBuf]) -> Result<(), Error> {
        let Credentials::Login(method) = &self.credentials else { return Ok(()) };
        method.plan()?.files.iter().try_for_each(|file| files::check_location(file, token_dirs))
    }

    /// True if both configurations have the same `RootPKIPath`.
    pub fn has_root_path_of(&self, other: &Self) -> bool {
        self.root.path == other.root.path
    }

    /// True if the path of this configuration's intermediate mount is one of the mount paths of `other`.
    pub fn is_intermediate_used_by(&self, other: &Self) -> bool {
        [&other.intermediate.path, &other.root.path].contains(&&self.intermediate.path)
    }
}

impl fmt::Debug for Config {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Config")
            .field("root", &self.root)
            .field("intermediate", &self.intermediate)
            .finish_non_exhaustive()
    }
}

pub(crate) fn invalid(text: impl Into<String>) -> Error {
    Error::Config(proconsul_types::internal::key_text::hide_keys(&text.into()).into_owned())
}

/// Finds the value of the first of `names` that is set. The exact spelling wins over another letter case.
pub(crate) fn field<'a>(object: &'a Value, names: &[&str]) -> Option<&'a Value> {
    let object = object.as_object()?;
    let similar = |name: &str| object.iter().find(|(key, _)| key.eq_ignore_ascii_case(name)).map(|(_, value)| value);
    names.iter().find_map(|name| object.get(*name).or_else(|| similar(name)).filter(|value| !value.is_null()))
}

/// Reads a text. As in Consul, a number or a boolean is converted.
pub(crate) fn text(object: &Value, names: &[&str]) -> Result<String, Error> {
    match field(object, names) {
        None => Ok(String::new()),
        Some(Value::String(text)) => Ok(text.clone()),
        Some(Value::Number(number)) => Ok(number.to_string()),
        Some(Value::Bool(yes)) => Ok(u8::from(*yes).to_string()),
        Some(_) => Err(wrong_type(names.first().unwrap_or(&""), "a string")),
    }
}

fn flag(object: &Value, name: &str) -> Result<bool, Error> {
    let read = match field(object, &[name]) {
        None => Some(false),
        Some(Value::Bool(yes)) => Some(*yes),
        Some(Value::Number(number)) => Some(number.as_f64() != Some(0.0)),
        Some(Value::String(word)) => go_bool(word),
        Some(_) => None,
    };
    read.ok_or_else(|| wrong_type(name, "a boolean"))
}

/// Reads a boolean in one of Go's spellings. The empty text is false.
pub(crate) fn go_bool(word: &str) -> Option<bool> {
    match word {
        "1" | "t" | "T" | "true" | "True" | "TRUE" => Some(true),
        "" | "0" | "f" | "F" | "false" | "False" | "FALSE" => Some(false),
        _ => None,
    }
}

pub(crate) fn wrong_type(name: &str, expected: &str) -> Error {
    invalid(format!("error decoding config: '{name}' must be {expected}"))
}
