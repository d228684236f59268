//! Auth methods: the path and the body of a login.
use std::path::PathBuf;

use serde_json::{Map, Value};

use crate::{
    Error,
    config::{field, invalid, text, wrong_type},
    files::{self, APPROLE_DIRS, CredentialFile, JWT_DIRS, KUBERNETES_DIRS},
};

const KUBERNETES_TOKEN: &str = "/var/run/secrets/kubernetes.io/serviceaccount/token";

/// Parameters of a login that are no secrets, so that errors may show them.
const PUBLIC_PARAMS: [&str; 3] = ["name", "role", "username"];

/// `AuthMethod` of the configuration.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct AuthMethod {
    kind: String,
    mount_path: String,
    params: Map<String, Value>,
}

/// Request of a login.
pub(crate) struct Login {
    pub(crate) path: String,
    pub(crate) body: Map<String, Value>,
    /// Fields of the body that are read from files, anew for each login.
    pub(crate) files: Vec<CredentialFile>,
}

impl AuthMethod {
    pub(crate) fn read(method: &Value) -> Result<Self, Error> {
        if !method.is_object() {
            return Err(wrong_type("AuthMethod", "a map"));
        }
        let params = match field(method, &["Params"]) {
            None => Map::new(),
            Some(Value::Object(params)) => params.clone(),
            // HCL makes a list of every block.
            Some(Value::Array(parts)) if parts.iter().all(Value::is_object) => {
                parts.iter().filter_map(Value::as_object).flat_map(Map::clone).collect()
            }
            Some(_) => return Err(wrong_type("AuthMethod.Params", "a map")),
        };
        Ok(Self { kind: text(method, &["Type"])?, mount_path: text(method, &["MountPath", "mount_path"])?, params })
    }

    /// Makes the request, without the content of its files. Credentials that stand in the parameters win over files.
    pub(crate) fn plan(&self) -> Result<Login, Error> {
        let mount = if self.mount_path.is_empty() { &self.kind } else { &self.mount_path };
        let path = format!("auth/{mount}/login");
        let with_params = |path| Ok(Login { path, body: self.params.clone(), files: Vec::new() });
        let file = |field, path: &str, default_dirs| CredentialFile { field, path: path.into(), default_dirs };
        match self.kind.as_str() {
            "cert" => with_params(path),
            "ldap" | "okta" | "radius" | "userpass" => match self.param("username") {
                Some(username) => with_params(format!("{path}/{username}")),
                None => Err(invalid("failed to get 'username' from auth method params")),
            },
            "approle" if self.has("role_id") || self.has("secret_id") => with_params(path),
            "approle" => {
                let mut files = vec![file("role_id", self.required("role_id_file_path")?, APPROLE_DIRS)];
                files.extend(self.param("secret_id_file_path").map(|path| file("secret_id", path, APPROLE_DIRS)));
                Ok(Login { path, body: Map::new(), files })
            }
            kind @ ("jwt" | "kubernetes") => {
                let body = Map::from_iter([("role".to_owned(), self.required("role")?.into())]);
                let jwt = match kind {
                    _ if self.has("jwt") => return with_params(path),
                    "jwt" => file("jwt", self.required("path")?, JWT_DIRS),
                    _ => file("jwt", self.param("token_path").unwrap_or(KUBERNETES_TOKEN), KUBERNETES_DIRS),
                };
                Ok(Login { path, body, files: vec![jwt] })
            }
            "token" => Err(invalid("'token' is not an auth method: set 'Token' in the CA configuration")),
            kind => Err(invalid(format!(
                "auth method {kind:?} is not supported: use a token, or one of approle, cert, jwt, kubernetes, ldap, \
                 okta, radius and userpass"
            ))),
        }
    }

    fn has(&self, name: &str) -> bool {
        self.params.get(name).is_some_and(|value| *value != "")
    }

    fn param(&self, name: &str) -> Option<&str> {
        self.params.get(name)?.as_str().filter(|text| !text.trim().is_empty())
    }

    fn required(&self, name: &str) -> Result<&str, Error> {
        self.param(name).ok_or_else(|| invalid(format!("missing '{name}' value")))
    }
}

impl Login {
    /// Adds the content of the files to the body; an empty file adds nothing. It blocks.
    pub(crate) fn read_files(mut self, token_dirs: &[PathBuf]) -> Result<Self, Error> {
        for file in &self.files {
            let content = files::read_credential(file, token_dirs)?;
            if !content.is_empty() {
                self.body.insert(file.field.to_owned(), content.into());
            }
        }
        Ok(self)
    }

    /// Lists the values that no error may repeat.
    pub(crate) fn secrets(&self) -> Vec<&str> {
        let secret = self.body.iter().filter(|(name, _)| !PUBLIC_PARAMS.contains(&name.as_str()));
        secret.filter_map(|(_, value)| value.as_str()).collect()
    }
}
