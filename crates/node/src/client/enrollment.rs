//! The first certificate of a client agent, which it gets over type byte 7: the only route that needs no certificate.
//!
//! With `auto_encrypt` the agent proves its name by its ACL token, and with `auto_config` by a JWT. The private key never leaves the agent.
use std::{
    error::Error,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    time::Duration,
};

use bytes::Bytes;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use proconsul_ca::{KeyKind, Names, PrivateKey};
use proconsul_config::{AutoConfig, Enrollment, Loaded};
use proconsul_convert::{ConvertError, Mirror};
use proconsul_msgpack::{from_bytes, to_vec};
use proconsul_mux::{
    Route,
    driver::dial::{Via, dial_from},
    internal::InWords,
};
use proconsul_proto::{pbautoconf, pbconfig};
use proconsul_router::{Call, DIAL_TIMEOUT, ErrorChain, Router, internal::call_alone};
use proconsul_server::internal::discover;
use proconsul_structs::{
    Method, Secret, Token,
    auto_config::{AutoConfigRequest, AutoConfigResponse},
    connect_ca::{CaSignRequest, IndexedCaRoots, IssuedCert, SignedResponse},
    methods::{auto_config::InitialConfiguration, auto_encrypt::Sign},
    query::WriteRequest,
};
use proconsul_tls::{Outgoing, internal::unverified_dial};
use proconsul_types::internal::backoff::pause_after;
use prost::Message;
use tokio::{
    net::lookup_host,
    task::spawn_blocking,
    time::{sleep, timeout},
};

use super::certificates::Certificates;

/// Pause after the first round of the servers has failed. It doubles with each further round.
const PAUSE_FIRST: Duration = Duration::from_millis(250);

/// Longest pause between two rounds, without its random part.
const PAUSE_MAX: Duration = Duration::from_secs(30);

/// Time that one server has to reply. It may wait for a leader.
const CALL_TIME_MAX: Duration = Duration::from_secs(20);

/// Most addresses of one host name that are tried in a round.
const ADDRESSES_MAX: usize = 16;

/// Trust domain in the request of an agent that does not know the real one. The servers replace it.
const UNKNOWN_TRUST_DOMAIN: &str = "unknown";

/// Characters that are escaped in a segment of a SPIFFE ID.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');

/// Failure of an attempt, which is logged and repeated.
pub(super) type Failure = Box<dyn Error + Send + Sync>;

/// What the servers have issued to this agent.
#[derive(Clone)]
pub(super) struct Credentials {
    /// The certificate with its key; `None`: the servers have no certificate authority.
    pub(super) leaf: Option<IssuedCert>,
    /// Roots of the mesh.
    pub(super) roots: IndexedCaRoots,
    /// CAs of the servers' own certificates, as PEM.
    pub(super) cas: Vec<String>,
    /// The servers have `verify_server_hostname`.
    pub(super) verifies_hostname: bool,
    /// The configuration of `auto_config`, which has secrets.
    pub(super) config: Option<pbconfig::Config>,
}

impl TryFrom<pbautoconf::AutoConfigResponse> for Credentials {
    type Error = ConvertError;

    fn try_from(reply: pbautoconf::AutoConfigResponse) -> Result<Self, ConvertError> {
        let tls = reply.config.as_ref().and_then(|config| config.tls.as_ref());
        Ok(Self {
            verifies_hostname: tls.is_some_and(|tls| tls.verify_server_hostname),
            leaf: reply.certificate.map(IssuedCert::from_proto).transpose()?,
            roots: reply.ca_roots.map(IndexedCaRoots::from_proto).transpose()?.unwrap_or_default(),
            cas: reply.extra_ca_certificates,
            config: reply.config,
        })
    }
}

/// Asks the servers for a certificate.
pub(super) struct Enroller {
    pub(super) settings: Enrollment,
    pub(super) datacenter: String,
    node: String,
    /// `auto_config.server_addresses`, or else `retry_join`.
    hosts: Vec<String>,
    /// `ports.server`.
    server_port: u16,
    /// `bind_addr`, from which connections come.
    source: IpAddr,
}

