//! The server's own certificate, by which peers and data planes know it.
use std::time::Duration;

use proconsul_ca::{Certificate, Csr, KeyKind, Names, PrivateKey};
use proconsul_msgpack::GoStr;
use proconsul_netrpc::Fault;
use proconsul_structs::{
    Secret,
    connect_ca::{CaRoot, CaSignRequest},
    methods::connect_ca::Sign,
    query::WriteRequest,
};

use super::{StoredCa, authority::Authority, fault, now};
use crate::Services;

/// Part of its lifetime after which a leaf is renewed, in per cent. Each server picks one, so that they do not ask together.
const RENEWAL_PERCENT: std::ops::Range<i64> = 60..90;

/// Least time for which a leaf is used, however short its life.
const USE_SECS_MIN: i64 = 10;

/// Returns the name under which peers dial the servers of a datacenter.
pub fn peering_server_name(datacenter: &str, trust_domain: &str) -> String {
    format!("server.{datacenter}.peering.{trust_domain}")
}

/// Source of a leaf's serial number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Serial {
    /// The log, through the leader.
    Logged,
    /// A random number above all that the log gives out. The store stays as it is.
    Random,
}

/// Leaf of this server with its key.
#[derive(Clone, Debug)]
pub struct ServerLeaf {
    /// The leaf and its intermediates, as PEM.
    pub chain: String,
    /// Private key, as PEM.
    pub key: Secret<String>,
    /// Host name in the leaf: see [`peering_server_name`].
    pub name: String,
    /// Ids of the root and of the signing key at the time of the request.
    issuer: Option<[GoStr; 2]>,
    renew_at: i64,
}

impl ServerLeaf {
    /// Makes a key, and has it signed.
    ///
    /// # Errors
    /// There is no leader or no authority, or the servers' token is not there yet.
    pub async fn obtain(services: &Services, stored: &StoredCa, serial: Serial) -> Result<Self, Fault> {
        let (datacenter, trust_domain) = (&services.context.datacenter, stored.trust_domain()?);
        let name = peering_server_name(&datacenter.to_str_lossy(), &trust_domain);
        let uri = format!("spiffe://{trust_domain}/agent/server/dc/{datacenter}");
        let key = PrivateKey::generate(KeyKind::P256).map_err(fault)?;
        let csr = key.request(&Names { dns: vec![name.clone()], ..Names::of_uri(uri) }).map_err(fault)?;
        let chain = match serial {
            Serial::Logged => {
                let write_request = WriteRequest { token: services.acl.server_token() };
                let request = CaSignRequest { datacenter: datacenter.clone(), csr: csr.into(), write_request };
                services.calls.send::<Sign>(&request).await?.cert_pem.to_string()
            }
            Serial::Random => {
                let csr = Csr::parse(csr.as_bytes()).and_then(Csr::verify).map_err(fault)?;
                Authority::of(services, stored)?.leaf(services, csr, Some(fastrand::u64(1 << 63..))).await?.pem
            }
        };
        let terms = Certificate::parse(chain.as_bytes()).map_err(fault)?.terms;
        let due = terms.not_before + (terms.not_after - terms.not_before) * fastrand::i64(RENEWAL_PERCENT) / 100;
        let key = Secret::new(key.reveal_pem().map_err(fault)?);
        Ok(Self { chain, key, name, issuer: stored.active().map(issuer), renew_at: due.max(now() + USE_SECS_MIN) })
    }

    /// Returns the time until this leaf should be replaced: zero once another key signs.
    pub fn renew_in(&self, stored: &StoredCa) -> Duration {
        if self.issuer != stored.active().map(issuer) {
            return Duration::ZERO;
        }
        Duration::from_secs(u64::try_from(self.renew_at - now()).unwrap_or(0))
    }
}

fn issuer(root: &CaRoot) -> [GoStr; 2] {
    [root.id.clone(), root.signing_key_id.clone()]
}
