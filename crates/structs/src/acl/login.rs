//! The requests of ACL login, which exchanges an external credential such as a JWT for an ACL token, and of logout, which deletes that
//! token.

use proconsul_msgpack::{GoStr, Wire};

use crate::{Map, Secret, query::WriteRequest, rpc::rpc_info};

/// The credential that a caller presents to log in, and the auth method that validates it.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct AclLoginParams {
    /// Name of the auth method that validates the bearer token.
    pub auth_method: GoStr,
    /// The credential: a JWT, or a signed AWS request.
    pub bearer_token: Secret,
    /// Metadata that is added to the description of the new ACL token.
    pub meta: Map<GoStr>,
}

/// Request of `ACL.Login`, which exchanges an external credential for a new ACL token. The reply is that token.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct AclLoginRequest {
    /// The credential to log in with. A request in which this is nil is rejected.
    pub auth: Option<AclLoginParams>,
    /// Datacenter that handles the request. Empty: the local datacenter.
    pub datacenter: GoStr,
    /// The caller's ACL token. It must be empty, because a caller that logs in has no token yet.
    #[wire(embed)]
    pub write_request: WriteRequest,
}

/// Request of `ACL.Logout`, which deletes the caller's own token. That token must have been created by a login. The reply is true.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct AclLogoutRequest {
    /// Datacenter that handles the request. Empty: the local datacenter.
    pub datacenter: GoStr,
    /// The caller's ACL token, which is the token to delete.
    #[wire(embed)]
    pub write_request: WriteRequest,
}

rpc_info!(write: AclLoginRequest, AclLogoutRequest);
