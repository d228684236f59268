//! The request that asks the service mesh's certificate authority to sign a certificate, and the replies that carry the signed certificate.

use proconsul_msgpack::{GoStr, Time, Wire};

use super::IndexedCaRoots;
use crate::{List, Secret, query::WriteRequest, raft::RaftIndex, rpc::rpc_info, service::ServiceKind};

/// A request to sign a certificate.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct CaSignRequest {
    /// Datacenter that handles the request. For `AutoEncrypt.Sign`, it must be the receiving server's datacenter.
    pub datacenter: GoStr,
    /// Certificate signing request, in PEM format.
    #[wire("CSR")]
    pub csr: GoStr,
    /// The caller's ACL token.
    #[wire(embed)]
    pub write_request: WriteRequest,
}

/// Reply of `ConnectCA.Sign`: a service mesh leaf certificate.
///
/// Only the identity fields for the certificate's subject (a service, an agent, a server or a gateway) are set.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct IssuedCert {
    /// The certificate's serial number, as colon-separated hexadecimal bytes.
    pub serial_number: GoStr,
    /// The PEM-encoded certificate, followed by any intermediate certificates.
    #[wire("CertPEM")]
    pub cert_pem: GoStr,
    /// The certificate's PEM-encoded private key. Agents fill it in; servers never see it.
    #[wire("PrivateKeyPEM")]
    pub private_key_pem: Secret,
    /// Name of the service, if the certificate is for a service.
    pub service: GoStr,
    /// The SPIFFE URI in the certificate, if the certificate is for a service.
    #[wire("ServiceURI")]
    pub service_uri: GoStr,
    /// The agent's node name, if the certificate is for an agent.
    pub agent: GoStr,
    /// The SPIFFE URI in the certificate, if the certificate is for an agent.
    #[wire("AgentURI")]
    pub agent_uri: GoStr,
    /// The SPIFFE URI in the certificate, if the certificate is for a server.
    #[wire("ServerURI")]
    pub server_uri: GoStr,
    /// The kind of gateway, if the certificate is for a gateway.
    pub kind: ServiceKind,
    /// The SPIFFE URI in the certificate, if the certificate is for a gateway.
    #[wire("KindURI")]
    pub kind_uri: GoStr,
    /// Time from which the certificate is valid.
    pub valid_after: Time,
    /// Time at which the certificate expires.
    pub valid_before: Time,
    /// The Raft index at which the certificate was signed.
    #[wire(embed)]
    pub raft_index: RaftIndex,
}

/// Reply of `AutoEncrypt.Sign`: an agent's signed certificate, with the CA roots and TLS settings that the agent needs to use it.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct SignedResponse {
    /// The certificate.
    pub issued_cert: IssuedCert,
    /// The root certificates of the service mesh's CA.
    #[wire("ConnectCARoots")]
    pub connect_ca_roots: IndexedCaRoots,
    /// Additional PEM-encoded CA certificates that the servers are configured to trust, besides the service mesh's roots.
    #[wire("ManualCARoots")]
    pub manual_ca_roots: List<GoStr>,
    /// The gossip encryption key. Newer Consul versions leave it empty.
    pub gossip_key: Secret,
    /// If true, the agent must verify that a server's certificate has a Consul server's host name.
    pub verify_server_hostname: bool,
}

rpc_info! { write: CaSignRequest }