impl Enroller {
    pub(super) fn new(config: &Loaded, settings: &Enrollment) -> Self {
        let retry_join = &config.gossip.lan.retry_join.addresses;
        Self {
            settings: settings.clone(),
            datacenter: config.server.datacenter.clone(),
            node: config.server.node_name.clone(),
            hosts: settings.auto_config.as_ref().map_or(retry_join, |it| &it.server_addresses).clone(),
            server_port: config.server.server_port,
            source: config.server.bind_addr,
        }
    }

    /// Makes a private key and the request for its certificate, both as PEM.
    pub(super) fn signing_request(&self, trust_domain: &str) -> Result<(Secret, String), proconsul_ca::Error> {
        let [datacenter, node] = [&self.datacenter, &self.node].map(|segment| utf8_percent_encode(segment, ESCAPED));
        let mut names = Names::of_uri(format!("spiffe://{trust_domain}/agent/client/dc/{datacenter}/id/{node}"));
        names.dns = vec!["localhost".to_owned()];
        names.dns.extend_from_slice(&self.settings.dns_sans);
        names.ips = vec![Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into()];
        names.ips.extend_from_slice(&self.settings.ip_sans);
        let key = PrivateKey::generate(KeyKind::P256)?;
        Ok((Secret::new(key.reveal_pem()?), key.request(&names)?))
    }

    /// Asks the servers in rounds until one has issued a certificate. `agent_token` returns the current agent token. The servers that
    /// `router` knows are asked before the configured ones.
    pub(super) async fn obtain(
        &self,
        certificates: &Certificates,
        agent_token: &(dyn Fn() -> Token + Sync),
        router: Option<&Router>,
    ) -> Credentials {
        let key = if self.settings.auto_config.is_some() { "auto_config" } else { "auto_encrypt" };
        let mut rounds = 0_u32;
        loop {
            let mut servers: Vec<_> = router.into_iter().flat_map(Router::view).filter_map(|it| it.address).collect();
            servers.extend(self.resolve_hosts().await);
            if servers.is_empty() {
                tracing::error!(key, "no server's address is known: set retry_join, or auto_config.server_addresses");
            }
            for server in servers {
                match Box::pin(self.ask(server, certificates, agent_token())).await {
                    Ok(credentials) => {
                        tracing::info!(key, %server, "the servers have issued this agent's certificate");
                        return credentials;
                    }
                    Err(error) => {
                        let error = ErrorChain(&*error).to_string();
                        tracing::error!(key, %server, ?error, "a server has not issued a certificate; trying again");
                    }
                }
            }
            rounds = rounds.saturating_add(1);
            sleep(pause_after(rounds, PAUSE_FIRST, PAUSE_MAX).mul_f64(1.0 + fastrand::f64())).await;
        }
    }

    async fn resolve_hosts(&self) -> Vec<SocketAddr> {
        let mut addresses = Vec::new();
        for entry in discover(&self.hosts, "lan").await {
            let (host, port) = split_port(&entry);
            // A port in `retry_join` is the gossip port.
            let port = port.filter(|_| self.settings.auto_config.is_some()).unwrap_or(self.server_port);
            match lookup_host((host, port)).await {
                Ok(found) => addresses.extend(found.take(ADDRESSES_MAX)),
                Err(error) => tracing::warn!(host, %error, "a server's name is not resolved"),
            }
        }
        addresses
    }

