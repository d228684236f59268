//! AutoConfig: initial configuration of agents that show a JWT, served on byte 7 by the leader.
mod authorizer; // the JWT and the assertions about its claims
mod reply; // settings, certificate and token of an agent

use std::sync::Arc;

use authorizer::Authorizer;
pub use authorizer::{AutoConfigSettings, InvalidSettings};
use proconsul_msgpack::DecodeError;
use proconsul_netrpc::{Answer, Call, Fault, Handler, HandlerFuture, Registry, Reply, answering, decode, probe};
use proconsul_proto::{pbautoconf, pbconfig};
use proconsul_structs::{
    Method,
    auto_config::{AutoConfigRequest, AutoConfigResponse},
    methods::auto_config::InitialConfiguration,
};
use proconsul_types::{CallInfo, GoQuoted, WireText};
use prost::Message;

use crate::{Context, Services};

/// Current settings by which an agent reaches the servers.
pub trait Network: Send + Sync + 'static {
    /// Gossip addresses of the datacenter's servers, and the key.
    fn gossip(&self) -> pbconfig::Gossip;

    /// TLS settings of the server port.
    fn tls(&self) -> pbconfig::Tls;

    /// Certificates of `ca_file` or `ca_path`, in PEM.
    fn authorities(&self) -> Vec<String>;
}

/// Registers the method as `features.auto_config` sets it up, in place of the refusal of [`register_insecure`](crate::register_insecure).
///
/// # Errors
/// As [`AutoConfigSettings::check`].
pub fn serve(registry: &mut Registry, services: &Arc<Services>, network: impl Network) -> Result<(), InvalidSettings> {
    let authorizer = Authorizer::new(&services.features.auto_config)?;
    let service = AutoConfig { services: Arc::clone(services), authorizer, network: Box::new(network) };
    registry.insert(InitialConfiguration::INDEX, AutoConfigHandler(Arc::new(service)));
    Ok(())
}

/// Registers the refusal of a server without `auto_config.authorization`.
pub(crate) fn register(registry: &mut Registry, context: &Arc<Context>) {
    let here = Arc::clone(context);
    registry.insert(
        InitialConfiguration::INDEX,
        answering(move |_: &CallInfo, request: AutoConfigRequest, _: &[u8]| {
            check_datacenter(&here, &request)?;
            Err(WireText::AUTO_CONFIG_DISABLED.into())
        }),
    );
}

struct AutoConfig {
    services: Arc<Services>,
    /// `None`: disabled. As a follower the server still passes calls on.
    authorizer: Option<Authorizer>,
    network: Box<dyn Network>,
}

impl AutoConfig {
    async fn answer(&self, request: AutoConfigRequest) -> Result<AutoConfigResponse, Fault> {
        check_datacenter(&self.services.context, &request)?;
        if !self.services.context.leadership.leads() {
            return Err(WireText::NO_LEADER.into());
        }
        let authorizer = self.authorizer.as_ref().ok_or(WireText::AUTO_CONFIG_DISABLED)?;
        let request = pbautoconf::AutoConfigRequest::decode(request.message().clone())
            .map_err(|error| Fault::answer(error.to_string()))?;
        authorizer.authorize(&request).await?;
        let reply = reply::make(&self.services, &*self.network, request).await?;
        Ok(AutoConfigResponse(reply.encode_to_vec().into()))
    }
}

struct AutoConfigHandler(Arc<AutoConfig>);

impl Handler for AutoConfigHandler {
    fn handle(&self, call: Call<'_>) -> HandlerFuture {
        let service = Arc::clone(&self.0);
        match decode(call.body) {
            Ok(request) => {
                HandlerFuture::pending(async move { Ok(Answer::Now(Reply::value(service.answer(request).await?))) })
            }
            Err(fault) => HandlerFuture::ready(Err(fault)),
        }
    }

    fn probe(&self, partial: &[u8]) -> Result<(), DecodeError> {
        probe::<AutoConfigRequest>(partial)
    }
}

fn check_datacenter(here: &Context, request: &AutoConfigRequest) -> Result<(), Fault> {
    match request.datacenter() {
        asked if asked.is_empty() || here.datacenter == asked => Ok(()),
        other => Err(WireText::auto_config_elsewhere(GoQuoted(other)).into()),
    }
}
