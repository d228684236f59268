//! Reads the Consul agent's address, ACL token and TLS settings from the `CONSUL_*` environment variables, and opens connections to the
//! agent with them.
use std::{
    collections::BTreeMap,
    fs, io,
    path::{Path, PathBuf},
    sync::{Arc, Weak},
};

use base64::{Engine, engine::general_purpose::STANDARD};
use hyper::{HeaderMap, header::HeaderValue};
use parking_lot::Mutex;
use proconsul_bexpr::go_bool;
use proconsul_http_client::{
    Stream,
    agent::{ADDRESS_DEFAULT, Endpoint, SettingNames, TlsSettings},
};
use proconsul_tls::{Dial, internal::io_in_words};
use tokio::{net::TcpStream, task::spawn_blocking};
use tokio_rustls::TlsConnector;

use crate::{DEFAULT_TENANT, Error};

const TOKEN_HEADER: &str = "x-consul-token";

/// The name of the agent's configuration setting that limits the number of connections from one host.
pub(crate) const CONNECTION_LIMIT: &str = "limits.http_max_conns_per_client";

/// All agent settings that are in use in this process. Equal settings share one allocation, so that their users can also share connections
/// and watches.
static IN_USE: Mutex<Vec<Weak<Settings>>> = Mutex::new(Vec::new());

pub(super) struct Settings {
    /// The `CONSUL_*` environment variables that were set, with their values.
    variables: BTreeMap<&'static str, String>,
    /// The agent's address as the user wrote it, for messages.
    pub(super) address: String,
    pub(super) endpoint: Endpoint,
    /// The HTTP headers that are sent with every request, including the most recently read ACL token.
    headers: Mutex<HeaderMap>,
    token_file: Option<PathBuf>,
    tls_files: Arc<TlsSettings>,
    /// The TLS configuration from the last successful read of the certificate files, or `None` if the agent is reached without TLS.
    tls: Option<Mutex<Dial>>,
}

impl Settings {
    pub(super) fn read(variable: impl Fn(&str) -> Option<String>) -> Result<Arc<Self>, Error> {
        let settings = Self::of(variable)?;
        let mut in_use = IN_USE.lock();
        in_use.retain(|other| other.strong_count() > 0);
        let equal = in_use.iter().filter_map(Weak::upgrade).find(|other| other.variables == settings.variables);
        Ok(equal.unwrap_or_else(|| {
            let settings = Arc::new(settings);
            in_use.push(Arc::downgrade(&settings));
            settings
        }))
    }

    fn of(source: impl Fn(&str) -> Option<String>) -> Result<Self, Error> {
        let variables = Mutex::new(BTreeMap::new());
        let variable = |name: &'static str| {
            let value = source(name).filter(|value| !value.is_empty())?;
            variables.lock().insert(name, value.clone());
            Some(value)
        };
        let path = |name| variable(name).map(PathBuf::from);
        let switch = |name| {
            let value = variable(name).map(|text| go_bool(text.as_bytes()));
            value.transpose().map_err(|_| unusable(name, "write true or false"))
        };
        for name in ["CONSUL_NAMESPACE", "CONSUL_PARTITION"] {
            if variable(name).is_some_and(|value| value != DEFAULT_TENANT) {
                return Err(unusable(name, "only `default` is supported"));
            }
        }
        let address = variable("CONSUL_HTTP_ADDR").unwrap_or_else(|| ADDRESS_DEFAULT.to_owned());
        let endpoint = Endpoint::parse(&address, switch("CONSUL_HTTP_SSL")? == Some(true))
            .map_err(|error| unusable("CONSUL_HTTP_ADDR", error))?;
        let tls_files = Arc::new(TlsSettings {
            ca_file: path("CONSUL_CACERT"),
            ca_path: path("CONSUL_CAPATH"),
            cert_file: path("CONSUL_CLIENT_CERT"),
            key_file: path("CONSUL_CLIENT_KEY"),
            server_name: variable("CONSUL_TLS_SERVER_NAME"),
            skip_verify: switch("CONSUL_HTTP_SSL_VERIFY")? == Some(false),
        });
        let tls = endpoint.is_tls.then(|| tls_files.dial(endpoint.host_and_port().0, SettingNames::VARIABLES));
        let tls = tls.transpose().map_err(|error| Error::Setting(format!("{error:#}")))?.map(Mutex::new);
        let token_file = path("CONSUL_HTTP_TOKEN_FILE");
        let headers = Mutex::new(first_headers(&endpoint, variable)?);
        Ok(Self { variables: variables.into_inner(), address, endpoint, headers, token_file, tls_files, tls })
    }

    /// Returns the HTTP headers for a request, after rereading the ACL token file. If that file is missing or empty, as while it is being
    /// replaced, the previous token is used.
    pub(super) fn headers(&self) -> HeaderMap {
        let in_file = self.token_file.as_ref().and_then(|file| read_token(file).ok());
        let mut headers = self.headers.lock();
        if let Some(token) = in_file.as_deref().and_then(secret_value).filter(|token| !token.is_empty()) {
            headers.insert(TOKEN_HEADER, token);
        }
        headers.clone()
    }

    /// Returns the ACL token that the next request will carry.
    pub(super) fn token(&self) -> Option<HeaderValue> {
        self.headers().remove(TOKEN_HEADER)
    }

    /// Opens a connection to the agent. With TLS, the handshake offers the protocols in `alpn`.
    pub(super) async fn connect(&self, alpn: &[&str]) -> io::Result<Box<dyn Stream>> {
        let tls = self.current_tls().await;
        let io: Box<dyn Stream> = match &self.endpoint.socket {
            #[cfg(unix)]
            Some(path) => Box::new(tokio::net::UnixStream::connect(path).await?),
            #[cfg(not(unix))]
            Some(_) => return Err(io::Error::other("this platform has no Unix sockets")),
            None => {
                let (host, port) = self.endpoint.host_and_port();
                let tcp = TcpStream::connect((host, port.unwrap_or_default())).await?;
                tcp.set_nodelay(true)?;
                Box::new(tcp)
            }
        };
        let Some(Dial { config, name }) = tls else { return Ok(io) };
        let mut config = Arc::unwrap_or_clone(config);
        config.alpn_protocols = alpn.iter().map(|name| name.as_bytes().to_vec()).collect();
        match TlsConnector::from(Arc::new(config)).connect(name, io).await {
            Ok(io) => Ok(Box::new(io)),
            Err(error) if proconsul_tls::internal::tls_error(&error).is_none() => Err(closed_at_once(&error)),
            Err(error) => Err(io::Error::other(format!(
                "TLS: {} (see CONSUL_CACERT, CONSUL_TLS_SERVER_NAME and CONSUL_CLIENT_CERT)",
                io_in_words(&error)
            ))),
        }
    }

    /// Rereads the certificate files, and returns the TLS configuration. If the files are unusable, as when the certificate has been
    /// replaced but its key has not, it returns the previous configuration.
    async fn current_tls(&self) -> Option<Dial> {
        let latest = self.tls.as_ref()?;
        let files = Arc::clone(&self.tls_files);
        if files.ca_file.is_some() || files.ca_path.is_some() || files.cert_file.is_some() {
            let host = self.endpoint.host_and_port().0.to_owned();
            if let Ok(Ok(dial)) = spawn_blocking(move || files.dial(&host, SettingNames::VARIABLES)).await {
                *latest.lock() = dial;
            }
        }
        let latest = latest.lock();
        Some(Dial { config: Arc::clone(&latest.config), name: latest.name.clone() })
    }
}