    async fn ask(&self, server: SocketAddr, certificates: &Certificates, token: Token) -> Result<Credentials, Failure> {
        let (key, csr) = self.signing_request(UNKNOWN_TRUST_DOMAIN)?;
        let mut credentials = match &self.settings.auto_config {
            Some(auto_config) => {
                let (datacenter, node) = (self.datacenter.clone(), self.node.clone());
                let jwt = intro_token(auto_config).await?;
                let request = pbautoconf::AutoConfigRequest { datacenter, node, jwt, csr, ..Default::default() };
                let request = to_vec(&AutoConfigRequest::try_from(Bytes::from(request.encode_to_vec()))?)?;
                let reply = self.call(server, certificates, InitialConfiguration::ROW.name, &request).await?;
                let AutoConfigResponse(message) = from_bytes(&reply)?;
                Credentials::try_from(pbautoconf::AutoConfigResponse::decode(message)?)?
            }
            None => {
                let datacenter = self.datacenter.as_str().into();
                let request =
                    to_vec(&CaSignRequest { datacenter, csr: csr.into(), write_request: WriteRequest { token } })?;
                let reply: SignedResponse =
                    from_bytes(&self.call(server, certificates, Sign::ROW.name, &request).await?)?;
                Credentials {
                    leaf: Some(reply.issued_cert),
                    roots: reply.connect_ca_roots,
                    cas: reply.manual_ca_roots.iter().flatten().map(ToString::to_string).collect(),
                    verifies_hostname: reply.verify_server_hostname,
                    config: None,
                }
            }
        };
        if let Some(leaf) = &mut credentials.leaf {
            leaf.private_key_pem = key;
        }
        Ok(credentials)
    }

    async fn call(
        &self,
        server: SocketAddr,
        certificates: &Certificates,
        method: &str,
        body: &[u8],
    ) -> Result<Bytes, Failure> {
        let tls = certificates.tls();
        let way = match tls.outgoing(Outgoing::TypeByte { dc: &self.datacenter })? {
            Some(verified) => verified,
            None if self.settings.auto_config.is_some() => return Err("auto_config needs verify_outgoing".into()),
            // The configuration has warned of this.
            None => unverified_dial(tls.settings().internal_rpc.min_version, server.ip())?,
        };
        let connection =
            dial_from(Some(self.source), &server.to_string(), Route::RpcInsecure, &Via::TypeByte(way), DIAL_TIMEOUT)
                .await?;
        let call = Call { method, body, timeout: Some(CALL_TIME_MAX), repeatable: false, caller: None };
        Ok(timeout(CALL_TIME_MAX, call_alone(InWords(connection), call)).await??)
    }
}

/// Returns the JWT. Its file is read at each attempt, because whoever provisions the machine may write it late.
async fn intro_token(settings: &AutoConfig) -> Result<String, Failure> {
    let Some(file) = settings.intro_token_file.clone().filter(|_| settings.intro_token.is_anonymous()) else {
        return Ok(settings.intro_token.reveal().to_string());
    };
    let text = spawn_blocking(move || {
        proconsul_config::internal::decode_text(&std::fs::read(file)?).map_err(std::io::Error::other)
    })
    .await?;
    match text.map_err(|error| format!("auto_config.intro_token_file cannot be read: {error}"))?.trim() {
        "" => Err("auto_config.intro_token_file is empty".into()),
        token => Ok(token.to_owned()),
    }
}

/// Splits `HOST`, `HOST:PORT`, an IPv6 address, or one in brackets with or without a port.
fn split_port(entry: &str) -> (&str, Option<u16>) {
    let with_port = entry.rsplit_once(':').filter(|_| entry.parse::<IpAddr>().is_err());
    let (host, port) = match with_port.and_then(|(host, port)| Some((host, port.parse().ok()?))) {
        Some((host, port)) => (host, Some(port)),
        None => (entry, None),
    };
    (host.trim_start_matches('[').trim_end_matches(']'), port)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_is_split_off_every_form_of_host() {
        for (entry, expected) in [
            ("a.example", ("a.example", None)),
            ("a.example:8301", ("a.example", Some(8301))),
            ("10.0.0.1:1", ("10.0.0.1", Some(1))),
            ("fd00::1", ("fd00::1", None)),
            ("[fd00::1]", ("fd00::1", None)),
            ("[fd00::1]:8300", ("fd00::1", Some(8300))),
        ] {
            assert_eq!(split_port(entry), expected, "{entry}");
        }
    }
}
