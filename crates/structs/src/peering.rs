//! Cluster peerings, and the resources of Consul's v2 API. The Raft log and snapshots store both as protobuf.

use crate::protobuf::proto_messages;

proto_messages! {
    /// Snapshot record: a peering.
    Peering = "hashicorp.consul.internal.peering.Peering";
    /// Snapshot record: what a peer's certificates come from.
    PeeringTrustBundle = "hashicorp.consul.internal.peering.PeeringTrustBundle";
    /// Snapshot record: secrets shared with a peer.
    PeeringSecrets = "hashicorp.consul.internal.peering.PeeringSecrets";
    /// Raft entry: stores a peering.
    PeeringWriteRequest = "hashicorp.consul.internal.peering.PeeringWriteRequest";
    /// Raft entry: removes a peering.
    PeeringDeleteRequest = "hashicorp.consul.internal.peering.PeeringDeleteRequest";
    /// Raft entry: ends a peering.
    PeeringTerminateByIdRequest = "hashicorp.consul.internal.peering.PeeringTerminateByIDRequest";
    /// Raft entry: stores what a peer's certificates come from.
    PeeringTrustBundleWriteRequest = "hashicorp.consul.internal.peering.PeeringTrustBundleWriteRequest";
    /// Raft entry: removes what a peer's certificates come from.
    PeeringTrustBundleDeleteRequest = "hashicorp.consul.internal.peering.PeeringTrustBundleDeleteRequest";
    /// Raft entry: stores secrets shared with a peer.
    SecretsWriteRequest = "hashicorp.consul.internal.peering.SecretsWriteRequest";
    /// Raft entry: an operation on second-generation resources.
    StorageLog = "hashicorp.consul.internal.storage.raft.Log";
}
