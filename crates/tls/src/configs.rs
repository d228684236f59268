//! Builds the complete set of rustls configurations (a *generation*) from files and settings. All of them are built before any is used,
//! so a faulty reload changes nothing.
use std::sync::Arc;

use rustls::{ServerConfig, sign::CertifiedKey};
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};

use crate::{
    Automatic, Expiry, Incoming, Place, Policy, Settings,
    automatic::Mesh,
    create,
    curves::{self, EcdhCurves},
    error::{Fault, LoadError, NotAServer},
    error_text::in_words,
    files::{self, Material},
    incoming,
    limits::Usage,
    outgoing::{Dials, Parts},
    pair::{BadPair, Pair},
    peer::PeerCertificate,
    pool::{Pool, has_name},
    provider,
};

/// The settings and file contents from which all rustls configurations are built. Equal sources give equal configurations.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ConfigInputs {
    pub(crate) settings: Settings,
    pub(crate) automatic: Automatic,
    pub(crate) mesh: Mesh,
    pub(crate) curves: EcdhCurves,
    /// Client certificates are optional wherever they would be required. A presented certificate is still verified.
    pub(crate) admits_anonymous_clients: bool,
    pub(crate) internal_rpc: Arc<Material>,
    pub(crate) grpc: Arc<Material>,
}

/// The rustls configurations for all listeners and outgoing connections, built from the settings and certificates in [`ConfigInputs`].
#[derive(Debug)]
pub(crate) struct Configs {
    pub(crate) source: ConfigInputs,
    pub(crate) capable: bool,
    pub(crate) dials: Dials,
    pub(crate) expiries: Vec<Expiry>,
    pub(crate) internal_rpc: ListenerCertificates,
    pub(crate) grpc: ListenerCertificates,
    type_byte: Option<Arc<ServerConfig>>,
    insecure: Option<Arc<ServerConfig>>,
    native: Option<Arc<ServerConfig>>,
    external: Option<Arc<ServerConfig>>,
    /// The gRPC port's configuration for peered clusters, which are recognized by the server name (SNI) that they dial.
    peering: Option<Arc<ServerConfig>>,
}

impl ConfigInputs {
    /// Reads the certificate, key and CA files that `settings` names for the server port and the gRPC port.
    pub(crate) fn read(
        mut settings: Settings,
        automatic: Automatic,
        mesh: Mesh,
        curves: EcdhCurves,
    ) -> Result<Self, LoadError> {
        let internal = &mut settings.internal_rpc;
        internal.verify_outgoing |= internal.verify_server_hostname; // documented so, see CVE-2018-19653
        settings.grpc.verify_outgoing = false;
        settings.grpc.verify_server_hostname = false;
        let internal_rpc = Material::read(&settings.internal_rpc).map_err(|fault| fault.at(Place::InternalRpc))?;
        let grpc = Material::read(&settings.grpc).map_err(|fault| fault.at(Place::Grpc))?;
        Ok(Self {
            settings,
            automatic,
            mesh,
            curves,
            admits_anonymous_clients: false,
            internal_rpc: Arc::new(internal_rpc),
            grpc: Arc::new(grpc),
        })
    }

    /// Returns true if `self` and `other` have the same settings and file contents. Certificates that were supplied in memory, such as
    /// those from auto-encrypt or the service mesh, are not compared.
    #[cfg(feature = "tokio")]
    pub(crate) fn is_configured_like(&self, other: &Self) -> bool {
        (&self.settings, &self.curves, &self.internal_rpc, &self.grpc)
            == (&other.settings, &other.curves, &other.internal_rpc, &other.grpc)
    }
}

/// One listener's certificates and CAs.
#[derive(Debug)]
pub(crate) struct ListenerCertificates {
    /// The certificate from `cert_file` and `key_file`.
    pub(crate) own: Option<Arc<CertifiedKey>>,
    /// The CAs from `ca_file` or `ca_path`. Only these can prove that a peer is a Consul server. A CA that was supplied in memory, as by
    /// auto-encrypt, cannot.
    manual: Option<Pool>,
    /// The CAs from the configured files, and those that were supplied in memory, as by auto-encrypt.
    pub(crate) combined: Option<Pool>,
    /// The CAs that verify client certificates: those from the configured files, those supplied in memory, and the service mesh's roots.
    of_clients: Option<Pool>,
}

