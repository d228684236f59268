//! Consul's flags and environment variables for its HTTP API, and the choice between that API and the other transports.
//!
//! Source: Consul 1.21.4, the flags of its commands and the defaults of its Go client.
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};
use clap::Args;
use proconsul_structs::Token;

use super::{Client, tls::TlsSettings};
use crate::{
    as_consul::is_named_consul,
    config::parse_bool,
    input::{file_or_stdin, token_from_environment},
};

const ADDRESS_DEFAULT: &str = "127.0.0.1:8500";

/// Flags that say where the HTTP API is, and how to verify it.
#[derive(Clone, Debug, Default, Args)]
#[command(next_display_order = 200)]
pub(crate) struct ConnectionFlags {
    /// HTTP API of a proconsul or Consul agent: HOST:PORT, http://, https:// or unix://PATH. Default: CONSUL_HTTP_ADDR.
    #[arg(long, value_name = "ADDRESS")]
    pub(crate) http_addr: Option<String>,
    /// CA certificates to verify HTTPS with (PEM). Default: CONSUL_CACERT, or the system's.
    #[arg(long, value_name = "FILE")]
    pub(crate) ca_file: Option<String>,
    /// Directory of CA certificates (PEM). Default: CONSUL_CAPATH.
    #[arg(long, value_name = "DIR")]
    pub(crate) ca_path: Option<String>,
    /// Client certificate for HTTPS (PEM). Default: CONSUL_CLIENT_CERT.
    #[arg(long, value_name = "FILE")]
    pub(crate) client_cert: Option<String>,
    /// Key of the client certificate (PEM). Default: CONSUL_CLIENT_KEY.
    #[arg(long, value_name = "FILE")]
    pub(crate) client_key: Option<String>,
    /// Name that the agent's certificate must have. Default: CONSUL_TLS_SERVER_NAME, or the host of the address.
    #[arg(long, value_name = "NAME")]
    pub(crate) tls_server_name: Option<String>,
}

/// Flags of a command that talks to one agent.
#[derive(Debug, Args)]
pub(crate) struct ClientFlags {
    #[command(flatten)]
    pub(crate) connection: ConnectionFlags,
    /// ACL token. Other users can see a command line, so prefer CONSUL_HTTP_TOKEN.
    #[arg(long, value_name = "SECRET", value_parser = crate::rpc::secret)]
    token: Option<Token>,
    /// File with the ACL token. Default: CONSUL_HTTP_TOKEN_FILE.
    #[arg(long, value_name = "FILE")]
    token_file: Option<String>,
}

/// Flags of a command whose requests the agent forwards to a datacenter.
#[derive(Debug, Args)]
pub(crate) struct QueryFlags {
    #[command(flatten)]
    pub(crate) agent: ClientFlags,
    /// Datacenter that serves the requests. Default: the agent's.
    #[arg(long, value_name = "NAME", default_value = "", hide_default_value = true)]
    datacenter: String,
    /// Allow stale reads, which any server serves from its local state even without a leader.
    #[arg(long)]
    pub(crate) stale: bool,
    #[command(flatten)]
    pub(crate) tenancy: TenancyFlags,
}

/// Flags for Consul Enterprise. Scripts often give them with empty values.
#[derive(Clone, Debug, Default, Args)]
pub(crate) struct TenancyFlags {
    /// Namespace, for an agent of Consul Enterprise. Default: CONSUL_NAMESPACE.
    #[arg(long, value_name = "NAME")]
    namespace: Option<String>,
    /// Admin partition, for an agent of Consul Enterprise. Default: CONSUL_PARTITION.
    #[arg(long, value_name = "NAME")]
    partition: Option<String>,
}

/// Everything that a [`Client`] needs.
pub(crate) struct Settings {
    pub(super) endpoint: Endpoint,
    pub(super) tls: TlsSettings,
    pub(crate) token: Token,
    /// `USER:PASSWORD`, for a proxy in front of the agent.
    pub(super) basic_auth: Option<String>,
    /// Query parameters of every request.
    pub(super) scope: Vec<(&'static str, String)>,
}

/// Location of an HTTP API.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Endpoint {
    pub(super) is_tls: bool,
    /// Value of the `Host` header.
    pub(super) authority: String,
    /// Unix socket to dial in place of the authority.
    pub(super) socket: Option<PathBuf>,
    /// Path in front of `/v1`, for an agent behind a reverse proxy.
    pub(super) prefix: String,
}

/// How firmly a command line chooses the server port or the admin listener.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NativeChoice {
    /// Nothing chooses it.
    Unset,
    /// An environment variable chooses it, so that `--http-addr` takes precedence.
    Variable,
    /// This flag or subcommand has no meaning for the HTTP API.
    Flag(&'static str),
}

impl NativeChoice {
    /// Decides whether a command that has two transports uses the HTTP API.
    ///
    /// # Errors
    /// The command line chooses both transports.
    pub(crate) fn uses_http(self, http_addr: Option<&str>) -> Result<bool> {
        let is_default = variable("CONSUL_HTTP_ADDR").is_some() || is_named_consul();
        self.decide(http_addr.is_some(), is_default)
    }

