//! TLS contexts and transport sockets.
use std::collections::BTreeMap;

use proconsul_envoy::{
    core::{DataSource, TransportSocket, TypedExtensionConfig, transport_socket::ConfigType},
    matcher::string_matcher::MatchPattern,
    pack,
    tls::{
        CertificateValidationContext, CommonTlsContext, DownstreamTlsContext, SpiffeCertValidatorConfig,
        SubjectAltNameMatcher, TlsCertificate, TlsParameters, UpstreamTlsContext,
        common_tls_context::ValidationContextType, spiffe_cert_validator_config::TrustDomain,
        subject_alt_name_matcher::SanType, tls_parameters::TlsProtocol,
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
    Context, TranslateError,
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

/// Accepts the certificates that `roots` signed and that have one of `names` as an alternative name of one of the `types`.
/// Without `names`, every certificate of these roots is accepted.
pub(crate) fn validation(roots: DataSource, names: &[String], types: &[SanType]) -> CertificateValidationContext {
    let matcher = |name: &String, san_type: SanType| SubjectAltNameMatcher {
        san_type: san_type.into(),
        matcher: Some(string_matcher(MatchPattern::Exact(name.clone()))),
        ..Default::default()
    };
    let matchers = names.iter().flat_map(|name| types.iter().map(move |san_type| matcher(name, *san_type)));
    CertificateValidationContext {
        trusted_ca: Some(roots),
        match_typed_subject_alt_names: matchers.collect(),
        ..Default::default()
    }
}

/// A context that presents `leaf` and validates the other side as given.
pub(crate) fn leaf_context(
    leaf: &IssuedCert,
    validation: CertificateValidationContext,
    parameters: TlsParameters,
) -> CommonTlsContext {
    let (chain, key) = (join_pems([&leaf.cert_pem]), join_pems([leaf.private_key_pem.reveal()]));
    CommonTlsContext {
        tls_params: Some(parameters),
        tls_certificates: vec![certificate(inline(chain), inline(key))],
        validation_context_type: Some(ValidationContextType::ValidationContext(validation)),
        ..Default::default()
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
    /// The transport socket of a filter chain that terminates the mesh's mTLS with `leaf`. It accepts the certificates of this
    /// cluster and of `peers`, and offers `protocol` by ALPN; [`Protocol::Tcp`] offers nothing.
    pub(crate) fn inbound_mtls(
        &self,
        leaf: &IssuedCert,
        protocol: Protocol,
        peers: &[PeeringTrustBundle],
    ) -> TransportSocket {
        let validation =
            if peers.is_empty() { validation(inline(&self.roots), &[], &[]) } else { self.validation_by_domain(peers) };
        let parameters = mesh_parameters(self.mesh.and_then(|mesh| mesh.tls.as_ref()?.incoming.as_ref()));
        let common = leaf_context(leaf, validation, parameters);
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
    fn validation_by_domain(&self, peers: &[PeeringTrustBundle]) -> CertificateValidationContext {
        let mut roots: BTreeMap<_, _> = peers
            .iter()
            .filter(|peer| self.is_usable(peer))
            .map(|peer| (&peer.trust_domain, join_pems(&peer.root_pe_ms)))
            .collect();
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
        let roots = peer.map_or_else(|| self.roots.clone(), |peer| join_pems(&peer.root_pe_ms));
        if roots.is_empty() || peer.is_some_and(|peer| !self.is_usable(peer)) {
            // Envoy would not validate the upstream at all.
            return Err(TranslateError::Part(format!("there are no root certificates to validate {sni:?}")));
        }
        let leaf =
            self.leaf.ok_or_else(|| TranslateError::new(format!("there is no leaf certificate to dial {sni:?}")))?;
        let parameters = mesh_parameters(self.mesh.and_then(|mesh| mesh.tls.as_ref()?.outgoing.as_ref()));
        let common = leaf_context(leaf, validation(inline(roots), spiffe_ids, &[SanType::Uri]), parameters);
        Ok(upstream_socket(common, sni))
    }
}
