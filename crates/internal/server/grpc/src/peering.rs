//! `hashicorp.consul.internal.peering.PeeringService`: peerings and their trust bundles.
mod establish; // GenerateToken and Establish
#[cfg(test)]
mod tests;
pub(crate) mod validate; // checks of names and metadata

use std::{sync::Arc, time::SystemTime};

use proconsul_backend::audit::CallRecord;
use proconsul_peering::{Report, Token, entry};
use proconsul_proto::pbpeering::{
    EstablishRequest, EstablishResponse, GenerateTokenRequest, GenerateTokenResponse, Peering, PeeringDeleteRequest,
    PeeringDeleteResponse, PeeringListRequest, PeeringListResponse, PeeringReadRequest, PeeringReadResponse,
    PeeringState, PeeringTrustBundle, PeeringWriteRequest, PeeringWriteResponse, StreamStatus,
    TrustBundleListByServiceRequest, TrustBundleListByServiceResponse, TrustBundleReadRequest, TrustBundleReadResponse,
    peering_service_server::PeeringService,
};
use proconsul_services::{Access, Context};
use proconsul_state::{Snapshot, WatchSet};
use proconsul_types::internal::GoQuoted;
use tonic::{
    Request, Response, Status,
    metadata::{MetadataMap, MetadataValue},
};
use uuid::Uuid;

use crate::{
    blocking::{self, Found},
    implement::implement,
    options::{self, Asked},
    peers::{Peers, now},
};

/// Kind of service that sees the trust bundles of all peers.
const MESH_GATEWAY: &str = "mesh-gateway";

#[derive(Clone)]
pub(crate) struct Peerings {
    context: Arc<Context>,
    peers: Arc<Peers>,
}

impl Peerings {
    pub(crate) fn new(peers: &Arc<Peers>) -> Self {
        Self { context: Arc::clone(&peers.services.context), peers: Arc::clone(peers) }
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
        blocking::read(&self.context, &self.peers.waiters, asked, look).await
    }

    async fn write(&self, request: &PeeringWriteRequest) -> Result<(), Status> {
        self.peers
            .services
            .apply(entry::write_request(request))
            .await
            .map(drop)
            .map_err(|fault| options::unknown(&fault))
    }

    /// Adds what this server knows of a peering's stream.
    fn shown(&self, peering: &Peering) -> Peering {
        match self.peers.progress(peering) {
            Some(progress) => progress.shown(peering, now().instant),
            None => Peering { stream_status: Some(StreamStatus::default()), ..peering.clone() },
        }
    }

    /// Serves our own metadata keys of a read: the progress of the stream, and a resync.
    async fn extend(&self, asked: &MetadataMap, reply: &mut Response<PeeringReadResponse>) -> Result<(), Status> {
        let Some(peering) = &reply.get_ref().peering else { return Ok(()) };
        if asked.contains_key(Report::RESYNC_KEY) {
            self.demand(asked, Access::PeeringWrite).await?;
            self.peers.resync(peering);
        } else if !asked.contains_key(Report::REQUEST_KEY) {
            return Ok(());
        }
        if let Some(Ok(report)) = self.peers.progress(peering).map(|it| serde_json::to_vec(&it.report(now().instant))) {
            reply.metadata_mut().insert_bin(Report::REPLY_KEY, MetadataValue::from_bytes(&report));
        }
        Ok(())
    }
}

implement! {
    impl PeeringService for Peerings {
        fn generate_token(GenerateTokenRequest) -> GenerateTokenResponse;
        fn establish(EstablishRequest) -> EstablishResponse;
        fn peering_read(PeeringReadRequest) -> PeeringReadResponse;
        fn peering_list(PeeringListRequest) -> PeeringListResponse;
        fn peering_delete(PeeringDeleteRequest) -> PeeringDeleteResponse;
        fn peering_write(PeeringWriteRequest) -> PeeringWriteResponse;
        fn trust_bundle_list_by_service(TrustBundleListByServiceRequest) -> TrustBundleListByServiceResponse;
        fn trust_bundle_read(TrustBundleReadRequest) -> TrustBundleReadResponse;
    }
}

impl Peerings {
    async fn generate_token(
        &self,
        request: Request<GenerateTokenRequest>,
    ) -> Result<Response<GenerateTokenResponse>, Status> {
        self.peers.check_enabled()?;
        let asked = request.get_ref();
        validate::partition(&asked.partition)?;
        validate::name(&asked.peer_name).map_err(Status::unknown)?;
        validate::metadata(&asked.meta).map_err(Status::unknown)?;
        self.demand(request.metadata(), Access::PeeringWrite).await?;
        CallRecord::note_target("write-peering", asked.peer_name.as_bytes());
        let token = establish::generate_token(&self.peers, request.into_inner()).await?;
        Ok(Response::new(GenerateTokenResponse { peering_token: token.encode() }))
    }

