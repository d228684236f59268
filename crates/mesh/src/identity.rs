//! Holds a service's own (leaf) certificate and the mesh's root certificates, and keeps both current by watching the Consul agent, which
//! renews them.
mod tls; // rustls configurations that use the current leaf and roots

use std::{
    fmt,
    sync::Arc,
    time::{Duration, SystemTime},
};

use proconsul_ca::SpiffeId;
use proconsul_tls::{internal::Pool, provider};
use rustls::{
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject},
    sign::CertifiedKey,
};
use serde::Deserialize;
use tokio::{sync::watch, task::JoinSet};
use tracing::Instrument;
use x509_parser::prelude::{FromDer, GeneralName, X509Certificate};

pub(crate) use self::tls::{ClientTls, ServiceName};
use crate::{
    Agent, DEFAULT_TENANT, Error,
    agent::{Reply, Request, or_default},
};

/// The maximum time by which a CA backdates a leaf certificate to allow for clock skew. Consul's built-in CA backdates by a minute, and
/// Vault by 30 s.
const BACKDATING_MAX: Duration = Duration::from_secs(60);

/// A service's mTLS credentials: its certificate with its key, and the trusted roots. Background tasks keep them current until this is
/// dropped.
pub(crate) struct Identity {
    pub(crate) service: String,
    leaf: watch::Receiver<Leaf>,
    roots: watch::Receiver<Roots>,
    /// The task that logs warnings about config entry settings that only a sidecar proxy would apply. It is aborted when this field is
    /// dropped.
    _warnings: JoinSet<()>,
}

impl Identity {
    pub(crate) async fn follow(agent: &Agent, service: String) -> Result<Arc<Self>, Error> {
        let roots = Request::new("agent/connect/ca/roots", "").by_owner("read the mesh's roots for", &service);
        let leaf = Request::new("agent/connect/ca/leaf/", &service).by_owner("get the certificate of", &service);
        let span = tracing::info_span!("identity", service);
        // Fetch the leaf certificate first. Once the CA has signed it, the list of roots cannot be empty.
        let leaf = follow(agent, &leaf, Leaf::read).instrument(span.clone()).await?;
        let roots = follow(agent, &roots, Roots::read).instrument(span).await?;
        let mut warnings = JoinSet::new();
        warnings.spawn(crate::ignored::follow_own_entries(agent.clone(), service.clone()));
        Ok(Arc::new(Self { service, leaf, roots, _warnings: warnings }))
    }

    /// Returns the local datacenter, as the service's own certificate names it.
    pub(crate) fn datacenter(&self) -> String {
        self.leaf.borrow().datacenter.clone()
    }
}

impl fmt::Debug for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Identity").field("service", &self.service).finish_non_exhaustive()
    }
}

/// Reads a resource from the agent, and decodes it with `read`. A background task keeps the value current for as long as the returned
/// receiver exists.
async fn follow<T: Send + Sync + 'static>(
    agent: &Agent,
    request: &Request,
    read: fn(&Reply) -> Result<T, Error>,
) -> Result<watch::Receiver<T>, Error> {
    let (first, mut source) = agent.watch(request).await?;
    let (sender, receiver) = watch::channel(read(&first)?);
    let following = async move {
        loop {
            tokio::select! {
                value = source.next(read) => drop(sender.send_replace(value)),
                () = sender.closed() => return,
            }
        }
    };
    tokio::spawn(following.in_current_span());
    Ok(receiver)
}

struct Leaf {
    pair: Arc<CertifiedKey>,
    datacenter: String,
    issued: SystemTime,
}

impl Leaf {
    fn read(reply: &Reply) -> Result<Self, Error> {
        #[derive(Deserialize)]
        struct Issued {
            #[serde(rename = "CertPEM")]
            chain: String,
            #[serde(rename = "PrivateKeyPEM")]
            key: String,
        }
        let Issued { chain, key } = reply.json()?;
        // The errors of a PEM parser may quote the key, so they are left out.
        Self::from_pem(&chain, &key)
            .ok_or_else(|| Error::Response("it has no service's certificate with its key".into()))
    }

    fn from_pem(chain: &str, key: &str) -> Option<Self> {
        let chain: Vec<_> = CertificateDer::pem_slice_iter(chain.as_bytes()).collect::<Result<_, _>>().ok()?;
        let datacenter = ServiceId::of(chain.first()?)?.datacenter;
        let (_, certificate) = X509Certificate::from_der(chain.first()?).ok()?;
        let valid_from = Duration::from_secs(certificate.validity().not_before.timestamp().try_into().unwrap_or(0));
        // Estimate the time of issue by undoing the CA's backdating. Cap it at the present, because the certificate has already been
        // issued.
        let issued = SystemTime::UNIX_EPOCH.checked_add(valid_from + BACKDATING_MAX)?.min(SystemTime::now());
        let key = PrivateKeyDer::from_pem_slice(key.as_bytes()).ok()?;
        Some(Self { pair: Arc::new(CertifiedKey::from_der(chain, key, provider()).ok()?), datacenter, issued })
    }
}

#[derive(Clone)]
struct Roots {
    pool: Pool,
    trust_domain: String,
}

impl Roots {
    fn read(reply: &Reply) -> Result<Self, Error> {
        #[derive(Deserialize)]
        #[serde(rename_all = "PascalCase")]
        struct Listed {
            trust_domain: String,
            #[serde(deserialize_with = "or_default")]
            roots: Vec<Root>,
        }
        #[derive(Deserialize)]
        #[serde(rename_all = "PascalCase")]
        struct Root {
            root_cert: String,
        }
        let Listed { trust_domain, roots } = reply.json()?;
        let pem: String = roots.into_iter().map(|root| root.root_cert + "\n").collect();
        let pool = Pool::from_pem(pem.as_bytes()).map_err(|error| Error::Response(error.to_string()))?;
        Ok(Self { pool, trust_domain })
    }
}

/// The SPIFFE ID of a service in the default namespace and partition.
pub(crate) struct ServiceId {
    trust_domain: String,
    datacenter: String,
    pub(crate) name: String,
}

impl ServiceId {
    /// Parses the SPIFFE ID in a certificate. Returns `None` unless the certificate has exactly one URI name, which identifies a service in
    /// the default namespace and partition.
    ///
    /// The subject and the DNS names are ignored, because whoever requests the certificate can choose them.
    pub(crate) fn of(certificate: &[u8]) -> Option<Self> {
        let (_, certificate) = X509Certificate::from_der(certificate).ok()?;
        let names = &certificate.subject_alternative_name().ok()??.value.general_names;
        let uris: Vec<_> = names.iter().filter(|name| matches!(name, GeneralName::URI(_))).collect();
        let [GeneralName::URI(uri)] = uris[..] else { return None };
        let id = SpiffeId::parse(uri).ok()?;
        let proconsul_ca::Identity::Service { namespace, datacenter, name } = id.identity else { return None };
        let is_default = namespace == DEFAULT_TENANT && id.partition == DEFAULT_TENANT;
        is_default.then_some(Self { trust_domain: id.host, datacenter, name })
    }
}
