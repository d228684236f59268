//! Parses and validates a watch.
use std::{fmt, time::Duration};

use proconsul_structs::GoDuration;
use serde_json::Value;

/// Time limit of an HTTP handler that sets none.
const HTTP_TIMEOUT_DEFAULT: Duration = Duration::from_secs(10);

/// Keys of a watch, as they are in a configuration file.
pub type WatchParams = serde_json::Map<String, Value>;

/// Reason why a watch is invalid, in Consul's words. It names keys, and never a value that may be secret.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct WatchError(String);

fn invalid<T>(text: impl Into<String>) -> Result<T, WatchError> {
    Err(WatchError(text.into()))
}

/// An entry of `watches`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Watch {
    /// Data to follow.
    pub query: WatchQuery,
    /// Receiver of each change.
    pub handler: Handler,
}

/// Data that a watch follows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum WatchType {
    /// One key.
    Key,
    /// The keys under a prefix.
    KeyPrefix,
    /// The names and tags of all services.
    Services,
    /// All nodes.
    Nodes,
    /// The instances of a service, with their health.
    Service,
    /// The checks of a service, or the checks in a state.
    Checks,
    /// User events.
    Event,
    /// The roots of the mesh CA.
    ConnectRoots,
    /// The leaf certificate of a service.
    ConnectLeaf,
    /// A service of the agent.
    AgentService,
}

impl WatchType {
    const NAMES: [(&str, Self); 10] = [
        ("key", Self::Key),
        ("keyprefix", Self::KeyPrefix),
        ("services", Self::Services),
        ("nodes", Self::Nodes),
        ("service", Self::Service),
        ("checks", Self::Checks),
        ("event", Self::Event),
        ("connect_roots", Self::ConnectRoots),
        ("connect_leaf", Self::ConnectLeaf),
        ("agent_service", Self::AgentService),
    ];

    /// Returns the value of `type` that selects it.
    pub fn as_str(self) -> &'static str {
        Self::NAMES.iter().find(|(_, kind)| *kind == self).map_or("", |(name, _)| name)
    }
}

/// The request that a watch repeats.
#[derive(Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct WatchQuery {
    /// Value of `type`.
    pub kind: WatchType,
    /// Path of the request, not percent-encoded.
    pub path: String,
    /// Query parameters, not percent-encoded, without `index` and `hash`.
    pub parameters: Vec<(&'static str, String)>,
    /// ACL token. If it is empty, the agent's default token applies.
    pub token: String,
}

impl fmt::Debug for WatchQuery {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("WatchQuery").field("path", &self.path).finish_non_exhaustive()
    }
}

/// Receiver of a watch's changes.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Handler {
    /// `args`: a program and its arguments.
    Command(Vec<String>),
    /// `handler`, which is deprecated: a line for the shell.
    Shell(String),
    /// `http_handler_config`.
    Http(HttpHandler),
}

/// An HTTP endpoint that receives a watch's changes.
#[derive(Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct HttpHandler {
    /// `path`: the URL.
    pub url: String,
    /// Method of the request; `POST` by default.
    pub method: String,
    /// Time limit of one request.
    pub timeout: Duration,
    /// Additional header fields, as names and values.
    pub headers: Vec<(String, String)>,
    /// Accepts any certificate.
    pub tls_skip_verify: bool,
}

/// The URL and the headers may hold secrets.
impl fmt::Debug for HttpHandler {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("HttpHandler").field("method", &self.method).finish_non_exhaustive()
    }
}