    async fn establish(&self, request: Request<EstablishRequest>) -> Result<Response<EstablishResponse>, Status> {
        self.peers.check_enabled()?;
        let asked = request.get_ref();
        validate::name(&asked.peer_name).map_err(Status::unknown)?;
        let token = Token::decode(&asked.peering_token).map_err(|fault| Status::unknown(fault.to_string()))?;
        validate::metadata(&asked.meta).map_err(Status::unknown)?;
        self.demand(request.metadata(), Access::PeeringWrite).await?;
        CallRecord::note_target("write-peering", asked.peer_name.as_bytes());
        establish::establish(&self.peers, request.into_inner(), token).await?;
        Ok(Response::new(EstablishResponse {}))
    }

    async fn peering_read(
        &self,
        request: Request<PeeringReadRequest>,
    ) -> Result<Response<PeeringReadResponse>, Status> {
        self.peers.check_enabled()?;
        validate::partition(&request.get_ref().partition)?;
        let asked = self.demand(request.metadata(), Access::PeeringRead).await?;
        let name = &request.get_ref().name;
        let read = self.read(&asked, |snapshot, watches| {
            let (index, peering) = snapshot.record_with_own_index::<Peering>(name.as_bytes(), watches);
            let answer = PeeringReadResponse { peering: peering.as_deref().map(|it| self.shown(it)) };
            Found { index, is_missing: peering.is_none(), answer }
        });
        let mut reply = read.await?;
        self.extend(request.metadata(), &mut reply).await?;
        Ok(reply)
    }

    async fn peering_list(
        &self,
        request: Request<PeeringListRequest>,
    ) -> Result<Response<PeeringListResponse>, Status> {
        self.peers.check_enabled()?;
        validate::partition(&request.get_ref().partition)?;
        let asked = self.demand(request.metadata(), Access::PeeringRead).await?;
        self.read(&asked, |snapshot, watches| {
            let (index, all) = snapshot.records::<Peering>(watches);
            let peerings = all.iter().map(|peering| self.shown(peering)).collect();
            Found { index, is_missing: false, answer: PeeringListResponse { peerings, obsolete_index: index } }
        })
        .await
    }

    async fn peering_delete(
        &self,
        request: Request<PeeringDeleteRequest>,
    ) -> Result<Response<PeeringDeleteResponse>, Status> {
        self.peers.check_enabled()?;
        let asked = request.get_ref();
        validate::partition(&asked.partition)?;
        self.demand(request.metadata(), Access::PeeringWrite).await?;
        CallRecord::note_target("delete-peering", asked.name.as_bytes());
        let Some(held) = self.peers.stored(&asked.name) else { return Ok(Response::new(PeeringDeleteResponse {})) };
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
        self.peers.check_enabled()?;
        let missing = || Status::unknown("missing required peering body");
        validate::partition(&request.get_ref().peering.as_ref().ok_or_else(missing)?.partition)?;
        self.demand(request.metadata(), Access::PeeringWrite).await?;
        let mut write = request.into_inner();
        let peering = write.peering.as_mut().ok_or_else(missing)?;
        CallRecord::note_target("write-peering", peering.name.as_bytes());
        let held = self.peers.stored(&peering.name);
        peering.id = held.map_or_else(|| Uuid::new_v4().to_string(), |held| held.id.clone());
        self.write(&write).await?;
        Ok(Response::new(PeeringWriteResponse {}))
    }

    async fn trust_bundle_list_by_service(
        &self,
        request: Request<TrustBundleListByServiceRequest>,
    ) -> Result<Response<TrustBundleListByServiceResponse>, Status> {
        self.peers.check_enabled()?;
        let asked = request.get_ref();
        validate::partition(&asked.partition)?;
        validate::namespace(&asked.namespace)?;
        if asked.service_name.is_empty() {
            return Err(Status::unknown("missing service name"));
        }
        let options =
            self.demand(request.metadata(), Access::ServiceWrite(&asked.service_name.as_str().into())).await?;
        blocking::try_read(&self.context, &self.peers.waiters, &options, |snapshot, watches| {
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
        self.peers.check_enabled()?;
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