/// Returns the error for a new connection that the agent closed without a response. The message mentions the agent's connection limit,
/// because such a close may be the only sign of that limit.
pub(super) fn closed_at_once(error: &dyn std::fmt::Display) -> io::Error {
    io::Error::other(format!(
        "it has closed a new connection, as it does when this host has reached its {CONNECTION_LIMIT} ({error})"
    ))
}

/// Hides the ACL token from `headers` wherever it occurs in `text`, because an error response might quote the request.
pub(super) fn without_token(text: &str, headers: &HeaderMap) -> String {
    let token = headers.get(TOKEN_HEADER).and_then(|token| token.to_str().ok());
    token.map_or_else(|| text.to_owned(), |token| text.replace(token, "<hidden>"))
}

fn first_headers(endpoint: &Endpoint, variable: impl Fn(&'static str) -> Option<String>) -> Result<HeaderMap, Error> {
    // The error does not include the file's path, because the user may have put the secret token itself into this variable by mistake.
    let in_file = variable("CONSUL_HTTP_TOKEN_FILE").map(read_token).transpose();
    let in_file = in_file.map_err(|error| unusable("CONSUL_HTTP_TOKEN_FILE", error))?;
    let token = in_file.into_iter().chain(variable("CONSUL_HTTP_TOKEN")).find(|token| !token.trim().is_empty());
    let user = variable("CONSUL_HTTP_AUTH").map(|text| if text.contains(':') { text } else { text + ":" });

    let mut headers = HeaderMap::new();
    for (name, setting, value) in [
        // Without this header, a proxy in front of the agent would be free to compress the response.
        ("accept-encoding", "", Some("identity".to_owned())),
        ("host", "CONSUL_HTTP_ADDR", Some(endpoint.authority.clone())),
        (TOKEN_HEADER, "the token", token),
        ("authorization", "CONSUL_HTTP_AUTH", user.map(|user| format!("Basic {}", STANDARD.encode(user)))),
    ] {
        let Some(value) = value else { continue };
        headers.insert(name, secret_value(&value).ok_or_else(|| unusable(setting, "write it as one line"))?);
    }
    Ok(headers)
}

/// Reads an ACL token file. It is decoded in the encoding that its byte-order mark indicates, or as UTF-8 if it has no such mark.
fn read_token(file: impl AsRef<Path>) -> io::Result<String> {
    match encoding_rs::UTF_8.decode(&fs::read(file)?) {
        (text, _, false) => Ok(text.into_owned()),
        _ => Err(io::Error::other("it is not UTF-8: save it as UTF-8")),
    }
}

fn secret_value(text: &str) -> Option<HeaderValue> {
    let mut value = HeaderValue::from_bytes(text.trim().as_bytes()).ok()?;
    value.set_sensitive(true);
    Some(value)
}

fn unusable(setting: &str, cause: impl std::fmt::Display) -> Error {
    Error::Setting(format!("{setting} cannot be used: {cause}"))
}