impl ListenerCertificates {
    fn new(
        policy: &Policy,
        material: &Material,
        automatic: &[CertificateDer<'static>],
        mesh: &[CertificateDer<'static>],
        is_issued: bool,
    ) -> Result<Self, Fault> {
        let own = match (&material.pair, &policy.cert_file, &policy.key_file) {
            (Some(pair), Some(cert), Some(key)) => {
                let fault =
                    |why: BadPair| Fault::KeyPair { cert: cert.clone(), key: key.clone(), why: why.to_string() };
                Some(Arc::new(pair.certified().map_err(fault)?))
            }
            _ => None,
        };
        let manual = material.cas.clone().map(Pool::new).transpose()?;
        let combined = match (&manual, automatic.is_empty()) {
            (_, false) => Some(Pool::new(material.cas.iter().flatten().chain(automatic).cloned())?),
            (manual, true) => manual.clone(),
        };
        if policy.verify_incoming && combined.is_none() {
            return Err(Fault::IncomingWithoutCa);
        }
        if policy.verify_incoming && own.is_none() && !is_issued {
            return Err(Fault::IncomingWithoutCertificate);
        }
        if policy.verify_outgoing && combined.is_none() {
            return Err(Fault::OutgoingWithoutCa);
        }
        let of_clients = match mesh {
            [] => combined.clone(),
            _ => Some(Pool::new(material.cas.iter().flatten().chain(automatic).chain(mesh).cloned())?),
        };
        Ok(Self { own, manual, combined, of_clients })
    }

    /// Returns the CAs that verify the clients of this kind of handshake; `None` if it asks for no certificate.
    pub(crate) fn client_cas(&self, how: Incoming, policy: &Policy) -> Option<&Pool> {
        self.of_clients.as_ref().filter(|_| match how {
            Incoming::TypeByte | Incoming::Grpc => policy.verify_incoming,
            Incoming::Insecure => false,
            Incoming::Alpn => true,
        })
    }
}

impl Configs {
    /// Builds all configurations, or returns the first error.
    pub(crate) fn new(source: ConfigInputs) -> Result<Self, LoadError> {
        let automatic = |fault: Fault| fault.at(Place::Automatic);
        let (certificate, cas) = in_memory(source.automatic.pair.as_ref(), &source.automatic.cas).map_err(automatic)?;
        let (mesh_leaf, mesh_roots) = in_memory(source.mesh.leaf.as_ref(), &source.mesh.roots).map_err(automatic)?;
        let Settings { internal_rpc: policy, grpc: grpc_policy, alpn, .. } = &source.settings;
        let internal = |fault: Fault| fault.at(Place::InternalRpc);
        let external = |fault: Fault| fault.at(Place::Grpc);

        let provider = provider::with_suites(&policy.cipher_suites, policy.min_version).map_err(internal)?;
        let provider = curves::restrict(provider, &source.curves.internal_rpc, policy.min_version);
        // A client agent gets its certificate from the servers only after it has started, so it may have none yet.
        // Until then its listener accepts no TLS connection.
        let is_issued = policy.use_auto_cert;
        let listener =
            ListenerCertificates::new(policy, &source.internal_rpc, &cas, &mesh_roots, is_issued).map_err(internal)?;
        let shown = listener.own.as_ref().or(certificate.as_ref());
        let capable = listener.combined.is_some() && shown.is_some();
        let anonymous = source.admits_anonymous_clients;
        let server = |how, alpn: &[&'static str]| {
            let demand = listener.client_cas(how, policy);
            let config = |shown| incoming::config(provider.clone(), policy.min_version, shown, demand, anonymous, alpn);
            shown.map(config).transpose().map_err(internal)
        };
        let type_byte = server(Incoming::TypeByte, &[])?;
        let insecure = server(Incoming::Insecure, &[])?;
        let native = if listener.of_clients.is_some() { server(Incoming::Alpn, alpn)? } else { None };
        let dials = Dials::new(&Parts {
            provider: &provider,
            min: policy.min_version,
            certificate: if is_issued { shown } else { listener.own.as_ref() },
            pool: listener.combined.as_ref(),
            verify_outgoing: policy.verify_outgoing,
            verify_server_hostname: policy.verify_server_hostname,
            capable,
            alpn,
        })
        .map_err(internal)?;

        let grpc_provider =
            provider::with_suites(&grpc_policy.cipher_suites, grpc_policy.min_version).map_err(external)?;
        let grpc_provider = curves::restrict(grpc_provider, &source.curves.grpc, grpc_policy.min_version);
        let grpc_listener =
            ListenerCertificates::new(grpc_policy, &source.grpc, &cas, &mesh_roots, is_issued).map_err(external)?;
        let grpc_automatic = mesh_leaf.as_ref().or(certificate.as_ref()).filter(|_| grpc_policy.use_auto_cert);
        let grpc_shown = grpc_listener.own.as_ref().or(grpc_automatic);
        let grpc_demanded = grpc_listener.client_cas(Incoming::Grpc, grpc_policy);
        let grpc_server = |shown, demand| {
            incoming::config(
                grpc_provider.clone(),
                grpc_policy.min_version,
                shown,
                demand,
                anonymous,
                &[incoming::GRPC_ALPN],
            )
        };
        let external_config =
            grpc_shown.map(|shown| grpc_server(shown, grpc_demanded)).transpose().map_err(external)?;
        let peering = mesh_leaf.as_ref().map(|shown| grpc_server(shown, None)).transpose().map_err(external)?;

        let expiry = |place, own: Option<&Arc<CertifiedKey>>, shown: Option<&Arc<CertifiedKey>>| {
            shown.and_then(|shown| Expiry::of(place, own.is_none(), &shown.cert))
        };
        let expiries = [
            expiry(Place::InternalRpc, listener.own.as_ref(), shown),
            expiry(Place::Grpc, grpc_listener.own.as_ref(), grpc_shown),
        ];
        let expiries = expiries.into_iter().flatten().collect();
        Ok(Self {
            capable,
            dials,
            expiries,
            type_byte,
            insecure,
            native,
            external: external_config,
            peering,
            internal_rpc: listener,
            grpc: grpc_listener,
            source,
        })
    }

    pub(crate) fn incoming(&self, how: Incoming) -> Option<&Arc<ServerConfig>> {
        match how {
            Incoming::TypeByte => self.type_byte.as_ref(),
            Incoming::Insecure => self.insecure.as_ref(),
            Incoming::Alpn => self.native.as_ref(),
            Incoming::Grpc => self.external.as_ref(),
        }
    }

    /// Returns the configuration for a client of the gRPC port that dials the server name (SNI) reserved for cluster peering; `None` for
    /// any other name.
    pub(crate) fn peering_for(&self, server_name: Option<&str>) -> Option<&Arc<ServerConfig>> {
        server_name.filter(|name| name.eq_ignore_ascii_case(&self.source.mesh.peering_name))?;
        self.peering.as_ref()
    }

    /// Checks that the holder of `chain` is a server of this datacenter.
    pub(crate) fn authorize(&self, chain: &[CertificateDer<'_>], now: UnixTime) -> Result<(), NotAServer> {
        let settings = &self.source.settings;
        if !(settings.internal_rpc.verify_incoming && settings.internal_rpc.verify_server_hostname) {
            return Ok(());
        }
        let expected = settings.server_name();
        let not = |why: String| NotAServer { expected: expected.clone(), why };
        let [leaf, intermediates @ ..] = chain else { return Err(not("no verified chains".into())) };
        let Some(pool) = &self.internal_rpc.manual else {
            return Err(not("there is no CA of a file to check it against".into()));
        };
        pool.verify(leaf, intermediates, Usage::Client, now).map_err(|error| not(in_words(&error)))?;
        let name = ServerName::try_from(expected.as_str()).map_err(|_| not("that is no DNS name".into()))?;
        has_name(leaf, &name).map_err(|_| not(has_instead(chain)))
    }

    /// Returns the files and folders to watch.
    pub(crate) fn files(&self) -> Vec<std::path::PathBuf> {
        let mut files = files::named(&self.source.settings.internal_rpc);
        files.extend(files::named(&self.source.settings.grpc));
        files.sort();
        files.dedup();
        files
    }
}

fn has_instead(chain: &[CertificateDer<'_>]) -> String {
    match PeerCertificate::of(chain) {
        Some(peer) if !peer.names.is_empty() => format!("the certificate is valid for {}", peer.names.join(", ")),
        _ => "the certificate carries no name".into(),
    }
}

/// A certificate and CAs from memory, parsed for rustls.
type Parsed = (Option<Arc<CertifiedKey>>, Vec<CertificateDer<'static>>);

fn in_memory(pair: Option<&create::Pair>, pems: &[String]) -> Result<Parsed, Fault> {
    let certificate = match pair {
        Some(pair) => {
            let pair = Pair::from_pem(pair.cert_pem.as_bytes(), pair.key_pem.as_bytes());
            let certified =
                pair.and_then(|pair| pair.certified()).map_err(|why| Fault::PairInMemory(why.to_string()))?;
            Some(Arc::new(certified))
        }
        None => None,
    };
    let mut cas = Vec::new();
    for pem in pems {
        cas.extend(files::certificates(pem.as_bytes(), "an automatic CA")?);
    }
    Ok((certificate, cas))
}