    fn decide(self, has_flag: bool, is_default: bool) -> Result<bool> {
        match self {
            Self::Flag(name) if has_flag => {
                bail!("{name} does not work over the HTTP API: leave out --http-addr or {name}")
            }
            Self::Flag(_) | Self::Variable => Ok(has_flag),
            Self::Unset => Ok(has_flag || is_default),
        }
    }
}

impl ConnectionFlags {
    /// Merges the flags with the environment.
    ///
    /// # Errors
    /// The address or a variable has no valid form.
    pub(crate) fn settings(&self, token: Token) -> Result<Settings> {
        let address = flag_or_variable(&self.http_addr, "CONSUL_HTTP_ADDR");
        let is_tls = switch("CONSUL_HTTP_SSL")?.unwrap_or(false);
        let path = |flag, name| flag_or_variable(flag, name).map(PathBuf::from);
        Ok(Settings {
            endpoint: Endpoint::parse(address.as_deref().unwrap_or(ADDRESS_DEFAULT), is_tls)?,
            tls: TlsSettings {
                ca_file: path(&self.ca_file, "CONSUL_CACERT"),
                ca_path: path(&self.ca_path, "CONSUL_CAPATH"),
                cert_file: path(&self.client_cert, "CONSUL_CLIENT_CERT"),
                key_file: path(&self.client_key, "CONSUL_CLIENT_KEY"),
                server_name: flag_or_variable(&self.tls_server_name, "CONSUL_TLS_SERVER_NAME"),
                skip_verify: switch("CONSUL_HTTP_SSL_VERIFY")? == Some(false),
            },
            token,
            basic_auth: variable("CONSUL_HTTP_AUTH").map(|text| if text.contains(':') { text } else { text + ":" }),
            scope: Vec::new(),
        })
    }
}

impl ClientFlags {
    /// Creates the client. Nothing is dialled yet.
    ///
    /// # Errors
    /// A flag or a variable has no valid form, or a file cannot be used.
    pub(crate) fn client(&self) -> Result<Client> {
        self.token().and_then(|token| Client::new(self.connection.settings(token)?)).context(CONNECTING)
    }

    /// Returns the first token that is not empty: `-token-file`, `-token`, then the environment's.
    pub(crate) fn token(&self) -> Result<Token> {
        if let Some(path) = self.token_file.as_deref().filter(|path| !path.is_empty()) {
            let text = file_or_stdin(Path::new(path)).context("-token-file")?;
            if !text.trim().is_empty() {
                return Ok(Token::new(text.trim()));
            }
        }
        match self.token.as_ref().filter(|token| !token.reveal().is_empty()) {
            Some(token) => Ok(token.clone()),
            None => Ok(token_from_environment()?.map(Token::new).unwrap_or_default()),
        }
    }
}

/// First words of an error in the flags, as Consul's commands print them.
const CONNECTING: &str = "Error connecting to Consul agent";

impl QueryFlags {
    /// Creates a client whose requests go to the chosen datacenter.
    ///
    /// # Errors
    /// See [`ClientFlags::client`].
    pub(crate) fn client(&self) -> Result<Client> {
        self.client_with(self.agent.token().context(CONNECTING)?)
    }

    /// As [`client`](Self::client), with another token than the flags give.
    pub(crate) fn client_with(&self, token: Token) -> Result<Client> {
        let mut settings = self.agent.connection.settings(token).context(CONNECTING)?;
        settings.scope.extend(Some(("dc", self.datacenter.clone())).filter(|(_, name)| !name.is_empty()));
        Ok(Client::new(settings).context(CONNECTING)?.in_tenancy(&self.tenancy))
    }
}

impl TenancyFlags {
    /// Returns the query parameters of the flags and the environment.
    pub(super) fn scope(&self) -> impl Iterator<Item = (&'static str, String)> {
        let scope = [
            ("ns", flag_or_variable(&self.namespace, "CONSUL_NAMESPACE")),
            ("partition", flag_or_variable(&self.partition, "CONSUL_PARTITION")),
        ];
        scope.into_iter().filter_map(|(name, value)| Some((name, value?)))
    }

    /// Applies the flags to the client of a command with two transports.
    ///
    /// # Errors
    /// There is no client of the HTTP API, and a flag has another value than `default`.
    pub(crate) fn apply(&self, client: Option<Client>) -> Result<Option<Client>> {
        let is_default =
            [&self.namespace, &self.partition].into_iter().flatten().all(|name| name.is_empty() || name == "default");
        ensure!(
            client.is_some() || is_default,
            "--namespace and --partition work over the HTTP API only: give --http-addr"
        );
        Ok(client.map(|client| client.in_tenancy(self)))
    }
}

