//! `hashicorp.consul.internal.peering.PeeringService`: reads, writes and deletes stored peerings. `GenerateToken` and `Establish` check
//! their requests and are not implemented beyond that, until clusters replicate to each other.
#[cfg(test)]
mod tests;
pub(crate) mod validate; // checks of names, metadata and tokens

use std::{sync::Arc, time::SystemTime};

use proconsul_grpc_server::go_status::not_implemented;
use proconsul_proto::pbpeering::{
    EstablishRequest, EstablishResponse, GenerateTokenRequest, GenerateTokenResponse, Peering, PeeringDeleteRequest,
    PeeringDeleteResponse, PeeringListRequest, PeeringListResponse, PeeringReadRequest, PeeringReadResponse,
    PeeringState, PeeringTrustBundle, PeeringWriteRequest, PeeringWriteResponse, StreamStatus,
    TrustBundleListByServiceRequest, TrustBundleListByServiceResponse, TrustBundleReadRequest, TrustBundleReadResponse,
    peering_service_server::PeeringService,
};
use proconsul_services::{Access, Context, ReadWaiters};
use proconsul_state::{Entry, Outcome, Snapshot, WatchSet};
use proconsul_structs::peering as message;
use proconsul_types::GoQuoted;
use prost::Message;
use tonic::{Request, Response, Status, async_trait, metadata::MetadataMap};
use uuid::Uuid;

use crate::{
    append::append,
    blocking::{self, Found},
    options::{self, Asked},
};

/// Kind of service that sees the trust bundles of all peers.
const MESH_GATEWAY: &str = "mesh-gateway";

#[derive(Clone)]
pub(crate) struct Peerings {
    context: Arc<Context>,
    waiters: Arc<ReadWaiters>,
}

impl Peerings {
    pub(crate) fn new(context: &Arc<Context>, waiters: &Arc<ReadWaiters>) -> Self {
        Self { context: Arc::clone(context), waiters: Arc::clone(waiters) }
    }

    /// Checks a right of the caller and returns its query options.
    async fn demand(&self, metadata: &MetadataMap, access: Access<'_>) -> Result<Asked, Status> {
        options::demand(&self.context, metadata, access).await
    }

    /// Answers a blocking query.
    async fn read<T>(
        &self,
        asked: &Asked,
        look: impl Fn(&Snapshot, &mut WatchSet) -> Found<T>,
    ) -> Result<Response<T>, Status> {
        blocking::read(&self.context, &self.waiters, asked, look).await
    }

    /// Finds a peering by its name, ignoring case.
    fn stored(&self, name: &str) -> Option<Arc<Peering>> {
        stored(&self.context.store.snapshot(), name, &mut WatchSet::off()).1
    }

    async fn write(&self, request: &PeeringWriteRequest) -> Result<(), Status> {
        let entry = Entry::PeeringWrite(Box::new(message::PeeringWriteRequest(request.encode_to_vec().into())));
        match append(&self.context, entry).await.map_err(|fault| options::unknown(&fault))? {
            Outcome::Error(text) => Err(Status::unknown(text.as_str())),
            _ => Ok(()),
        }
    }
}

/// Finds a peering by its name, ignoring case, with the index of its newest change.
fn stored(snapshot: &Snapshot, name: &str, watches: &mut WatchSet) -> (u64, Option<Arc<Peering>>) {
    snapshot.record_with_own_index(name.as_bytes(), watches)
}

/// Adds an empty stream status, as this server has no streams to peers.
fn shown(peering: &Peering) -> Peering {
    Peering { stream_status: Some(StreamStatus::default()), ..peering.clone() }
}

#[async_trait]
impl PeeringService for Peerings {
    async fn generate_token(
        &self,
        request: Request<GenerateTokenRequest>,
    ) -> Result<Response<GenerateTokenResponse>, Status> {
        let asked = request.get_ref();
        validate::partition(&asked.partition)?;
        validate::name(&asked.peer_name).map_err(Status::unknown)?;
        validate::metadata(&asked.meta).map_err(Status::unknown)?;
        self.demand(request.metadata(), Access::PeeringWrite).await?;
        Err(not_implemented("GenerateToken"))
    }

    async fn establish(&self, request: Request<EstablishRequest>) -> Result<Response<EstablishResponse>, Status> {
        let asked = request.get_ref();
        validate::name(&asked.peer_name).map_err(Status::unknown)?;
        validate::token(&asked.peering_token).map_err(Status::unknown)?;
        validate::metadata(&asked.meta).map_err(Status::unknown)?;
        self.demand(request.metadata(), Access::PeeringWrite).await?;
        Err(not_implemented("Establish"))
    }

    async fn peering_read(
        &self,
        request: Request<PeeringReadRequest>,
    ) -> Result<Response<PeeringReadResponse>, Status> {
        validate::partition(&request.get_ref().partition)?;
        let asked = self.demand(request.metadata(), Access::PeeringRead).await?;
        let name = &request.get_ref().name;
        self.read(&asked, |snapshot, watches| {
            let (index, peering) = stored(snapshot, name, watches);
            let answer = PeeringReadResponse { peering: peering.as_deref().map(shown) };
            Found { index, is_missing: peering.is_none(), answer }
        })
        .await
    }

