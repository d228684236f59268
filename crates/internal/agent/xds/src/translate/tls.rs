//! TLS contexts and transport sockets.
use std::collections::BTreeMap;

use proconsul_envoy::{
    core::{DataSource, TransportSocket, TypedExtensionConfig, transport_socket::ConfigType},
    matcher::string_matcher::MatchPattern,
    pack,
    tls::{
        CertificateValidationContext, CommonTlsContext, DownstreamTlsContext, SpiffeCertValidatorConfig,
        SubjectAltNameMatcher, TlsCertificate, TlsParameters, UpstreamTlsContext,
        common_tls_context::{CombinedCertificateValidationContext, ValidationContextType},
        secret,
        spiffe_cert_validator_config::TrustDomain,
        subject_alt_name_matcher::SanType,
        tls_parameters::TlsProtocol,
    },
};
use proconsul_msgpack::GoStr;
use proconsul_proto::pbpeering::PeeringTrustBundle;
use proconsul_structs::{
    config_entry::{MeshDirectionalTlsConfig, TlsVersion},
    connect_ca::IssuedCert,
};
use prost_types::Any;
use x509_parser::pem::Pem;

use super::{
    Context, TranslateError, secrets,
    settings::Protocol,
    validation::syntax::check_sni,
    values::{inline, items, string_matcher},
};

/// Cipher suites by the IANA name that config entries use, with the name that Envoy uses.
const CIPHER_SUITES: [(&str, &str); 14] = [
    ("TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA", "ECDHE-ECDSA-AES128-SHA"),
    ("TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256", "ECDHE-ECDSA-AES128-GCM-SHA256"),
    ("TLS_ECDHE_ECDSA_WITH_AES_256_CBC_SHA", "ECDHE-ECDSA-AES256-SHA"),
    ("TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384", "ECDHE-ECDSA-AES256-GCM-SHA384"),
    ("TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256", "ECDHE-ECDSA-CHACHA20-POLY1305"),
    ("TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA", "ECDHE-RSA-AES128-SHA"),
    ("TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256", "ECDHE-RSA-AES128-GCM-SHA256"),
    ("TLS_ECDHE_RSA_WITH_AES_256_CBC_SHA", "ECDHE-RSA-AES256-SHA"),
    ("TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384", "ECDHE-RSA-AES256-GCM-SHA384"),
    ("TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256", "ECDHE-RSA-CHACHA20-POLY1305"),
    ("TLS_RSA_WITH_AES_128_CBC_SHA", "AES128-SHA"),
    ("TLS_RSA_WITH_AES_128_GCM_SHA256", "AES128-GCM-SHA256"),
    ("TLS_RSA_WITH_AES_256_CBC_SHA", "AES256-SHA"),
    ("TLS_RSA_WITH_AES_256_GCM_SHA384", "AES256-GCM-SHA384"),
];

/// Converts the TLS versions and cipher suites of a config entry.
pub(crate) fn parameters(min: &TlsVersion, max: &TlsVersion, cipher_suites: &[GoStr]) -> TlsParameters {
    let protocol = |version: &TlsVersion| match version {
        TlsVersion::Tls1_0 => TlsProtocol::TlSv10,
        TlsVersion::Tls1_1 => TlsProtocol::TlSv11,
        TlsVersion::Tls1_2 => TlsProtocol::TlSv12,
        TlsVersion::Tls1_3 => TlsProtocol::TlSv13,
        _ => TlsProtocol::TlsAuto,
    };
    let known = cipher_suites.iter().filter_map(|suite| CIPHER_SUITES.iter().find(|(name, _)| suite == name));
    TlsParameters {
        tls_minimum_protocol_version: protocol(min).into(),
        tls_maximum_protocol_version: protocol(max).into(),
        cipher_suites: known.map(|(_, name)| (*name).to_owned()).collect(),
        ..Default::default()
    }
}

/// Returns the parameters of a client of a server outside the mesh, which may require TLS 1.3. As a client, Envoy offers at most TLS 1.2
/// by default.
pub(crate) fn up_to_tls_1_3() -> TlsParameters {
    TlsParameters { tls_maximum_protocol_version: TlsProtocol::TlSv13.into(), ..Default::default() }
}

/// Joins PEM blocks so that each one ends with a newline.
pub(crate) fn join_pems<T: AsRef<[u8]>>(pems: impl IntoIterator<Item = T>) -> String {
    let mut joined = String::new();
    for pem in pems {
        joined.push_str(&String::from_utf8_lossy(pem.as_ref()));
        if !joined.is_empty() && !joined.ends_with('\n') {
            joined.push('\n');
        }
    }
    joined
}

/// The protocols that a listener offers by ALPN.
pub(crate) fn alpn_protocols(protocol: Protocol) -> Vec<String> {
    let names: &[&str] = match protocol {
        Protocol::Tcp => &[],
        Protocol::Http => &["http/1.1"],
        Protocol::Http2 | Protocol::Grpc => &["h2", "http/1.1"],
    };
    names.iter().map(|name| (*name).to_owned()).collect()
}

