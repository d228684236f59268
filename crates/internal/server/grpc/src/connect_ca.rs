//! `hashicorp.consul.connectca.ConnectCAService`: roots and leaves for data planes.
use std::{pin::Pin, sync::Arc, time::Duration};

use futures_core::Stream;
use futures_util::stream::try_unfold;
use proconsul_proto_public::pbconnectca::{
    self, SignRequest, SignResponse, WatchRootsRequest, WatchRootsResponse, connect_ca_service_server::ConnectCaService,
};
use proconsul_services::{
    ReadWaiters, Services,
    connect::{self, SignError, StoredCa},
};
use proconsul_state::WatchSet;
use proconsul_structs::{acl::AclToken, connect_ca::CaRoot};
use prost_types::Timestamp;
use tokio::time::timeout;
use tonic::{Request, Response, Status, metadata::MetadataMap};

use crate::{implement::implement, options};

/// Time between two checks of a stream's token. A token that only the primary datacenter stores ends without a change here.
const TOKEN_CHECK_INTERVAL: Duration = Duration::from_secs(60);

#[derive(Clone)]
pub(crate) struct ConnectCa {
    services: Arc<Services>,
    waiters: Arc<ReadWaiters>,
}

impl ConnectCa {
    pub(crate) fn new(services: &Arc<Services>, waiters: &Arc<ReadWaiters>) -> Self {
        Self { services: Arc::clone(services), waiters: Arc::clone(waiters) }
    }

    fn check_enabled(&self) -> Result<(), Status> {
        if self.services.features.connect_disabled {
            Err(Status::failed_precondition(connect::NOT_ENABLED))
        } else {
            Ok(())
        }
    }
}

type RootsStream = Pin<Box<dyn Stream<Item = Result<WatchRootsResponse, Status>> + Send>>;

implement! {
    impl ConnectCaService for ConnectCa {
        type WatchRootsStream = RootsStream;
        fn watch_roots(WatchRootsRequest) -> RootsStream;
        fn sign(SignRequest) -> SignResponse;
    }
}

impl ConnectCa {
    async fn watch_roots(&self, request: Request<WatchRootsRequest>) -> Result<Response<RootsStream>, Status> {
        self.check_enabled()?;
        let (metadata, ..) = request.into_parts();
        let rights = options::any_token(&self.services.context, &metadata).await?;
        let accessor = rights.accessor().unwrap_or_default().to_vec();
        let watch = RootsWatch { ca: self.clone(), metadata, accessor, sent: Vec::new() };
        let messages = try_unfold(watch, |mut watch| async move { Ok(Some((watch.next().await?, watch))) });
        Ok(Response::new(Box::pin(messages)))
    }

    async fn sign(&self, request: Request<SignRequest>) -> Result<Response<SignResponse>, Status> {
        self.check_enabled()?;
        options::asked(request.metadata())?;
        let csr = request.get_ref().csr.as_bytes();
        if csr.is_empty() {
            return Err(Status::invalid_argument("CSR is required"));
        }
        let token = options::token(request.metadata());
        let issued = connect::sign(&self.services, csr, token.as_ref()).await.map_err(|error| status(&error))?;
        Ok(Response::new(SignResponse { cert_pem: issued.cert_pem.to_string() }))
    }
}

fn status(error: &SignError) -> Status {
    match error {
        SignError::Invalid(_) => Status::invalid_argument(error.to_string()),
        SignError::Unauthenticated(_) => Status::unauthenticated(error.to_string()),
        SignError::Denied(_) => Status::permission_denied(error.to_string()),
        SignError::RateLimited => Status::resource_exhausted(error.to_string()),
        SignError::Failed(fault) => {
            // Not a warning: any caller can cause it by a malformed name, and the leader task warns of a broken authority.
            tracing::debug!(%fault, "a leaf certificate was not signed");
            Status::internal("failed to sign leaf certificate")
        }
    }
}

/// Stream to one client: all roots, at once and after every change.
struct RootsWatch {
    ca: ConnectCa,
    metadata: MetadataMap,
    /// Accessor id of the client's token.
    accessor: Vec<u8>,
    /// Roots that the client has.
    sent: Vec<Arc<CaRoot>>,
}

impl RootsWatch {
    async fn next(&mut self) -> Result<WatchRootsResponse, Status> {
        let ConnectCa { services, waiters } = &self.ca;
        loop {
            // Registered before the reads, so that no change is missed. The watches are the same in every snapshot.
            let waiter = waiters.register(self.watches());
            let waiter = waiter.ok_or_else(|| Status::unavailable("the server stops, or has too many watches"))?;
            options::refuse_if_behind_leader(&services.context)?;
            options::any_token(&services.context, &self.metadata).await?;
            let stored = StoredCa::current(services);
            let trust_domain =
                stored.trust_domain().map_err(|_| Status::failed_precondition("Connect CA is not yet initialized"))?;
            if stored.roots != self.sent {
                let active_root_id = stored.active().map(|root| root.id.to_string()).unwrap_or_default();
                self.sent = stored.roots;
                let roots = self.sent.iter().map(|root| message(root)).collect();
                return Ok(WatchRootsResponse { active_root_id, trust_domain, roots });
            }
            let _unchanged = timeout(TOKEN_CHECK_INTERVAL, waiter.changed()).await;
        }
    }

    /// Watches the roots and the client's token. Its policies do not matter: any token may read the roots.
    fn watches(&self) -> WatchSet {
        let (snapshot, mut watches) = (self.ca.services.context.store.snapshot(), WatchSet::new());
        snapshot.records::<CaRoot>(&mut watches);
        snapshot.record::<AclToken>(&[&self.accessor], &mut watches);
        watches
    }
}

fn message(root: &CaRoot) -> pbconnectca::CaRoot {
    let (seconds, nanos) = root.rotated_out_at.unix();
    pbconnectca::CaRoot {
        id: root.id.to_string(),
        name: root.name.to_string(),
        serial_number: root.serial_number,
        signing_key_id: root.signing_key_id.to_string(),
        root_cert: root.root_cert.to_string(),
        intermediate_certs: root.intermediate_certs.iter().flatten().map(ToString::to_string).collect(),
        active: root.active,
        rotated_out_at: Some(Timestamp { seconds, nanos: nanos.cast_signed() }),
    }
}
