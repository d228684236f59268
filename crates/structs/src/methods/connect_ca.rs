//! Methods of the `ConnectCA` RPC service: the certificate authority (CA) that signs the service mesh's certificates.

use proconsul_msgpack::{GoStr, Value};

use super::methods;
use crate::{
    connect_ca::{CaConfiguration, CaRequest, CaSignRequest, IndexedCaRoots, IssuedCert},
    query::DcSpecificRequest,
};

methods! { "ConnectCA" {
    /// Lists the CA root certificates that the service mesh trusts, without private keys.
    Roots(DcSpecificRequest) -> IndexedCaRoots;
    /// Signs a certificate of a service, an agent, a gateway or a server.
    Sign(CaSignRequest) -> IssuedCert;
    /// Signs the intermediate CA certificate of a secondary datacenter. The reply is PEM.
    SignIntermediate(CaSignRequest) -> GoStr;
    /// Reads the CA's provider and its settings.
    ConfigurationGet(DcSpecificRequest) -> CaConfiguration;
    /// Changes the CA's provider or its settings. The reply is nil.
    ConfigurationSet(CaRequest) -> Value;
} }
