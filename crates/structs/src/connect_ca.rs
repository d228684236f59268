//! ConnectCA, the mesh's certificate authority, and AutoEncrypt, through which an agent without a certificate gets one from that CA.

mod certificate; // requests to sign certificates, and signed ones
mod roots; // trusted roots, and the configuration of the authority

pub use certificate::{CaSignRequest, IssuedCert, SignedResponse};
pub use roots::{
    CaConfiguration, CaConsulProviderState, CaLeafOp, CaLeafRequest, CaOp, CaRequest, CaRoot, IndexedCaRoots,
};