impl Watch {
    /// Parses an entry of `watches`. A block of HCL may be an object or a list of objects.
    ///
    /// # Errors
    /// A key is unknown, missing or of the wrong type; there is not exactly one handler; or the type begins with `connect_`, which
    /// would hand private keys to a handler.
    pub fn parse(mut params: WatchParams) -> Result<Self, WatchError> {
        let is_http = match params.remove("handler_type") {
            None => false,
            Some(Value::String(name)) if name == "http" || name == "script" => name == "http",
            Some(Value::String(name)) => return invalid(format!("Handler type '{name}' not recognized")),
            Some(other) => return invalid(format!("Handler type '{other}' not recognized")),
        };
        if let Some(name) = params.get("type").and_then(Value::as_str).filter(|name| name.starts_with("connect_")) {
            return invalid(format!("Watch type {name} is not allowed in agent config"));
        }
        let (shell, args) = (params.remove("handler"), params.remove("args"));
        let in_context = |error: WatchError| WatchError(format!("Failed to parse watch: {error}"));
        let http = is_http.then(|| HttpHandler::take(&mut params)).transpose().map_err(in_context)?;
        let query = WatchQuery::parse(params).map_err(in_context)?;
        let shell = match shell {
            None => None,
            Some(Value::String(line)) => Some(line),
            Some(_) => return invalid("Watch handler must be a string"),
        };
        let args = match args.map(strings) {
            None => None,
            Some(Ok(args)) if !args.is_empty() => Some(args),
            Some(_) => return invalid("Watch args must be a list of strings"),
        };
        let handler = match (shell, args, http) {
            (Some(line), None, None) => Handler::Shell(line),
            (None, Some(args), None) => Handler::Command(args),
            (None, None, Some(http)) => Handler::Http(http),
            (None, None, None) => return invalid("Must define a watch handler"),
            _ => return invalid("Only one watch handler allowed"),
        };
        Ok(Self { query, handler })
    }
}

impl WatchQuery {
    /// Parses `type`, `datacenter`, `token` and the keys of that type.
    ///
    /// # Errors
    /// A key is unknown, missing or of the wrong type.
    pub fn parse(mut params: WatchParams) -> Result<Self, WatchError> {
        let datacenter = take_string(&mut params, "datacenter")?;
        let token = take_string(&mut params, "token")?;
        let name = take_required(&mut params, "type", "Watch type must be specified")?;
        let Some(&(_, kind)) = WatchType::NAMES.iter().find(|(known, _)| *known == name) else {
            return invalid(format!("Unsupported watch type: {name}"));
        };
        let mut query = Self { kind, path: String::new(), parameters: Vec::new(), token };
        query.add_if_set("dc", datacenter);
        query.path = query.take_keys_of_type(&mut params)?;
        if !params.is_empty() {
            let unknown: Vec<&str> = params.keys().map(String::as_str).collect();
            return invalid(format!("Invalid parameters: [{}]", unknown.join(" ")));
        }
        Ok(query)
    }

    /// Moves the keys that the type knows into the query parameters, and returns the path.
    fn take_keys_of_type(&mut self, params: &mut WatchParams) -> Result<String, WatchError> {
        use WatchType::*;
        if matches!(self.kind, Key | KeyPrefix | Services | Nodes | Service | Checks) && take_bool(params, "stale")? {
            self.parameters.push(("stale", String::new()));
        }
        if matches!(self.kind, Services | Nodes | Service | Checks) {
            self.add_if_set("filter", take_string(params, "filter")?);
        }
        let key_path = |key: String| format!("/v1/kv/{}", key.strip_prefix('/').unwrap_or(&key));
        Ok(match self.kind {
            Key => key_path(take_required(params, "key", "Must specify a single key to watch")?),
            KeyPrefix => {
                self.parameters.push(("recurse", String::new()));
                key_path(take_required(params, "prefix", "Must specify a single prefix to watch")?)
            }
            Services => "/v1/catalog/services".into(),
            Nodes => "/v1/catalog/nodes".into(),
            Service => {
                let service = take_required(params, "service", "Must specify a single service to watch")?;
                let tags = params.remove("tag").map(strings).transpose().map_err(|position| match position {
                    Some(position) => WatchError(format!("Index {position} of tag expected to be string")),
                    None => WatchError("Expecting tag to be a string or []string".into()),
                })?;
                self.parameters.extend(tags.into_iter().flatten().map(|tag| ("tag", tag)));
                if take_bool(params, "passingonly")? {
                    self.parameters.push(("passing", "1".into()));
                }
                format!("/v1/health/service/{service}")
            }
            Checks => match (take_string(params, "service")?.as_str(), take_string(params, "state")?.as_str()) {
                ("", "") => "/v1/health/state/any".into(),
                ("", state) => format!("/v1/health/state/{state}"),
                (service, "") => format!("/v1/health/checks/{service}"),
                _ => return invalid("Cannot specify service and state"),
            },
            Event => {
                self.add_if_set("name", take_string(params, "name")?);
                "/v1/event/list".into()
            }
            ConnectRoots => "/v1/agent/connect/ca/roots".into(),
            ConnectLeaf => format!("/v1/agent/connect/ca/leaf/{}", take_string(params, "service")?),
            AgentService => format!("/v1/agent/service/{}", take_string(params, "service_id")?),
        })
    }

