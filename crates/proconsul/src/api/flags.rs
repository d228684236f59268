//! Consul's flags and environment variables for its HTTP API, and the choice between that API and the other transports.
//!
//! Source: Consul 1.21.4, the flags of its commands and the defaults of its Go client.
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};
use clap::Args;
use proconsul_http_client::agent::{ADDRESS_DEFAULT, Endpoint, TlsSettings};
use proconsul_structs::Token;

use super::Client;
use crate::{
    as_consul::is_named_consul,
    config::internal::parse_bool,
    input::{file_or_stdin, token_from_environment},
};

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
    /// False for another service, such as Envoy's admin API.
    pub(super) is_agent: bool,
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
        // As in Consul, `-http-addr http://…` replaces an `https://` of the environment, but not `CONSUL_HTTP_SSL`.
        let has_scheme = address.as_ref().is_some_and(|address| address.contains("://"));
        let is_tls = if has_scheme { switch("CONSUL_HTTP_SSL")? == Some(true) } else { environment_asks_for_tls()? };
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
            is_agent: true,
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
        Ok(Self {
            endpoint,
            tls: TlsSettings::default(),
            token: Token::default(),
            basic_auth: None,
            scope: Vec::new(),
            is_agent: false,
        })
    }
}

/// Tells whether `CONSUL_HTTP_SSL` is true or, if it is not set, `CONSUL_HTTP_ADDR` begins with `https://`. No transport then sends a token
/// in plaintext. As in Consul, the variables that name certificates do not ask for TLS.
pub(crate) fn environment_asks_for_tls() -> Result<bool> {
    let is_https = || variable("CONSUL_HTTP_ADDR").is_some_and(|address| address.starts_with("https://"));
    Ok(switch("CONSUL_HTTP_SSL")?.unwrap_or_else(is_https))
}

/// Explains why a command uses TLS although no flag asks for it.
pub(crate) const TLS_BY_ENVIRONMENT: &str =
    "CONSUL_HTTP_SSL or CONSUL_HTTP_ADDR asks for TLS; CONSUL_HTTP_SSL=false allows plaintext";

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