impl Settings {
    /// Settings for a service that is no agent. It gets neither the token nor the certificates of the environment.
    ///
    /// # Errors
    /// The URL has no valid form.
    pub(crate) fn of_url(url: &str) -> Result<Self> {
        let endpoint = Endpoint::parse(url, false)?;
        Ok(Self { endpoint, tls: TlsSettings::default(), token: Token::default(), basic_auth: None, scope: Vec::new() })
    }
}

impl Endpoint {
    /// Parses an address. As in Consul, `http://` does not turn off the TLS that `CONSUL_HTTP_SSL` asks for.
    fn parse(address: &str, is_tls: bool) -> Result<Self> {
        let (scheme, rest) = address.split_once("://").unwrap_or(("http", address));
        let is_tls = match scheme {
            "http" => is_tls,
            "https" => true,
            "unix" => {
                ensure!(!rest.is_empty(), "unix:// must be followed by the path of a socket");
                let (authority, prefix) = ("localhost".to_owned(), String::new());
                return Ok(Self { is_tls, authority, socket: Some(rest.into()), prefix });
            }
            _ => bail!("Unknown protocol scheme: {scheme}"),
        };
        let (authority, prefix) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
        ensure!(!authority.contains('@'), "the address must not have a user name: set CONSUL_HTTP_AUTH=USER:PASSWORD");
        let prefix = prefix.trim_end_matches('/').to_owned();
        let endpoint = Self { is_tls, authority: authority.to_owned(), socket: None, prefix };
        ensure!(
            authority.parse::<hyper::http::uri::Authority>().is_ok() && endpoint.host_and_port().1.is_some(),
            "{address:?} is not an address: write HOST:PORT, https://HOST:PORT or unix://PATH"
        );
        Ok(endpoint)
    }

    /// Returns the host without brackets, and the port if it is valid. An empty host is this machine, as in Go.
    pub(super) fn host_and_port(&self) -> (&str, Option<u16>) {
        let (host, port) = without_port(&self.authority);
        let port = port.map_or(Some(if self.is_tls { 443 } else { 80 }), |port| port.parse().ok());
        (if host.is_empty() { "localhost" } else { host }, port)
    }
}

/// Splits `HOST[:PORT]`, and removes the brackets of an IPv6 address.
pub(crate) fn without_port(authority: &str) -> (&str, Option<&str>) {
    let (host, port) = match authority.rsplit_once(':') {
        Some((host, port)) if !port.contains(']') => (host, Some(port)),
        _ => (authority, None),
    };
    (host.trim_start_matches('[').trim_end_matches(']'), port)
}

pub(crate) fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

pub(crate) fn flag_or_variable(flag: &Option<String>, name: &str) -> Option<String> {
    flag.clone().filter(|value| !value.is_empty()).or_else(|| variable(name))
}

/// Reads a variable that is true or false. Consul takes any other value for false, which turns off TLS or its verification.
pub(crate) fn switch(name: &str) -> Result<Option<bool>> {
    let parse = |text: String| parse_bool(&text).with_context(|| format!("{name} is {text:?}: write true or false"));
    variable(name).map(parse).transpose()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_has_the_forms_of_consuls() {
        for (address, asks_tls, is_tls, host, port, prefix) in [
            ("a:8500", false, false, "a", 8500, ""),
            ("a:8501", true, true, "a", 8501, ""),
            ("http://a:8501/", true, true, "a", 8501, ""),
            ("http://a", false, false, "a", 80, ""),
            ("https://a/consul/", false, true, "a", 443, "/consul"),
            ("[::1]:9", false, false, "::1", 9, ""),
            ("https://[::1]", false, true, "::1", 443, ""),
            (":9", false, false, "localhost", 9, ""),
        ] {
            let endpoint = Endpoint::parse(address, asks_tls).unwrap();
            let found = (endpoint.is_tls, endpoint.host_and_port(), endpoint.prefix.as_str());
            assert_eq!(found, (is_tls, (host, Some(port)), prefix), "{address}");
        }
        assert_eq!(Endpoint::parse("unix:///run/a.sock", false).unwrap().socket, Some("/run/a.sock".into()));
        for address in ["ftp://a", "a:99999", "a b:1", "unix://", "http://", "/run/a.sock", "https://me:secret@a"] {
            let error = Endpoint::parse(address, false).expect_err(address).to_string();
            assert!(!error.contains("secret"), "{error}");
        }
    }

    #[test]
    fn a_flag_chooses_the_transport_before_a_variable_or_the_programs_name() {
        use NativeChoice::{Flag, Unset, Variable};
        for (native, has_flag, is_default, expected) in [
            (Unset, false, false, Some(false)),
            (Unset, false, true, Some(true)),
            (Unset, true, false, Some(true)),
            (Variable, false, true, Some(false)),
            (Variable, true, false, Some(true)),
            (Flag("--tls"), false, true, Some(false)),
            (Flag("--tls"), true, false, None),
        ] {
            assert_eq!(native.decide(has_flag, is_default).ok(), expected, "{native:?} {has_flag} {is_default}");
        }
    }
}
