//! The `CONSUL_*` variables, and connections by them.
use std::{fs, io, path::PathBuf};

use base64::{Engine, engine::general_purpose::STANDARD};
use hyper::{HeaderMap, header::HeaderValue};
use proconsul_bexpr::go_bool;
use proconsul_http_client::{
    Stream,
    agent::{ADDRESS_DEFAULT, Endpoint, SettingNames, TlsSettings},
};
use proconsul_tls::{Dial, io_in_words};
use tokio::{net::TcpStream, sync::Notify};
use tokio_rustls::TlsConnector;

use crate::{DEFAULT_TENANT, Error};

pub(super) struct Settings {
    /// The address as it was written.
    pub(super) address: String,
    pub(super) endpoint: Endpoint,
    /// The headers of every request, with the token.
    pub(super) headers: HeaderMap,
    /// Interrupts the blocking queries that are waiting at this agent.
    pub(super) restarts: Notify,
    tls: Option<Dial>,
}

impl Settings {
    pub(super) fn read(variable: impl Fn(&str) -> Option<String>) -> Result<Self, Error> {
        let variable = |name: &str| variable(name).filter(|value| !value.is_empty());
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
        let tls = TlsSettings {
            ca_file: path("CONSUL_CACERT"),
            ca_path: path("CONSUL_CAPATH"),
            cert_file: path("CONSUL_CLIENT_CERT"),
            key_file: path("CONSUL_CLIENT_KEY"),
            server_name: variable("CONSUL_TLS_SERVER_NAME"),
            skip_verify: switch("CONSUL_HTTP_SSL_VERIFY")? == Some(false),
        };
        let tls = endpoint.is_tls.then(|| tls.dial(endpoint.host_and_port().0, SettingNames::VARIABLES));
        let tls = tls.transpose().map_err(|error| Error::Setting(format!("{error:#}")))?;
        Ok(Self { headers: headers(&endpoint, variable)?, address, endpoint, restarts: Notify::new(), tls })
    }

    pub(super) async fn connect(&self) -> io::Result<Box<dyn Stream>> {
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
        let Some(Dial { config, name }) = &self.tls else { return Ok(io) };
        match TlsConnector::from(config.clone()).connect(name.clone(), io).await {
            Ok(io) => Ok(Box::new(io)),
            Err(error) => Err(io::Error::other(format!(
                "TLS: {} (see CONSUL_CACERT, CONSUL_TLS_SERVER_NAME and CONSUL_CLIENT_CERT)",
                io_in_words(&error)
            ))),
        }
    }

    /// Removes the token from the text of a response, which might repeat the request.
    pub(super) fn without_token(&self, text: &str) -> String {
        let token = self.headers.get(TOKEN_HEADER).and_then(|token| token.to_str().ok());
        token.map_or_else(|| text.to_owned(), |token| text.replace(token, "<hidden>"))
    }
}

const TOKEN_HEADER: &str = "x-consul-token";

fn headers(endpoint: &Endpoint, variable: impl Fn(&str) -> Option<String>) -> Result<HeaderMap, Error> {
    // The error leaves out the path, which may be a token in the wrong variable.
    let in_file = variable("CONSUL_HTTP_TOKEN_FILE").map(fs::read_to_string).transpose();
    let in_file = in_file.map_err(|error| unusable("CONSUL_HTTP_TOKEN_FILE", error))?;
    let token = in_file.into_iter().chain(variable("CONSUL_HTTP_TOKEN")).find(|token| !token.trim().is_empty());
    let user = variable("CONSUL_HTTP_AUTH").map(|text| if text.contains(':') { text } else { text + ":" });

    let mut headers = HeaderMap::new();
    for (name, setting, value) in [
        ("host", "CONSUL_HTTP_ADDR", Some(endpoint.authority.clone())),
        (TOKEN_HEADER, "the token", token),
        ("authorization", "CONSUL_HTTP_AUTH", user.map(|user| format!("Basic {}", STANDARD.encode(user)))),
    ] {
        let Some(value) = value else { continue };
        let mut value = HeaderValue::from_str(value.trim()).map_err(|_| unusable(setting, "write it as one line"))?;
        value.set_sensitive(true);
        headers.insert(name, value);
    }
    Ok(headers)
}

fn unusable(setting: &str, cause: impl std::fmt::Display) -> Error {
    Error::Setting(format!("{setting} cannot be used: {cause}"))
}