/// A certificate chain with its key.
pub(crate) fn certificate(chain: DataSource, private_key: DataSource) -> TlsCertificate {
    TlsCertificate { certificate_chain: Some(chain), private_key: Some(private_key), ..Default::default() }
}

/// A leaf with its key.
pub(super) fn leaf_certificate(leaf: &IssuedCert) -> TlsCertificate {
    certificate(inline(join_pems([&leaf.cert_pem])), inline(join_pems([leaf.private_key_pem.reveal()])))
}

/// Accepts the certificates that `roots` signed and that have one of `names` as an alternative name of one of the `types`.
/// Without `names`, every certificate of these roots is accepted.
pub(crate) fn validation(roots: DataSource, names: &[String], types: &[SanType]) -> CertificateValidationContext {
    CertificateValidationContext {
        trusted_ca: Some(roots),
        match_typed_subject_alt_names: name_matchers(names, types),
        ..Default::default()
    }
}

fn name_matchers(names: &[String], types: &[SanType]) -> Vec<SubjectAltNameMatcher> {
    let matcher = |name: &String, san_type: SanType| SubjectAltNameMatcher {
        san_type: san_type.into(),
        matcher: Some(string_matcher(MatchPattern::Exact(name.clone()))),
        ..Default::default()
    };
    names.iter().flat_map(|name| types.iter().map(move |san_type| matcher(name, *san_type))).collect()
}

/// The roots against which a TLS context of the mesh validates the other side.
#[derive(Clone, Copy)]
enum Roots<'a> {
    /// The roots of this cluster.
    Local,
    /// The roots of one peer.
    Peer(&'a PeeringTrustBundle),
    /// The roots of this cluster and of these peers, each only for its own trust domain.
    ByDomain(&'a [&'a PeeringTrustBundle]),
}

impl Roots<'_> {
    fn secret_name(self) -> String {
        match self {
            Self::Local => secrets::ROOTS.to_owned(),
            Self::Peer(peer) => secrets::peer_roots_name(peer),
            Self::ByDomain(peers) => secrets::domain_roots_name(peers),
        }
    }
}

/// The transport socket of a cluster.
pub(crate) fn upstream_socket(common: CommonTlsContext, sni: String) -> TransportSocket {
    socket(pack(&UpstreamTlsContext { common_tls_context: Some(common), sni, ..Default::default() }))
}

/// The transport socket of a filter chain.
pub(crate) fn downstream_socket(common: CommonTlsContext, requires_client_certificate: bool) -> TransportSocket {
    socket(pack(&DownstreamTlsContext {
        common_tls_context: Some(common),
        require_client_certificate: Some(requires_client_certificate),
        ..Default::default()
    }))
}

fn socket(context: Any) -> TransportSocket {
    TransportSocket { name: "tls".to_owned(), config_type: Some(ConfigType::TypedConfig(context)) }
}

fn mesh_parameters(config: Option<&MeshDirectionalTlsConfig>) -> TlsParameters {
    let convert = |config: &MeshDirectionalTlsConfig| {
        let known = parameters(&config.tls_min_version, &config.tls_max_version, items(&config.cipher_suites));
        TlsParameters { ecdh_curves: super::newer::ecdh_curves(config), ..known }
    };
    config.map(convert).unwrap_or_default()
}

