//! TLS flags of commands that call a server, and the transport that they choose.
use std::path::PathBuf;

use anyhow::{Context, Result, bail};
use clap::Args;
use proconsul_mux::{
    Route,
    driver::dial::{DialError, Via},
    internal::row_of,
};
use proconsul_tls::{Outgoing, Policy, Settings, Tls};
use rustls::{CertificateError, pki_types::ServerName};

use crate::api::{ConnectionFlags, TLS_BY_ENVIRONMENT, environment_asks_for_tls, variable};

/// Flags of commands that call a server.
#[derive(Clone, Debug, Default, Args)]
pub(crate) struct TlsArguments {
    /// Connect with TLS after type byte 3. Default: CONSUL_HTTP_SSL, with the certificates of CONSUL_CACERT and its like.
    #[arg(long, conflicts_with = "alpn")]
    tls: bool,
    /// Connect with TLS by an ALPN name, which needs a client certificate.
    #[arg(long)]
    alpn: bool,
    /// Connect with TLS after type byte 7, for the methods that issue a client's first certificate.
    #[arg(long, conflicts_with_all = ["tls", "alpn"])]
    insecure_rpc: bool,
    /// CA certificates to verify the server's certificate with (PEM).
    #[arg(long, value_name = "FILE")]
    ca_file: Option<PathBuf>,
    /// Directory of CA certificates (PEM), unless --ca-file is given.
    #[arg(long, value_name = "DIR")]
    ca_path: Option<PathBuf>,
    /// Client certificate (PEM).
    #[arg(long, value_name = "FILE")]
    client_cert: Option<PathBuf>,
    /// Key of the client certificate (PEM).
    #[arg(long, value_name = "FILE")]
    client_key: Option<PathBuf>,
    /// Datacenter that serves the call. In TLS the server's certificate must have the name server.DC.DOMAIN, with dc1 by default;
    /// --tls-server-name sets another name.
    #[arg(long, visible_alias = "datacenter", value_name = "NAME")]
    dc: Option<String>,
    /// Domain of the server, the last part of that name.
    #[arg(long, value_name = "NAME", default_value = "consul")]
    domain: String,
    /// Other name that the server's certificate must have.
    #[arg(long, value_name = "NAME")]
    tls_server_name: Option<String>,
    /// Accept any name in a certificate of the CA, as Consul does without verify_server_hostname.
    #[arg(long, conflicts_with_all = ["alpn", "tls_server_name"])]
    any_name: bool,
}

/// Default datacenter in the name that the server's certificate must have.
const DATACENTER: &str = "dc1";

impl TlsArguments {
    /// Datacenter, if one was given.
    pub(crate) fn dc(&self) -> Option<&str> {
        self.dc.as_deref()
    }

    /// Route for net/rpc calls: the yamux route, or the route of type byte 7.
    pub(crate) fn route(&self) -> Route {
        if self.insecure_rpc { Route::RpcInsecure } else { Route::RpcMulti }
    }

    /// Tells whether the connection is without TLS.
    pub(crate) fn is_plain(&self) -> bool {
        !self.has_tls_flag() && !self.is_tls_by_environment()
    }

    fn has_tls_flag(&self) -> bool {
        self.tls || self.alpn || self.insecure_rpc
    }

    /// A variable that has no valid form does not allow plaintext. [`via_to`](Self::via_to) reports it.
    fn is_tls_by_environment(&self) -> bool {
        !self.has_tls_flag() && environment_asks_for_tls().unwrap_or(true)
    }

    /// Returns the flags that the environment stands for. The variables of the HTTP API fill in the flags that are not given.
    fn of_environment(&self) -> Self {
        let path = |flag: &Option<PathBuf>, name| flag.clone().or_else(|| variable(name).map(PathBuf::from));
        let name = variable("CONSUL_TLS_SERVER_NAME").filter(|_| !self.any_name);
        Self {
            tls: true,
            ca_file: path(&self.ca_file, "CONSUL_CACERT").filter(|_| self.ca_file.is_some() || self.ca_path.is_none()),
            ca_path: path(&self.ca_path, "CONSUL_CAPATH"),
            client_cert: path(&self.client_cert, "CONSUL_CLIENT_CERT"),
            client_key: path(&self.client_key, "CONSUL_CLIENT_KEY"),
            tls_server_name: self.tls_server_name.clone().or(name),
            ..self.clone()
        }
    }

    /// Returns the arguments of `grpc-proxy` without `--tls` and `--alpn`.
    pub(crate) fn of_proxy(flags: &crate::grpc_proxy::Arguments) -> Self {
        Self {
            ca_file: flags.ca_file.clone(),
            ca_path: flags.ca_path.clone(),
            client_cert: flags.client_cert.clone(),
            client_key: flags.client_key.clone(),
            dc: Some(flags.dc.clone()),
            domain: flags.domain.clone(),
            ..Self::default()
        }
    }

