//! `hashicorp.consul.dataplane.DataplaneService`: features and Envoy's bootstrap parameters.
use std::sync::Arc;

use proconsul_proto_public::pbdataplane::{
    DataplaneFeatureSupport, DataplaneFeatures, GetEnvoyBootstrapParamsRequest, GetEnvoyBootstrapParamsResponse,
    GetSupportedDataplaneFeaturesRequest, GetSupportedDataplaneFeaturesResponse,
    dataplane_service_server::DataplaneService,
};
use proconsul_services::Context;
use tonic::{Request, Response, Status};

use crate::{implement::implement, options};

pub(crate) mod access_logs; // loggers of Envoy's admin listener
mod bootstrap; // Envoy's bootstrap parameters

/// Features of Consul's servers, with true for the features that this server has.
const FEATURES: [(DataplaneFeatures, bool); 4] = [
    (DataplaneFeatures::WatchServers, true),
    (DataplaneFeatures::EdgeCertificateManagement, true),
    (DataplaneFeatures::EnvoyBootstrapConfiguration, true),
    // True only for a binary with FIPS-certified cryptography.
    (DataplaneFeatures::Fips, false),
];

#[derive(Clone)]
pub(crate) struct Dataplane {
    context: Arc<Context>,
}

impl Dataplane {
    pub(crate) fn new(context: &Arc<Context>) -> Self {
        Self { context: Arc::clone(context) }
    }
}

implement! {
    impl DataplaneService for Dataplane {
        fn get_supported_dataplane_features(GetSupportedDataplaneFeaturesRequest) -> GetSupportedDataplaneFeaturesResponse;
        fn get_envoy_bootstrap_params(GetEnvoyBootstrapParamsRequest) -> GetEnvoyBootstrapParamsResponse;
    }
}

impl Dataplane {
    async fn get_supported_dataplane_features(
        &self,
        request: Request<GetSupportedDataplaneFeaturesRequest>,
    ) -> Result<Response<GetSupportedDataplaneFeaturesResponse>, Status> {
        options::any_token(&self.context, request.metadata()).await?;
        let supported_dataplane_features = FEATURES
            .iter()
            .map(|(feature, supported)| DataplaneFeatureSupport {
                feature_name: i32::from(*feature),
                supported: *supported,
            })
            .collect();
        Ok(Response::new(GetSupportedDataplaneFeaturesResponse { supported_dataplane_features }))
    }

    async fn get_envoy_bootstrap_params(
        &self,
        request: Request<GetEnvoyBootstrapParamsRequest>,
    ) -> Result<Response<GetEnvoyBootstrapParamsResponse>, Status> {
        options::asked(request.metadata())?;
        let rights = options::rights(&self.context, request.metadata())
            .await
            .map_err(|fault| Status::unauthenticated(options::text(&fault)))?;
        bootstrap::params(&self.context, &rights, request.get_ref()).map(Response::new)
    }
}