impl Context<'_> {
    /// A context that presents `leaf`, and accepts the certificates of `roots` that have one of `spiffe_ids`, or all if there is no ID.
    fn leaf_context(
        &self,
        leaf: &IssuedCert,
        roots: Roots<'_>,
        spiffe_ids: &[String],
        parameters: TlsParameters,
    ) -> CommonTlsContext {
        let trusted = || match roots {
            Roots::Local => validation(inline(&self.roots), &[], &[]),
            Roots::Peer(peer) => validation(inline(join_pems(&peer.root_pe_ms)), &[], &[]),
            Roots::ByDomain(peers) => self.validation_by_domain(peers),
        };
        let match_typed_subject_alt_names = name_matchers(spiffe_ids, &[SanType::Uri]);
        let mut common = CommonTlsContext { tls_params: Some(parameters), ..Default::default() };
        if self.snapshot.environment.inline_certificates {
            let validation = CertificateValidationContext { match_typed_subject_alt_names, ..trusted() };
            common.tls_certificates = vec![leaf_certificate(leaf)];
            common.validation_context_type = Some(ValidationContextType::ValidationContext(validation));
            return common;
        }
        let leaf =
            self.secrets.refer_to(secrets::leaf_name(leaf), || secret::Type::TlsCertificate(leaf_certificate(leaf)));
        let roots = self.secrets.refer_to(roots.secret_name(), || secret::Type::ValidationContext(trusted()));
        common.tls_certificate_sds_secret_configs = vec![leaf];
        common.validation_context_type = Some(if spiffe_ids.is_empty() {
            ValidationContextType::ValidationContextSdsSecretConfig(roots)
        } else {
            // The IDs stay in the cluster, so that all clusters share the secret. Envoy merges the two parts.
            let names = CertificateValidationContext { match_typed_subject_alt_names, ..Default::default() };
            ValidationContextType::CombinedValidationContext(CombinedCertificateValidationContext {
                default_validation_context: Some(names),
                validation_context_sds_secret_config: Some(roots),
                ..Default::default()
            })
        });
        common
    }

    /// The context with which an ingress gateway or an API gateway presents `leaf` to clients outside the mesh.
    pub(crate) fn edge_tls(&self, leaf: &IssuedCert, parameters: TlsParameters) -> CommonTlsContext {
        self.leaf_context(leaf, Roots::Local, &[], parameters)
    }

    /// The transport socket of a filter chain that terminates the mesh's mTLS with `leaf`. It accepts the certificates of this
    /// cluster and of `peers`, and offers `protocol` by ALPN; [`Protocol::Tcp`] offers nothing.
    pub(crate) fn inbound_mtls(
        &self,
        leaf: &IssuedCert,
        protocol: Protocol,
        peers: &[PeeringTrustBundle],
    ) -> TransportSocket {
        let usable: Vec<_> = peers.iter().filter(|peer| self.is_usable(peer)).collect();
        let roots = if peers.is_empty() { Roots::Local } else { Roots::ByDomain(&usable) };
        let parameters = mesh_parameters(self.mesh.and_then(|mesh| mesh.tls.as_ref()?.incoming.as_ref()));
        let common = self.leaf_context(leaf, roots, &[], parameters);
        downstream_socket(CommonTlsContext { alpn_protocols: alpn_protocols(protocol), ..common }, true)
    }

    /// Returns true if Envoy can load a peer's trust bundle. Otherwise it would reject the listener that has the intentions.
    fn is_usable(&self, peer: &PeeringTrustBundle) -> bool {
        let roots = join_pems(&peer.root_pe_ms);
        let mut blocks = Pem::iter_from_buffer(roots.as_bytes()).peekable();
        let is_usable = !peer.trust_domain.is_empty()
            && blocks.peek().is_some()
            && blocks.all(|block| block.is_ok_and(|block| block.label == "CERTIFICATE" && block.parse_x509().is_ok()));
        if !is_usable {
            self.warnings
                .add(format!("the peer {:?} is not trusted, because its trust bundle is invalid", peer.peer_name));
        }
        is_usable
    }

    /// Checks a certificate only against the roots of the trust domain that it names. One list of all roots would let a peer's CA
    /// issue certificates for local services.
    fn validation_by_domain(&self, peers: &[&PeeringTrustBundle]) -> CertificateValidationContext {
        let mut roots: BTreeMap<_, _> =
            peers.iter().map(|peer| (&peer.trust_domain, join_pems(&peer.root_pe_ms))).collect();
        // Inserted last, so that a peer that claims the local trust domain cannot replace the local roots.
        roots.insert(&self.trust_domain, self.roots.clone());
        let domain = |(name, roots): (&String, String)| TrustDomain {
            name: name.clone(),
            trust_bundle: Some(inline(roots)),
            ..Default::default()
        };
        let validator =
            SpiffeCertValidatorConfig { trust_domains: roots.into_iter().map(domain).collect(), ..Default::default() };
        let name = "envoy.tls.cert_validator.spiffe".to_owned();
        CertificateValidationContext {
            custom_validator_config: Some(TypedExtensionConfig { name, typed_config: Some(pack(&validator)) }),
            ..Default::default()
        }
    }

    /// The transport socket of a cluster in the mesh. It presents the proxy's leaf, and accepts one of `spiffe_ids`, signed by the
    /// roots of `peer` or else of this cluster.
    pub(crate) fn outbound_mtls(
        &self,
        sni: String,
        spiffe_ids: &[String],
        peer: Option<&PeeringTrustBundle>,
    ) -> Result<TransportSocket, TranslateError> {
        check_sni(&sni)?;
        if peer.map_or(self.roots.is_empty(), |peer| !self.is_usable(peer)) {
            // Envoy would not validate the upstream at all.
            return Err(TranslateError::Part(format!("there are no root certificates to validate {sni:?}")));
        }
        let leaf =
            self.leaf.ok_or_else(|| TranslateError::new(format!("there is no leaf certificate to dial {sni:?}")))?;
        let tls = self.mesh.and_then(|mesh| mesh.tls.as_ref());
        let mut parameters = mesh_parameters(tls.and_then(|tls| tls.outgoing.as_ref()));
        let mut directions = tls.into_iter().flat_map(|tls| [&tls.incoming, &tls.outgoing]).flatten();
        // As a client, Envoy offers at most TLS 1.2 by default, so no handshake would succeed.
        if parameters.tls_maximum_protocol_version() == TlsProtocol::TlsAuto
            && directions.any(|direction| direction.tls_min_version == TlsVersion::Tls1_3)
        {
            parameters.set_tls_maximum_protocol_version(TlsProtocol::TlSv13);
        }
        let common = self.leaf_context(leaf, peer.map_or(Roots::Local, Roots::Peer), spiffe_ids, parameters);
        Ok(upstream_socket(common, sni))
    }
}