    async fn peering_list(
        &self,
        request: Request<PeeringListRequest>,
    ) -> Result<Response<PeeringListResponse>, Status> {
        validate::partition(&request.get_ref().partition)?;
        let asked = self.demand(request.metadata(), Access::PeeringRead).await?;
        self.read(&asked, |snapshot, watches| {
            let (index, all) = snapshot.records::<Peering>(watches);
            let peerings = all.iter().map(|peering| shown(peering)).collect();
            Found { index, is_missing: false, answer: PeeringListResponse { peerings, obsolete_index: index } }
        })
        .await
    }

    async fn peering_delete(
        &self,
        request: Request<PeeringDeleteRequest>,
    ) -> Result<Response<PeeringDeleteResponse>, Status> {
        let asked = request.get_ref();
        validate::partition(&asked.partition)?;
        self.demand(request.metadata(), Access::PeeringWrite).await?;
        let Some(held) = self.stored(&asked.name) else { return Ok(Response::new(PeeringDeleteResponse {})) };
        if held.state() != PeeringState::Deleting {
            // The peering is only marked. The leader deletes it later, with all that was imported from it.
            let peering = Peering {
                id: held.id.clone(),
                name: asked.name.clone(),
                state: PeeringState::Deleting.into(),
                manual_server_addresses: held.manual_server_addresses.clone(),
                peer_server_addresses: held.peer_server_addresses.clone(),
                deleted_at: Some(SystemTime::now().into()),
                ..Peering::default()
            };
            self.write(&PeeringWriteRequest { peering: Some(peering), ..PeeringWriteRequest::default() }).await?;
        }
        Ok(Response::new(PeeringDeleteResponse {}))
    }

    async fn peering_write(
        &self,
        request: Request<PeeringWriteRequest>,
    ) -> Result<Response<PeeringWriteResponse>, Status> {
        let missing = || Status::unknown("missing required peering body");
        validate::partition(&request.get_ref().peering.as_ref().ok_or_else(missing)?.partition)?;
        self.demand(request.metadata(), Access::PeeringWrite).await?;
        let mut write = request.into_inner();
        let peering = write.peering.as_mut().ok_or_else(missing)?;
        let held = self.stored(&peering.name);
        peering.id = held.map_or_else(|| Uuid::new_v4().to_string(), |held| held.id.clone());
        self.write(&write).await?;
        Ok(Response::new(PeeringWriteResponse {}))
    }

    async fn trust_bundle_list_by_service(
        &self,
        request: Request<TrustBundleListByServiceRequest>,
    ) -> Result<Response<TrustBundleListByServiceResponse>, Status> {
        let asked = request.get_ref();
        validate::partition(&asked.partition)?;
        validate::namespace(&asked.namespace)?;
        if asked.service_name.is_empty() {
            return Err(Status::unknown("missing service name"));
        }
        let options =
            self.demand(request.metadata(), Access::ServiceWrite(&asked.service_name.as_str().into())).await?;
        blocking::try_read(&self.context, &self.waiters, &options, |snapshot, watches| {
            let (index, bundles) = match asked.kind.as_str() {
                MESH_GATEWAY => snapshot.records(watches),
                _ => bundles_of_callers(snapshot, &asked.service_name, &self.context.datacenter, watches)?,
            };
            let bundles = bundles.iter().map(|bundle| PeeringTrustBundle::clone(bundle)).collect();
            let answer = TrustBundleListByServiceResponse { bundles, obsolete_index: index };
            Ok(Found { index, is_missing: false, answer })
        })
        .await
    }

    async fn trust_bundle_read(
        &self,
        request: Request<TrustBundleReadRequest>,
    ) -> Result<Response<TrustBundleReadResponse>, Status> {
        let asked = request.get_ref();
        validate::partition(&asked.partition)?;
        let options = self.demand(request.metadata(), Access::ServiceWriteAny).await?;
        self.read(&options, |snapshot, watches| {
            let (index, bundle) = snapshot.record_with_own_index::<PeeringTrustBundle>(asked.name.as_bytes(), watches);
            let is_missing = bundle.is_none();
            let obsolete_index = if is_missing { 0 } else { index };
            let bundle = bundle.as_deref().cloned();
            Found { index, is_missing, answer: TrustBundleReadResponse { bundle, obsolete_index } }
        })
        .await
    }
}

/// Trust bundles of the peers that may call a service, by its own name or through the chain of another.
fn bundles_of_callers(
    snapshot: &Snapshot,
    service: &str,
    datacenter: &[u8],
    watches: &mut WatchSet,
) -> Result<(u64, Vec<Arc<PeeringTrustBundle>>), Status> {
    let (_, chains) = snapshot.chain_sources(&service.into(), datacenter, |_| true, watches).map_err(|cause| {
        Status::unknown(format!(
            "error executing trust bundle list blocking query: error listing trust bundles from store: failed to list all \
             discovery chains referring to {}: {cause}",
            GoQuoted(service)
        ))
    })?;
    let (index, bundles) = snapshot.trust_bundles_for(&chains, watches);
    Ok((index.max(1), bundles))
}
