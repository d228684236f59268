//! Handlers of `ConnectCA`'s methods.
use std::sync::Arc;

use proconsul_netrpc::Fault;
use proconsul_state::WatchSet;
use proconsul_structs::{
    RpcInfo,
    connect_ca::{CaConfiguration, CaSignRequest, IndexedCaRoots, IssuedCert},
    methods::{
        auto_encrypt,
        connect_ca::{ConfigurationGet, ConfigurationSet, Roots, Sign, SignIntermediate},
    },
    query::DcSpecificRequest,
};
use serde::Serialize;

use super::{NOT_ENABLED, SignError, StoredCa, fault, reconfigure, roots, sign};
use crate::{
    Access, Failure, Rights, Services, View,
    blocking::{Found, Query, query},
    call::{Handler, Methods, Route, Servable, future, immediate},
};

pub(crate) fn register(methods: &mut Methods) {
    let context = &methods.context();
    let is_enabled = !methods.services().features.connect_disabled;
    methods.add::<Roots>(query(context, ListRoots { is_enabled }));
    if !is_enabled {
        methods.add::<ConfigurationGet>(disabled());
        methods.add::<ConfigurationSet>(disabled());
        methods.add::<Sign>(disabled());
        methods.add::<SignIntermediate>(disabled());
        return;
    }
    methods.add::<ConfigurationGet>(future(configuration));
    methods.add::<ConfigurationSet>(future(reconfigure::set));
    // These two check the request before its token.
    methods.add::<Sign>(future(|services, _, request| leaf(services, request)).without_token());
    methods
        .add::<SignIntermediate>(future(|services, _, request| sign::intermediate(services, request)).without_token());
}

/// Replaces the refusal of `AutoEncrypt.Sign` as the settings of the mesh say.
pub(crate) fn register_insecure(methods: &mut Methods) {
    let features = &methods.services().features;
    if features.connect_disabled {
        methods.add::<auto_encrypt::Sign>(disabled());
    } else if features.connect.auto_encrypt {
        methods.add::<auto_encrypt::Sign>(crate::methods::auto_encrypt::handler());
    }
}

/// Rejects a method, whichever server the request is for.
fn disabled<M: Servable<Request: Serialize>>() -> Handler<M> {
    immediate(|_, _| Err(fault(NOT_ENABLED))).without_token().routed(|_, _| Ok(Route::Here))
}

struct ListRoots {
    is_enabled: bool,
}

impl Query for ListRoots {
    type Method = Roots;

    fn needs_rights(&self, _: &DcSpecificRequest) -> bool {
        false
    }

    fn evaluate(
        &self,
        view: View<'_>,
        _: &DcSpecificRequest,
        watches: &mut WatchSet,
    ) -> Result<Found<IndexedCaRoots>, Fault> {
        if !self.is_enabled {
            return Err(fault(NOT_ENABLED));
        }
        Ok(Found { reply: roots(view.at, watches)?, something: true, also: None })
    }
}

async fn configuration(
    services: Arc<Services>,
    rights: Rights,
    _: DcSpecificRequest,
) -> Result<CaConfiguration, Fault> {
    // Reading takes write permission, as the configuration may hold the root's key.
    rights.demand(Access::OperatorWrite)?;
    StoredCa::current(&services).config().cloned()
}

async fn leaf(services: Arc<Services>, request: CaSignRequest) -> Result<IssuedCert, Failure> {
    sign(&services, &request.csr, request.token()).await.map_err(|error| match error {
        // A signature that failed has at most used up a serial number.
        SignError::Failed(fault) => services.context.forward_if_deposed(fault),
        refusal => Fault::from(refusal).into(),
    })
}
