//! The root certificates and the configuration of the service mesh's certificate authority (CA), and the requests that change them.

use proconsul_msgpack::{GoStr, Time, Value, Wire};

use crate::{
    List, Map, Secret, Shared,
    query::{QueryMeta, WriteRequest},
    raft::RaftIndex,
    rpc::{has_query_meta, rpc_info},
    text_set::text_set,
};

/// A root CA certificate that the service mesh trusts.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct CaRoot {
    /// The root certificate's id: a digest of the certificate.
    #[wire("ID")]
    pub id: GoStr,
    /// Human-readable name of the root.
    pub name: GoStr,
    /// The root certificate's serial number.
    pub serial_number: u64,
    /// ID of the key that signs certificates under this root, as colon-separated hexadecimal bytes.
    #[wire("SigningKeyID")]
    pub signing_key_id: GoStr,
    /// The trust domain of the certificates under this root. Empty means the cluster's own trust domain.
    pub external_trust_domain: GoStr,
    /// Time from which the root certificate is valid.
    pub not_before: Time,
    /// Time at which the root certificate expires.
    pub not_after: Time,
    /// The certificate, in PEM format.
    pub root_cert: GoStr,
    /// PEM-encoded intermediate certificates between this root and the leaf certificates.
    pub intermediate_certs: List<GoStr>,
    /// The PEM-encoded signing certificate. This is a legacy field that is not used.
    #[wire(carrier)]
    pub signing_cert: GoStr,
    /// The PEM-encoded private key of the signing certificate. This is a legacy field that is not used.
    pub signing_key: Secret,
    /// True for the active root, under which new certificates are signed. Only one root is active.
    pub active: bool,
    /// Time at which another root replaced this root. It is Go's zero time while this root is active.
    pub rotated_out_at: Time,
    /// Type of the root's private key: `ec` or `rsa`.
    pub private_key_type: GoStr,
    /// Length of the root's private key, in bits.
    pub private_key_bits: i64,
    /// Raft indexes at which this record was created and last modified.
    #[wire(embed)]
    pub raft_index: RaftIndex,
}

/// Reply of `ConnectCA.Roots`.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct IndexedCaRoots {
    /// ID of the active root, under which new certificates are signed.
    #[wire("ActiveRootID")]
    pub active_root_id: GoStr,
    /// The cluster's own trust domain: `<cluster id>.consul`.
    pub trust_domain: GoStr,
    /// All trusted roots, including roots that have been rotated out. Private keys are omitted.
    pub roots: List<Shared<CaRoot>>,
    /// Query metadata, such as the index to use in the next blocking query and whether a leader is known.
    #[wire(embed)]
    pub query_meta: QueryMeta,
}

/// Configuration of the service mesh's CA: the provider that signs certificates, and its settings.
///
/// `ConnectCA.ConfigurationSet` receives it inside a [`CaRequest`], and `ConnectCA.ConfigurationGet` returns it.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct CaConfiguration {
    /// Id of the cluster, a UUID, from which its trust domain is made. The server chooses it, once.
    #[wire("ClusterID")]
    pub cluster_id: GoStr,
    /// The CA provider that signs certificates: `consul`, `vault` or `aws-pca`.
    #[wire(carrier)]
    pub provider: GoStr,
    /// Settings of the CA provider. `Debug` output hides them, because they include keys and tokens.
    pub config: Secret<Map<Value>>,
    /// State that the provider keeps for itself. Clients leave it nil.
    pub state: Secret<Map<GoStr>>,
    /// Allows a root rotation even if the old root cannot cross-sign the new root. Services may then reject each other's certificates for a
    /// while.
    pub force_without_cross_signing: bool,
    /// Raft indexes at which this record was created and last modified.
    #[wire(embed)]
    pub raft_index: RaftIndex,
}

/// State of the built-in `consul` CA provider. It is also a snapshot record.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct CaConsulProviderState {
    /// ID of this state: a hash of the provider's configuration.
    #[wire("ID", carrier)]
    pub id: GoStr,
    /// The PEM-encoded private key with which the provider signs certificates.
    pub private_key: Secret,
    /// The root certificate, in PEM format.
    pub root_cert: GoStr,
    /// In a secondary datacenter: the PEM-encoded intermediate certificate with which the provider signs.
    pub intermediate_cert: GoStr,
    /// Raft indexes at which this record was created and last modified.
    #[wire(embed)]
    pub raft_index: RaftIndex,
}

text_set! {
    /// Operation on the state of the service mesh's certificate authority.
    pub enum CaOp {
        /// Stores the CA's root certificates.
        SetRoots = "set-roots",
        /// Stores the CA configuration.
        SetConfig = "set-config",
        /// Stores the state of the built-in provider.
        SetProviderState = "set-provider-state",
        /// Removes the state of the built-in provider.
        DeleteProviderState = "delete-provider-state",
        /// Stores roots and configuration together.
        SetRootsAndConfig = "set-roots-config",
        /// Increments the built-in provider's serial number counter. Applying the Raft log entry returns the new number.
        IncrementProviderSerialNumber = "increment-provider-serial",
    }
}

/// Request of `ConnectCA.ConfigurationSet`, which carries a new CA configuration. As a Raft log entry, it can carry any change to the CA's
/// state.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct CaRequest {
    /// Operation to carry out. Clients leave it empty.
    pub op: CaOp,
    /// Datacenter that handles the request. Empty: the local datacenter.
    pub datacenter: GoStr,
    /// Check-and-set index: the roots are replaced only if their current index equals this value. Clients leave it zero.
    pub index: u64,
    /// The roots.
    pub roots: List<Shared<CaRoot>>,
    /// The CA configuration. If its modify index is not zero, it is stored only if the current configuration has the same modify index.
    pub config: Option<CaConfiguration>,
    /// State of the built-in provider.
    pub provider_state: Option<CaConsulProviderState>,
    /// The caller's ACL token.
    #[wire(embed)]
    pub write_request: WriteRequest,
}

text_set! {
    /// Operation on leaf certificates.
    pub enum CaLeafOp {
        /// Advances the index of leaf certificates. Applying the Raft log entry returns the new index.
        IncrementIndex = "increment-index",
    }
}

/// Raft log entry that is written when a leaf certificate is signed, so that each certificate gets its own Raft index.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct CaLeafRequest {
    /// Operation to carry out.
    pub op: CaLeafOp,
    /// Datacenter that handles the request. Empty: the local datacenter.
    pub datacenter: GoStr,
    /// The caller's ACL token. It is empty, because the leader creates this entry itself.
    #[wire(embed)]
    pub write_request: WriteRequest,
}

rpc_info!(write: CaRequest, CaLeafRequest);
has_query_meta!(IndexedCaRoots);
