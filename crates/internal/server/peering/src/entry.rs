//! Log entries about peerings.
use proconsul_proto::pbpeering::{
    Peering, PeeringDeleteRequest, PeeringTerminateByIdRequest, PeeringTrustBundle, PeeringTrustBundleDeleteRequest,
    PeeringTrustBundleWriteRequest, PeeringWriteRequest, SecretsWriteRequest, secrets_write_request,
};
use proconsul_state::Entry;
use proconsul_structs::peering as encoded;
use prost::Message;

/// Name of the only partition.
const PARTITION: &str = "default";

/// Stores a peering, together with a change of its secrets.
pub fn write(peering: Peering, secrets: Option<secrets_write_request::Request>) -> Entry {
    let secrets_request =
        secrets.map(|change| SecretsWriteRequest { peer_id: peering.id.clone(), request: Some(change) });
    write_request(&PeeringWriteRequest { peering: Some(peering), secrets_request, ..Default::default() })
}

/// Applies a client's request as it is.
pub fn write_request(request: &PeeringWriteRequest) -> Entry {
    Entry::PeeringWrite(Box::new(encoded::PeeringWriteRequest(request.encode_to_vec().into())))
}

/// Changes the secrets of a peering.
pub fn write_secrets(peer_id: String, change: secrets_write_request::Request) -> Entry {
    let request = SecretsWriteRequest { peer_id, request: Some(change) };
    Entry::PeeringSecretsWrite(Box::new(encoded::SecretsWriteRequest(request.encode_to_vec().into())))
}

/// Marks a peering as deleted by the peer.
pub fn terminate(id: String) -> Entry {
    let request = PeeringTerminateByIdRequest { id };
    Entry::PeeringTerminateById(Box::new(encoded::PeeringTerminateByIdRequest(request.encode_to_vec().into())))
}

pub(crate) fn delete(name: &str) -> Entry {
    let request = PeeringDeleteRequest { name: name.into(), partition: PARTITION.into() };
    Entry::PeeringDelete(Box::new(encoded::PeeringDeleteRequest(request.encode_to_vec().into())))
}

pub(crate) fn write_trust_bundle(bundle: PeeringTrustBundle) -> Entry {
    let request = PeeringTrustBundleWriteRequest { peering_trust_bundle: Some(bundle) };
    Entry::PeeringTrustBundleWrite(Box::new(encoded::PeeringTrustBundleWriteRequest(request.encode_to_vec().into())))
}

pub(crate) fn delete_trust_bundle(name: &str) -> Entry {
    let request = PeeringTrustBundleDeleteRequest { name: name.into(), partition: PARTITION.into() };
    Entry::PeeringTrustBundleDelete(Box::new(encoded::PeeringTrustBundleDeleteRequest(request.encode_to_vec().into())))
}
