//! AutoConfig: initial configuration of agents that show a JWT, served on byte 7 by the leader.
mod authorizer; // the JWT and the assertions about its claims
mod reply; // settings, certificate and token of an agent

use std::sync::Arc;

use authorizer::Authorizer;
pub use authorizer::{AutoConfigSettings, InvalidSettings};
use proconsul_netrpc::{Fault, Registry};
use proconsul_proto::{pbautoconf, pbconfig};
use proconsul_structs::{
    auto_config::{AutoConfigRequest, AutoConfigResponse},
    methods::auto_config::InitialConfiguration,
};
use proconsul_types::{WireText, internal::GoQuoted};
use prost::Message;

use crate::{
    Context, Failure, Services,
    call::{Methods, Route, future, immediate},
};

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
    let mut methods = Methods::new(services);
    add(&mut methods, network)?;
    Arc::new(methods).install(registry);
    Ok(())
}

/// Like [`serve`], for a table of methods.
///
/// # Errors
/// As [`AutoConfigSettings::check`].
pub fn add(methods: &mut Methods, network: impl Network) -> Result<(), InvalidSettings> {
    let authorizer = Authorizer::new(&methods.services().features.auto_config)?;
    let service = Arc::new(AutoConfig { authorizer, network: Box::new(network) });
    let handler = future(move |services, _, request| Arc::clone(&service).configure(services, request));
    let route = |services: &Services, request: &mut AutoConfigRequest| {
        check_datacenter(&services.context, request).map(|()| Route::AsSent)
    };
    methods.add::<InitialConfiguration>(handler.without_token().routed(route));
    Ok(())
}

/// Registers the refusal of a server without `auto_config.authorization`.
pub(crate) fn register(methods: &mut Methods) {
    let refusal = immediate(|caller, request| {
        check_datacenter(caller.context, &request)?;
        Err(WireText::AUTO_CONFIG_DISABLED.into())
    });
    methods.add::<InitialConfiguration>(refusal.without_token().routed(|_, _| Ok(Route::Here)));
}

struct AutoConfig {
    /// `None`: disabled. As a follower the server still forwards calls.
    authorizer: Option<Authorizer>,
    network: Box<dyn Network>,
}

impl AutoConfig {
    async fn configure(
        self: Arc<Self>,
        services: Arc<Services>,
        request: AutoConfigRequest,
    ) -> Result<AutoConfigResponse, Failure> {
        let authorizer = self.authorizer.as_ref().ok_or(WireText::AUTO_CONFIG_DISABLED)?;
        let request = pbautoconf::AutoConfigRequest::decode(request.message().clone())
            .map_err(|error| Fault::answer(error.to_string()))?;
        authorizer.authorize(&request).await?;
        let reply = reply::make(&services, &*self.network, request).await?;
        Ok(AutoConfigResponse(reply.encode_to_vec().into()))
    }
}

fn check_datacenter(here: &Context, request: &AutoConfigRequest) -> Result<(), Fault> {
    match request.datacenter() {
        asked if asked.is_empty() || here.datacenter == asked => Ok(()),
        other => Err(WireText::auto_config_elsewhere(GoQuoted(other)).into()),
    }
}
