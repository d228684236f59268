//! The rustls configurations of a running server or client.
use std::{io, net::SocketAddr, sync::Arc};

use proconsul_mux::{
    driver::Entry,
    internal::{EntryExt as _, H2, servable},
};
use proconsul_tls::{
    Dial, Fault, Incoming, Outgoing, Policy, Settings, Tls,
    internal::{RecheckExt as _, TlsExt as _, VerifiedPeer, fault_for_service},
};
use tokio_rustls::rustls::{
    Error, ServerConfig,
    client::Resumption,
    pki_types::{ServerName, UnixTime},
};

use super::{Certificates, ConfigPerServer, Recheck, RequiredName, TrustSource};
use crate::{BoxError, BuildError};

const DEFAULT_DATACENTER: &str = "dc1";
const DEFAULT_SERVER_NAME: &str = "server.dc1.consul";

enum Configs<C> {
    Reloadable(Tls),
    Fixed(Box<C>, Option<Recheck>),
}

impl<C> Configs<C> {
    fn reloadable(&self) -> Option<Tls> {
        if let Self::Reloadable(tls) = self { Some(tls.clone()) } else { None }
    }

    /// Verifies the peer of an open connection again.
    ///
    /// Reloadable certificates are checked by `verify`. A user-supplied rustls configuration is checked by its `Recheck` callback, or only
    /// for expiry if it has no callback.
    fn recheck(
        &self,
        peer: &VerifiedPeer,
        verify: impl FnOnce(&Tls, UnixTime) -> Result<(), Error>,
    ) -> Result<(), Error> {
        match self {
            Self::Reloadable(tls) => verify(tls, UnixTime::now()),
            Self::Fixed(_, Some(check)) => (check.0)(peer),
            Self::Fixed(_, None) => peer.check_expiry(UnixTime::now()),
        }
    }
}

/// The loaded TLS configuration of a server's listeners.
pub(crate) struct ServerTls {
    configs: Configs<ServerConfig>,
    alpn: Vec<&'static str>,
    /// The DNS name that only servers' certificates have, by which another server is told from a client. It is `None` if the name is
    /// unknown, or if clients present no certificate.
    pub(crate) peer_name: Option<ServerName<'static>>,
}

/// The loaded TLS configuration of a client.
pub(crate) struct ClientTls {
    configs: Configs<ConfigPerServer>,
    server_name: RequiredName,
}

impl Certificates {
    /// Loads the certificates for a server that offers the ALPN protocols `alpn`.
    pub(crate) fn for_server(self, alpn: Vec<&'static str>) -> Result<ServerTls, BuildError> {
        let configs = match &self.source {
            TrustSource::RustlsServer(config) => self.fixed(&servable((**config).clone()))?,
            TrustSource::NoCas if self.has_optional_clients => {
                return Err(unusable(
                    "client certificates cannot be verified without a CA: use `from_files` or `from_pem`",
                ));
            }
            TrustSource::GivenCas | TrustSource::NoCas if self.has_identity() => {
                let port = Policy { verify_incoming: matches!(self.source, TrustSource::GivenCas), ..self.policy() };
                let verify_incoming = port.verify_incoming && !self.has_anonymous_external_clients;
                let grpc = Policy { verify_incoming, ..self.policy() };
                self.read(Settings { internal_rpc: port, grpc, alpn: alpn.clone(), ..Settings::default() })?
            }
            _ => {
                return Err(unusable(
                    "they are a client's: give a server `from_files`, `server_files` or `rustls_server`",
                ));
            }
        };
        let peer_name = match &self.server_name {
            _ if matches!(self.source, TrustSource::NoCas) => None,
            RequiredName::Default => parse_name(DEFAULT_SERVER_NAME).ok(),
            RequiredName::Given(name) => parse_name(name).ok(),
            RequiredName::Host => None,
        };
        Ok(ServerTls { configs, alpn, peer_name })
    }

    /// Loads the certificates of a client.
    pub(crate) fn for_client(mut self) -> Result<ClientTls, BuildError> {
        if let RequiredName::Given(name) = &self.server_name {
            parse_name(name).map_err(unusable)?;
        }
        if matches!(self.source, TrustSource::SystemRoots) {
            rustls_native_certs::load_native_certs().certs.iter().for_each(|root| self.in_memory.add_ca(root));
            if self.in_memory.cas.is_empty() {
                return Err(unusable("this machine has no root certificates: install them, or use `ca_file`"));
            }
        }
        let configs = match &self.source {
            TrustSource::RustlsClient(config) => {
                let config = Arc::clone(config);
                self.fixed(&ConfigPerServer(Arc::new(move |_, _| (*config).clone())))?
            }
            TrustSource::RustlsClientPerServer(configs) => self.fixed(configs)?,
            TrustSource::GivenCas | TrustSource::SystemRoots => {
                let internal_rpc = Policy { verify_server_hostname: true, ..self.policy() };
                self.read(Settings { internal_rpc, ..Settings::default() })?
            }
            TrustSource::NoCas | TrustSource::RustlsServer(_) => {
                return Err(unusable(
                    "they are a server's: give a client `from_files`, `ca_file`, `system_roots` or `rustls_client`",
                ));
            }
        };
        Ok(ClientTls { configs, server_name: self.server_name })
    }

    fn has_identity(&self) -> bool {
        self.files.cert_file.is_some() || self.in_memory.pair.is_some()
    }

    fn policy(&self) -> Policy {
        Policy { use_auto_cert: self.in_memory.pair.is_some(), ..self.files.clone() }
    }

