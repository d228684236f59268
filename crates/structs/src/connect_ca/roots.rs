//! Trusted roots, and the configuration of the authority.

use proconsul_msgpack::{GoStr, Time, Value, Wire};

use crate::{
    List, Map, Secret, Shared,
    query::{QueryMeta, WriteRequest},
    raft::RaftIndex,
    rpc::{has_query_meta, rpc_info},
    text_set::text_set,
};

/// A certificate that the mesh trusts.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct CaRoot {
    /// Its id: a digest of the certificate.
    #[wire("ID")]
    pub id: GoStr,
    /// Name for people.
    pub name: GoStr,
    /// Its serial number.
    pub serial_number: u64,
    /// Id of the key that signs with it: hexadecimal bytes with colons between.
    #[wire("SigningKeyID")]
    pub signing_key_id: GoStr,
    /// The trust domain of its certificates. Empty: the cluster's own.
    pub external_trust_domain: GoStr,
    /// Start of its validity.
    pub not_before: Time,
    /// End of its validity.
    pub not_after: Time,
    /// The certificate, PEM.
    pub root_cert: GoStr,
    /// Certificates that stand between it and the certificates of services, PEM.
    pub intermediate_certs: List<GoStr>,
    /// The certificate that signs, PEM. Of the oldest form; not used.
    #[wire(carrier)]
    pub signing_cert: GoStr,
    /// Its key, PEM. Of the oldest form; not used.
    pub signing_key: Secret,
    /// True for the one root that new certificates come from.
    pub active: bool,
    /// Time at which another took its place. Go's zero time: it is active.
    pub rotated_out_at: Time,
    /// `ec` or `rsa`.
    pub private_key_type: GoStr,
    /// Length of its key, in bits.
    pub private_key_bits: i64,
    /// Raft indexes of its creation and its last change.
    #[wire(embed)]
    pub raft_index: RaftIndex,
}

/// Answer of `ConnectCA.Roots`.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct IndexedCaRoots {
    /// Id of the root that new certificates come from.
    #[wire("ActiveRootID")]
    pub active_root_id: GoStr,
    /// The cluster's own trust domain: `<cluster id>.consul`.
    pub trust_domain: GoStr,
    /// All roots that are trusted, including former roots; without keys.
    pub roots: List<Shared<CaRoot>>,
    /// Facts of the query.
    #[wire(embed)]
    pub query_meta: QueryMeta,
}

/// Provider that signs certificates, with its settings. Request of `ConnectCA.ConfigurationSet` within a [`CaRequest`], and
/// answer of `ConnectCA.ConfigurationGet`.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct CaConfiguration {
    /// Id of the cluster, a UUID, from which its trust domain is made. The server chooses it, once.
    #[wire("ClusterID")]
    pub cluster_id: GoStr,
    /// Provider that signs: `consul`, `vault` or `aws-pca`.
    #[wire(carrier)]
    pub provider: GoStr,
    /// Settings of the provider. Hidden, since they include keys and tokens.
    pub config: Secret<Map<Value>>,
    /// State that the provider keeps for itself. Clients leave it nil.
    pub state: Secret<Map<GoStr>>,
    /// Changes to another root even if the old one cannot sign it: services may distrust each other for a while.
    pub force_without_cross_signing: bool,
    /// Raft indexes of its creation and its last change.
    #[wire(embed)]
    pub raft_index: RaftIndex,
}

/// State of the built-in provider. Also a snapshot record.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct CaConsulProviderState {
    /// Its id, a digest of the provider's configuration.
    #[wire("ID", carrier)]
    pub id: GoStr,
    /// The key that signs, PEM.
    pub private_key: Secret,
    /// The root certificate, PEM.
    pub root_cert: GoStr,
    /// In datacenters other than the primary one: the certificate that signs, PEM.
    pub intermediate_cert: GoStr,
    /// Raft indexes of its creation and its last change.
    #[wire(embed)]
    pub raft_index: RaftIndex,
}

text_set! {
    /// Operation on the authority.
    pub enum CaOp {
        /// Stores roots.
        SetRoots = "set-roots",
        /// Stores the configuration.
        SetConfig = "set-config",
        /// Stores the state of the built-in provider.
        SetProviderState = "set-provider-state",
        /// Removes the state of the built-in provider.
        DeleteProviderState = "delete-provider-state",
        /// Stores roots and configuration together.
        SetRootsAndConfig = "set-roots-config",
        /// Takes the next serial number; the result of the entry is that number.
        IncrementProviderSerialNumber = "increment-provider-serial",
    }
}

/// `ConnectCA.ConfigurationSet`: a new configuration. As a raft entry: any change of the authority.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct CaRequest {
    /// Operation to carry out. Clients leave it empty.
    pub op: CaOp,
    /// Datacenter that handles the request. Empty: the local datacenter.
    pub datacenter: GoStr,
    /// Modify index that the roots must still have. Clients leave it zero.
    pub index: u64,
    /// The roots.
    pub roots: List<Shared<CaRoot>>,
    /// The configuration; with a modify index, it must still have that one.
    pub config: Option<CaConfiguration>,
    /// State of the built-in provider.
    pub provider_state: Option<CaConsulProviderState>,
    /// Token of the caller.
    #[wire(embed)]
    pub write_request: WriteRequest,
}

text_set! {
    /// Operation on leaf certificates.
    pub enum CaLeafOp {
        /// Takes the next index; the result of the entry is that index.
        IncrementIndex = "increment-index",
    }
}

/// Raft entry: counts the certificates that were signed, so that each has an index.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct CaLeafRequest {
    /// Operation to carry out.
    pub op: CaLeafOp,
    /// Datacenter that handles the request. Empty: the local datacenter.
    pub datacenter: GoStr,
    /// Token of the caller. Empty, since the leader itself asks.
    #[wire(embed)]
    pub write_request: WriteRequest,
}

rpc_info!(write: CaRequest, CaLeafRequest);
has_query_meta!(IndexedCaRoots);
