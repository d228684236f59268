//! Cluster peerings, and the resources of Consul's v2 API. The Raft log and snapshots store both as protobuf.

use crate::protobuf::proto_messages;

proto_messages! {
    /// Snapshot record: a peering.
    Peering = "hashicorp.consul.internal.peering.Peering";
    /// Snapshot record: a cluster peer's trust bundle, which holds its CA root certificates.
    PeeringTrustBundle = "hashicorp.consul.internal.peering.PeeringTrustBundle";
    /// Snapshot record: secrets shared with a peer.
    PeeringSecrets = "hashicorp.consul.internal.peering.PeeringSecrets";
    /// Raft log entry that stores a peering.
    PeeringWriteRequest = "hashicorp.consul.internal.peering.PeeringWriteRequest";
    /// Raft log entry that removes a peering.
    PeeringDeleteRequest = "hashicorp.consul.internal.peering.PeeringDeleteRequest";
    /// Raft log entry that marks a cluster peering as terminated.
    PeeringTerminateByIdRequest = "hashicorp.consul.internal.peering.PeeringTerminateByIDRequest";
    /// Raft log entry that stores a cluster peer's trust bundle (its CA root certificates).
    PeeringTrustBundleWriteRequest = "hashicorp.consul.internal.peering.PeeringTrustBundleWriteRequest";
    /// Raft log entry that deletes a cluster peer's trust bundle (its CA root certificates).
    PeeringTrustBundleDeleteRequest = "hashicorp.consul.internal.peering.PeeringTrustBundleDeleteRequest";
    /// Raft log entry that stores secrets shared with a peer.
    SecretsWriteRequest = "hashicorp.consul.internal.peering.SecretsWriteRequest";
    /// Raft log entry with an operation on the resources of Consul's v2 resource API.
    StorageLog = "hashicorp.consul.internal.storage.raft.Log";
}