    fn read<C>(&self, settings: Settings) -> Result<Configs<C>, BuildError> {
        if matches!(self.source, TrustSource::GivenCas)
            && self.in_memory.cas.iter().any(|pem| !pem.contains("CERTIFICATE-----"))
        {
            return Err(unusable(
                "the CA's text has no certificate: pass PEM, or name a file with `ca_file` or `from_files`",
            ));
        }
        let tls = Tls::load_with(settings, self.in_memory.clone()).map_err(|error| match error.fault {
            Fault::ContentAsPath => unusable(
                "a file's name is expected, but its content was given: pass PEM to `from_pem`, `server_pem`, `ca_pem` or `identity_pem`",
            ),
            fault => unusable(fault_for_service(&fault)),
        })?;
        tls.belong_to_service();
        if self.has_optional_clients {
            tls.admit_anonymous_clients().map_err(|error| unusable(error.fault))?;
        }
        Ok(Configs::Reloadable(tls))
    }

    fn fixed<C: Clone>(&self, config: &C) -> Result<Configs<C>, BuildError> {
        if self.has_identity() || self.has_optional_clients || self.has_anonymous_external_clients {
            return Err(unusable("a rustls configuration has its own identity and verifier: set them there"));
        }
        Ok(Configs::Fixed(Box::new(config.clone()), self.recheck.clone()))
    }
}

impl ServerTls {
    pub(crate) fn reloadable(&self) -> Option<Tls> {
        self.configs.reloadable()
    }

    /// Returns the rustls configuration for an incoming handshake of the kind `how`.
    ///
    /// A client either starts TLS directly and selects a protocol by ALPN, or first sends the type byte that announces TLS. Consul's server
    /// port always requires a client certificate in the first case. This server applies the same policy in both cases.
    pub(crate) fn config(&self, how: Incoming) -> Option<Arc<ServerConfig>> {
        let mut config = match (&self.configs, how) {
            (Configs::Reloadable(tls), Incoming::Alpn) => Arc::unwrap_or_clone(tls.incoming(Incoming::TypeByte)?),
            (Configs::Reloadable(tls), _) => return tls.incoming(how),
            (Configs::Fixed(config, _), _) => ServerConfig::clone(config),
        };
        config.alpn_protocols = encode_alpn(match how {
            Incoming::Alpn => &self.alpn,
            Incoming::Grpc => &[H2],
            Incoming::TypeByte | Incoming::Insecure => &[],
        });
        Some(Arc::new(config))
    }

    /// Checks that a new handshake would accept the client of an open connection.
    pub(crate) fn recheck(&self, connection: &Entry) -> Result<(), Error> {
        let Some((policy, client)) = connection.verified_client() else { return Ok(()) };
        self.configs.recheck(client, |tls, now| tls.recheck_client(policy, None, client, now))
    }

    /// Returns true if the client of this connection has presented the certificate of a server. The handshake has verified its chain.
    pub(crate) fn is_peer(&self, connection: &Entry) -> bool {
        connection
            .verified_client()
            .zip(self.peer_name.as_ref())
            .is_some_and(|((_, client), name)| client.has_name(name))
    }
}

impl ClientTls {
    pub(crate) fn reloadable(&self) -> Option<Tls> {
        self.configs.reloadable()
    }

    /// Returns the rustls configuration for connecting to `host` at `address`, and the name that the server's certificate must have. The
    /// configuration offers the ALPN protocols `alpn`.
    pub(crate) fn dial(&self, host: &str, address: SocketAddr, is_url: bool, alpn: &[&str]) -> io::Result<Dial> {
        let name = parse_name(match &self.server_name {
            RequiredName::Default if !is_url => DEFAULT_SERVER_NAME,
            RequiredName::Default | RequiredName::Host => host,
            RequiredName::Given(name) => name,
        })?;
        let mut config = match &self.configs {
            Configs::Reloadable(tls) => {
                let dial = tls.outgoing(Outgoing::TypeByte { dc: DEFAULT_DATACENTER }).map_err(io::Error::other)?;
                Arc::unwrap_or_clone(dial.ok_or_else(|| io::Error::other("there is no CA"))?.config)
            }
            Configs::Fixed(configs, _) => (configs.0)(address, host),
        };
        // Disable resumption, because a resumed session reports the certificate from its original handshake, even long after the server has
        // renewed that certificate.
        config.resumption = Resumption::disabled();
        config.alpn_protocols = encode_alpn(alpn);
        Ok(Dial { config: Arc::new(config), name })
    }

    /// Checks that a new handshake would accept the server of an open connection, which was dialled as `name`.
    pub(crate) fn recheck(&self, name: &ServerName<'_>, server: &VerifiedPeer) -> Result<(), Error> {
        self.configs.recheck(server, |tls, now| tls.recheck_server(name, false, server, now))
    }
}

fn parse_name(name: &str) -> io::Result<ServerName<'static>> {
    let invalid = |_| {
        io::Error::other(format!(
            "no certificate can have the name {name:?}: give `domain_name` a DNS name or an IP address"
        ))
    };
    ServerName::try_from(name.to_owned()).map_err(invalid)
}

fn encode_alpn(names: &[&str]) -> Vec<Vec<u8>> {
    names.iter().map(|name| name.as_bytes().to_vec()).collect()
}

fn unusable(cause: impl Into<BoxError>) -> BuildError {
    BuildError::Certificates(cause.into())
}