    /// Suggests flags after a failed dial; the text follows `--server` in the error.
    pub(crate) fn dial_help(&self, error: &DialError) -> String {
        use CertificateError::{NotValidForName, NotValidForNameContext};
        match error.tls() {
            Some(rustls::Error::InvalidCertificate(NotValidForName | NotValidForNameContext { .. })) => {
                "; --tls-server-name asks for another name, --any-name for none".to_owned()
            }
            _ if self.is_tls_by_environment() => format!("; {TLS_BY_ENVIRONMENT}"),
            _ => String::new(),
        }
    }

    /// Returns a given flag that has a meaning for the server port only.
    pub(crate) fn server_port_flag(&self) -> Option<&'static str> {
        let flags = [
            (self.tls, "--tls"),
            (self.alpn, "--alpn"),
            (self.insecure_rpc, "--insecure-rpc"),
            (self.any_name, "--any-name"),
        ];
        flags.into_iter().find_map(|(is_given, name)| is_given.then_some(name))
    }

    /// Returns the same certificates and name as flags for the HTTP API.
    pub(crate) fn for_http(&self, http_addr: Option<String>) -> ConnectionFlags {
        let text = |path: &Option<PathBuf>| path.as_ref().map(|path| path.to_string_lossy().into_owned());
        ConnectionFlags {
            http_addr,
            ca_file: text(&self.ca_file),
            ca_path: text(&self.ca_path),
            client_cert: text(&self.client_cert),
            client_key: text(&self.client_key),
            tls_server_name: self.tls_server_name.clone(),
        }
    }

    /// Tells whether a client certificate is presented.
    pub(crate) fn shows_a_certificate(&self) -> bool {
        self.client_cert.is_some() || self.is_tls_by_environment() && self.of_environment().client_cert.is_some()
    }

    /// Transport for net/rpc calls.
    ///
    /// # Errors
    /// See [`via_to`](Self::via_to).
    pub(crate) fn via(&self) -> Result<Via> {
        self.via_to(Route::RpcMulti)
    }

    /// Transport for a route.
    ///
    /// # Errors
    /// Flags contradict each other, or a file cannot be used.
    pub(crate) fn via_to(&self, route: Route) -> Result<Via> {
        if !self.has_tls_flag() && environment_asks_for_tls()? {
            return self.of_environment().via_to(route).context(TLS_BY_ENVIRONMENT);
        }
        if self.client_cert.is_some() != self.client_key.is_some() {
            bail!("a client certificate needs both --client-cert and --client-key");
        }
        let certificates = self.ca_file.is_some() || self.ca_path.is_some() || self.client_cert.is_some();
        if self.is_plain() {
            if certificates || self.tls_server_name.is_some() || self.any_name {
                bail!("certificates and names apply only to TLS: pass --tls (type byte 3) or --alpn");
            }
            return Ok(Via::Plain);
        }
        if self.ca_file.is_none() && self.ca_path.is_none() {
            bail!("TLS needs a CA to check the server with: give --ca-file or --ca-path");
        }
        let dc = self.dc().unwrap_or(DATACENTER);
        let settings = Settings {
            internal_rpc: Policy {
                ca_file: self.ca_file.clone(),
                ca_path: self.ca_path.clone().filter(|_| self.ca_file.is_none()),
                cert_file: self.client_cert.clone(),
                key_file: self.client_key.clone(),
                verify_outgoing: true,
                verify_server_hostname: !self.any_name,
                ..Policy::default()
            },
            datacenter: dc.to_owned(),
            domain: self.domain.clone(),
            ..Settings::default()
        };
        let tls =
            Tls::load(settings).context("the certificates cannot be used (--ca-file, --client-cert, --client-key)")?;
        let alpn = row_of(route).and_then(|row| row.alpn).context("the route has an ALPN name")?;
        let to = match self.alpn {
            true => Outgoing::Alpn { name: alpn, dc, node: "*" },
            false => Outgoing::TypeByte { dc },
        };
        if self.alpn && self.client_cert.is_none() {
            bail!(
                "a server takes ALPN names from clients with a certificate only: give --client-cert and --client-key, or use --tls"
            );
        }
        let mut dial = tls.outgoing(to)?.context("TLS was asked for")?;
        if let Some(name) = &self.tls_server_name {
            let parsed = ServerName::try_from(name.clone());
            dial.name = parsed.with_context(|| format!("--tls-server-name {name:?} is not a valid name"))?;
        }
        Ok(if self.alpn { Via::Native(dial) } else { Via::TypeByte(dial) })
    }
}