    fn add_if_set(&mut self, name: &'static str, value: String) {
        if !value.is_empty() {
            self.parameters.push((name, value));
        }
    }
}

impl HttpHandler {
    fn take(params: &mut WatchParams) -> Result<Self, WatchError> {
        let Some(config) = params.remove("http_handler_config") else {
            return invalid("Handler type 'http' requires 'http_handler_config' to be set");
        };
        Self::parse(config).map_err(|error| WatchError(format!("Failed to parse 'http_handler_config': {error}")))
    }

    /// As in Consul, the keys are matched in any case, and unknown keys are ignored.
    fn parse(config: Value) -> Result<Self, WatchError> {
        let config = block(config, "http_handler_config")?;
        let mut config: WatchParams = config.into_iter().map(|(key, value)| (key.to_lowercase(), value)).collect();
        let url = take_required(&mut config, "path", "Requires 'path' to be set")?;
        let method = Some(take_string(&mut config, "method")?).filter(|method| !method.is_empty());
        let timeout = match take_string(&mut config, "timeout")?.as_str() {
            "" => HTTP_TIMEOUT_DEFAULT,
            text => match text.parse::<GoDuration>() {
                Ok(timeout) => timeout.positive().unwrap_or_default(),
                Err(error) => return invalid(format!("Failed to parse timeout: {error}")),
            },
        };
        let mut headers = Vec::new();
        for (name, values) in
            config.remove("header").map(|value| block(value, "header")).transpose()?.unwrap_or_default()
        {
            let Ok(values) = strings(values) else {
                return invalid(format!("Expecting header {name} to be a list of strings"));
            };
            headers.extend(values.into_iter().map(|value| (name.clone(), value)));
        }
        let tls_skip_verify = take_bool(&mut config, "tls_skip_verify")?;
        Ok(Self { url, method: method.unwrap_or_else(|| "POST".into()), timeout, headers, tls_skip_verify })
    }
}

/// Reads an object, or merges the list of objects that HCL makes of a block.
fn block(value: Value, name: &str) -> Result<WatchParams, WatchError> {
    let parts = if let Value::Array(parts) = value { parts } else { vec![value] };
    let mut merged = WatchParams::new();
    for part in parts {
        let Value::Object(part) = part else { return invalid(format!("Expecting {name} to be a map")) };
        merged.extend(part);
    }
    Ok(merged)
}

/// Reads a string or a list of strings. The error is the position of an item that is no string, or `None` for another type.
fn strings(value: Value) -> Result<Vec<String>, Option<usize>> {
    match value {
        Value::String(text) => Ok(vec![text]),
        Value::Array(items) => {
            let texts = items.iter().enumerate().map(|(position, item)| item.as_str().ok_or(Some(position)));
            texts.map(|text| text.map(str::to_owned)).collect()
        }
        _ => Err(None),
    }
}

fn take_string(params: &mut WatchParams, name: &str) -> Result<String, WatchError> {
    match params.remove(name) {
        None => Ok(String::new()),
        Some(Value::String(text)) => Ok(text),
        Some(_) => invalid(format!("Expecting {name} to be a string")),
    }
}

fn take_required(params: &mut WatchParams, name: &str, if_missing: &str) -> Result<String, WatchError> {
    let text = take_string(params, name)?;
    if text.is_empty() { invalid(if_missing) } else { Ok(text) }
}

fn take_bool(params: &mut WatchParams, name: &str) -> Result<bool, WatchError> {
    match params.remove(name) {
        None => Ok(false),
        Some(Value::Bool(value)) => Ok(value),
        Some(_) => invalid(format!("Expecting {name} to be a boolean")),
    }
}
