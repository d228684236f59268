//! `hashicorp.consul.internal.configentry.ConfigEntryService`: exported services with their peers.
use std::sync::Arc;

use proconsul_proto::pbconfigentry::{
    Consumers, GetResolvedExportedServicesRequest, GetResolvedExportedServicesResponse, ResolvedExportedService,
    config_entry_service_server::ConfigEntryService,
};
use proconsul_services::{Access, Context, ReadWaiters};
use proconsul_state::{Snapshot, WatchSet};
use tonic::{Request, Response, Status};

use crate::{
    blocking::{self, Found},
    implement::implement,
    options,
    peering::validate,
};

#[derive(Clone)]
pub(crate) struct ConfigEntries {
    context: Arc<Context>,
    waiters: Arc<ReadWaiters>,
}

impl ConfigEntries {
    pub(crate) fn new(context: &Arc<Context>, waiters: &Arc<ReadWaiters>) -> Self {
        Self { context: Arc::clone(context), waiters: Arc::clone(waiters) }
    }
}

implement! {
    impl ConfigEntryService for ConfigEntries {
        fn get_resolved_exported_services(GetResolvedExportedServicesRequest) -> GetResolvedExportedServicesResponse;
    }
}

impl ConfigEntries {
    async fn get_resolved_exported_services(
        &self,
        request: Request<GetResolvedExportedServicesRequest>,
    ) -> Result<Response<GetResolvedExportedServicesResponse>, Status> {
        validate::partition(&request.get_ref().partition)?;
        let asked = options::demand(&self.context, request.metadata(), Access::MeshRead).await?;
        blocking::read(&self.context, &self.waiters, &asked, resolved).await
    }
}

fn resolved(snapshot: &Snapshot, watches: &mut WatchSet) -> Found<GetResolvedExportedServicesResponse> {
    let (index, resolved) = snapshot.resolved_exports(watches);
    let services = resolved.iter().map(|(service, peers)| ResolvedExportedService {
        service: service.to_string(),
        enterprise_meta: None,
        consumers: Some(Consumers { peers: peers.iter().map(ToString::to_string).collect(), partitions: Vec::new() }),
    });
    Found { index, is_missing: false, answer: GetResolvedExportedServicesResponse { services: services.collect() } }
}
